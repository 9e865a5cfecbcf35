//! Retries, paging, credentials and inconclusive responses. `tests/clients/aws.py` tests the rest with an emulator.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use serde_json::json;
use std::time::Duration;

use super::cluster::Cluster;
use super::instances::{ACCOUNT_LABEL, instance};
use super::mock::{CONFIG, KEYS, Mock, fields, xml};
use super::query::Query;
use super::routes;
use crate::provider::{InstanceState, RouteTarget};

const ID: &str = "i-0123456789abcdef0";
const NOT_FOUND: &str = "InvalidInstanceID.NotFound";
const HOUR: Duration = Duration::from_secs(3600);

async fn connected() -> (Mock, Cluster) {
    let mock = Mock::start().await;
    mock.vpc("Credential=variable/ /eu-west-1/ec2/aws4_request");
    let cluster = mock.connect(CONFIG, &KEYS).await.unwrap();
    (mock, cluster)
}

fn node(provider_id: &str) -> Node {
    let labels = json!({ACCOUNT_LABEL: "111", "topology.kubernetes.io/region": "eu-west-1"});
    let metadata = json!({"name": "ip-10-0-0-1", "creationTimestamp": "2020-01-01T00:00:00Z", "labels": labels});
    serde_json::from_value(json!({"metadata": metadata, "spec": {"providerID": provider_id}}))
        .unwrap()
}

fn reservation(words: &str) -> String {
    let instance =
        fields(&format!("{words} instanceId={ID} placement/availabilityZone=eu-west-1a"));
    xml("reservationSet/item", &(xml("ownerId", "111") + &xml("instancesSet/item", &instance)))
}

fn temporary(key: &str) -> String {
    let expiry = (Timestamp::now() + HOUR).to_string();
    json!({"AccessKeyId": key, "SecretAccessKey": "made-up", "Token": "session-1", "Expiration": expiry}).to_string()
}

fn assumed(key: &str) -> String {
    xml(
        "Credentials",
        &fields(&format!("AccessKeyId={key} SecretAccessKey=made-up SessionToken=session-2")),
    )
}

fn expect_metadata(mock: &Mock, path: &str, value: &str) {
    mock.raw("PUT /latest/api/token x-aws-ec2-metadata-token-ttl-seconds", 200, "imds-token");
    mock.raw(&format!("GET /latest/meta-data/{path} imds-token"), 200, value);
}

async fn advance(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn only_transient_errors_are_retried_and_only_twice() {
    let (mock, cluster) = connected().await;
    mock.raw("DescribeVpcs", 400, &xml("ErrorResponse/Error/Code", "Throttling"));
    mock.raw("DescribeVpcs", 200, "<DescribeVpcsResponse><vpcSet>");
    mock.vpc("");
    cluster.check_vpc().await.unwrap();
    for (attempts, status, code) in [(3, 500, "InternalError"), (1, 403, "UnauthorizedOperation")] {
        (0..attempts).for_each(|_| mock.error("DescribeVpcs", status, code));
        assert!(cluster.check_vpc().await.unwrap_err().has_code(&[code]));
    }
}

#[tokio::test]
async fn a_list_has_all_pages_or_fails() {
    let (mock, cluster) = connected().await;
    for (query, parameter, field) in [
        (Query::ec2("List"), "NextToken", "nextToken"),
        (Query::elb("List"), "Marker", "NextMarker"),
    ] {
        let first = fields(&format!("all/item=1 {field}=a+/"));
        mock.ok("List", &first);
        mock.ok(&format!("List &{parameter}=a%2B%2F&"), &xml(field, "b"));
        mock.ok(&format!("List &{parameter}=b&"), &xml("all/item", "2"));
        assert_eq!(cluster.session.list(query.clone(), "all").await.unwrap().len(), 2);
        mock.ok("List", &first);
        mock.error("List", 400, "InvalidPaginationToken");
        assert!(cluster.session.list(query, "all").await.is_err());
    }
}

#[tokio::test]
async fn an_instance_needs_no_configuration() {
    let mock = Mock::start().await;
    expect_metadata(&mock, "placement/region", "us-east-2");
    expect_metadata(&mock, "instance-id", ID);
    expect_metadata(&mock, "iam/security-credentials/", "master");
    expect_metadata(&mock, "iam/security-credentials/master", &temporary("instance"));
    mock.ok(
        "DescribeInstances",
        &reservation("vpcId=vpc-1 tagSet/item/key=kubernetes.io/cluster/a"),
    );
    mock.vpc("Credential=instance/ /us-east-2/ec2/ session-1");
    assert_eq!(mock.connect("", &[]).await.unwrap().id, "a");
}

#[tokio::test]
async fn credentials_are_refreshed_early_and_after_a_rejection() {
    let mock = Mock::start().await;
    let (url, token) = (format!("{}/agent", mock.url), mock.file("token", "token-1\n"));
    let variables = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token),
    ];
    mock.raw("/agent token-1", 200, &temporary("first"));
    mock.vpc("Credential=first/");
    let cluster = mock.connect(CONFIG, &variables).await.unwrap();

    advance(HOUR - Duration::from_secs(240)).await;
    mock.raw("/agent", 403, "");
    mock.vpc("Credential=first/");
    cluster.check_vpc().await.unwrap();

    advance(HOUR).await;
    mock.file("token", "token-2");
    mock.raw("/agent token-2", 200, &temporary("second"));
    mock.error("Credential=second/", 400, "RequestExpired");
    mock.raw("/agent", 200, &temporary("third"));
    mock.vpc("Credential=third/");
    cluster.check_vpc().await.unwrap();
}

#[tokio::test]
async fn variables_precede_web_identity_which_precedes_profiles() {
    let mock = Mock::start().await;
    let config =
        mock.file("config", "[profile a]\nrole_arn = role-a\nsource_profile = b\nexternal_id = x");
    let keys =
        mock.file("credentials", "[b]\naws_access_key_id = file\naws_secret_access_key = made-up");
    let token = mock.file("token", "jwt");
    let mut variables = vec![
        ("AWS_PROFILE", "a"),
        ("AWS_CONFIG_FILE", &config),
        ("AWS_SHARED_CREDENTIALS_FILE", &keys),
    ];
    mock.ok("AssumeRole RoleArn=role-a ExternalId=x Credential=file/ /sts/", &assumed("profile"));
    mock.vpc("Credential=profile/ session-2");
    mock.connect(CONFIG, &variables).await.unwrap();

    variables.extend([("AWS_WEB_IDENTITY_TOKEN_FILE", &*token), ("AWS_ROLE_ARN", "role-w")]);
    mock.ok("AssumeRoleWithWebIdentity RoleArn=role-w WebIdentityToken=jwt", &assumed("web"));
    mock.vpc("Credential=web/");
    mock.connect(CONFIG, &variables).await.unwrap();

    variables.extend(KEYS);
    mock.ok("AssumeRole RoleArn=role-c Credential=variable/", &assumed("configured"));
    mock.vpc("Credential=configured/");
    mock.connect(&format!("{CONFIG}RoleARN=role-c"), &variables).await.unwrap();
}

#[tokio::test]
async fn a_broken_source_of_credentials_ends_the_chain() {
    let mock = Mock::start().await;
    let config = mock
        .file("config", "[profile sso]\nsso_session=a\n[profile a]\nrole_arn=r\nsource_profile=a");
    for (variable, expected) in [
        (KEYS[0], "must be set together"),
        (("AWS_PROFILE", "typo"), "does not exist"),
        (("AWS_PROFILE", "sso"), "sso_session"),
        (("AWS_PROFILE", "a"), "cyclic"),
        (("AWS_WEB_IDENTITY_TOKEN_FILE", "token"), "AWS_ROLE_ARN"),
        (("AWS_EC2_METADATA_DISABLED", "true"), "disabled"),
    ] {
        let error =
            mock.connect(CONFIG, &[variable, ("AWS_CONFIG_FILE", &config)]).await.err().unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[tokio::test]
async fn the_most_specific_endpoint_is_used() {
    let mock = Mock::start().await;
    let config = format!(
        "{CONFIG}[ServiceOverride \"1\"]\nService=EC2\nRegion=eu-west-1\nSigningRegion=x\nURL={}/file",
        mock.url
    );
    let url = format!("{}/specific", mock.url);
    let variables = [
        KEYS[0],
        KEYS[1],
        ("AWS_ENDPOINT_URL_EC2", &url),
        ("AWS_ENDPOINT_URL_ELASTIC_LOAD_BALANCING_V2", &url),
    ];
    mock.vpc("/file /x/ec2/");
    mock.ok("List /specific /eu-west-1/elasticloadbalancing/", "");
    mock.connect(&config, &variables)
        .await
        .unwrap()
        .session
        .call(Query::elb("List"))
        .await
        .unwrap();
}

#[tokio::test]
async fn an_account_without_the_vpc_is_rejected() {
    let mock = Mock::start().await;
    mock.ok("DescribeVpcs", "<vpcSet/>");
    let error = mock.connect(CONFIG, &KEYS).await.err().unwrap();
    assert!(error.to_string().contains("vpc-1 not found in eu-west-1"), "{error}");
}

#[tokio::test]
async fn an_unknown_instance_is_gone_only_in_its_own_account_and_region() {
    let (mock, cluster) = connected().await;
    let not_found = |account| {
        mock.error("DescribeInstances", 400, NOT_FOUND);
        mock.ok("GetCallerIdentity", &xml("GetCallerIdentityResult/Account", account));
    };
    not_found("111");
    mock.error("DescribeInstances", 400, NOT_FOUND);
    assert_eq!(instance(&cluster, &node(ID)).await.unwrap(), None);
    for second_response in [String::new(), reservation("instanceState/name=running")] {
        not_found("111");
        mock.ok("DescribeInstances", &second_response);
        instance(&cluster, &node(ID)).await.unwrap_err();
    }
    not_found("222");
    instance(&cluster, &node(ID)).await.unwrap_err();

    let [mut distant, mut new, mut unlabelled] = [ID; 3].map(node);
    distant
        .metadata
        .labels
        .as_mut()
        .unwrap()
        .insert("topology.kubernetes.io/region".into(), "eu-west-2".into());
    not_found("111");
    instance(&cluster, &distant).await.unwrap_err();
    new.metadata.creation_timestamp.as_mut().unwrap().0 = Timestamp::now();
    unlabelled.metadata.labels = None;
    for node in [new, unlabelled] {
        mock.error("DescribeInstances", 400, NOT_FOUND);
        instance(&cluster, &node).await.unwrap_err();
    }
}

#[tokio::test]
async fn errors_and_foreign_nodes_are_no_missing_instances() {
    let (mock, cluster) = connected().await;
    for prefix in ["aws:///eu-west-10a/", "aws:///us-east-1a/", "gce://zone/", "x"] {
        instance(&cluster, &node(&format!("{prefix}{ID}"))).await.unwrap_err();
    }
    for (attempts, status, body) in [(1, 404, ""), (1, 302, ""), (3, 200, "<html/>"), (3, 200, "")]
    {
        (0..attempts).for_each(|_| mock.raw("DescribeInstances", status, body));
        instance(&cluster, &node(ID)).await.unwrap_err();
    }
    mock.ok(
        "DescribeInstances private-dns-name ip-10-0-0-1.eu-west-1.compute.internal",
        "<reservationSet/>",
    );
    instance(&cluster, &node("")).await.unwrap_err();
}

#[tokio::test]
async fn only_an_instance_without_processes_is_stopped() {
    let (mock, cluster) = connected().await;
    mock.ok(
        "DescribeAvailabilityZones",
        &xml("availabilityZoneInfo/item", &fields("zoneName=eu-west-1a zoneId=z")),
    );
    cluster.zone("eu-west-1a").await.unwrap();
    for (state, expected) in [
        ("stopping", Some(InstanceState::Running)),
        ("shutting-down", Some(InstanceState::Running)),
        ("stopped stateReason/code=Client.UserInitiatedHibernate", Some(InstanceState::Running)),
        ("stopped", Some(InstanceState::Stopped)),
        ("terminated", None),
    ] {
        mock.ok("DescribeInstances", &reservation(&format!("instanceState/name={state}")));
        let found = instance(&cluster, &node(&format!("aws:////{ID}"))).await.unwrap();
        assert_eq!(found.map(|one| one.state), expected, "{state}");
    }
}

#[tokio::test]
async fn black_holes_of_gateways_and_foreign_instances_are_not_listed() {
    let (mock, cluster) = connected().await;
    let targets = [
        &format!("instanceId={ID}"),
        "networkInterfaceId=eni-1",
        "natGatewayId=nat-1",
        "instanceId=i-2",
    ];
    let all = targets.map(|target| {
        xml(
            "item",
            &fields(&format!("{target} state=blackhole destinationIpv6CidrBlock=fd00::/64")),
        )
    });
    let table = fields("routeTableId=rtb-1 tagSet/item/key=kubernetes.io/cluster/test")
        + &xml("routeSet", &all.concat());
    mock.ok("DescribeRouteTables", &xml("routeTableSet/item", &table));
    mock.ok("DescribeInstances i-2", &reservation("instanceId=i-2"));
    let listed = routes::list(&cluster, &[node(ID).into()]).await.unwrap();
    let targets: Vec<_> = listed.into_iter().map(|route| route.target).collect();
    assert_eq!(targets, [RouteTarget::Node("ip-10-0-0-1".into()), RouteTarget::Blackhole]);
}
