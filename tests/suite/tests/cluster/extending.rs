//! Extensions of the API: custom resources, admission policies and webhooks.

use anyhow::{Context, Result};
use harness::{Cluster, Options};
use http::{Method, Response};
use http_body_util::BodyExt as _;
use requirements::require;
use serde_json::{Value, json};
use stdx::pki::{Authority, CertSpec};
use stdx::{Shutdown, tls};
use suite::namespace::Namespace;
use suite::wait::{until, until_some};
use suite::{DEV, KUBECTL};
use tokio::net::TcpListener;

use crate::CLUSTER;

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

/// A definition with a default, a rule and a status.
fn definition(group: &str) -> Value {
    let spec = json!({"type": "object", "properties": {
        "size": {"type": "integer", "default": 1},
        "max": {"type": "integer", "default": 10},
    }, "x-kubernetes-validations": [
        {"rule": "self.size <= self.max", "message": "size exceeds max"},
    ]});
    let status = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let schema = json!({"type": "object", "properties": {"spec": spec, "status": status}});
    let version = json!({"name": "v1", "served": true, "storage": true,
        "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}}});
    json!({"metadata": {"name": format!("widgets.{group}")}, "spec": {
        "group": group, "scope": "Namespaced", "versions": [version],
        "names": {"plural": "widgets", "kind": "Widget"},
    }})
}

#[tokio::test]
async fn a_new_resource_is_served_by_every_master_at_once() -> Result<()> {
    require!(DEV, KUBECTL);
    let mut cluster = Cluster::isolated(Options::simulated(0)).await?;
    let group = "served.example.com";
    let ns = Namespace::create(&cluster, "served").await?;
    ns.client.request(Method::POST, DEFINITIONS, Some(&definition(group))).await?;
    let path = format!("/apis/{group}/v1/namespaces/served/widgets");
    for master in cluster.masters() {
        let client = cluster.client_of(&master)?;
        let body = json!({"apiVersion": format!("{group}/v1"), "kind": "Widget",
            "metadata": {"name": master}, "spec": {"unknown": 1}});
        let created = client.request(Method::POST, &path, Some(&body)).await;
        let created = created.with_context(|| format!("creating on {master}"))?;
        assert_eq!(created["spec"], json!({"size": 1, "max": 10}), "pruned and defaulted");
        let mut invalid = body;
        invalid["metadata"]["name"] = "invalid".into();
        invalid["spec"] = json!({"size": 11});
        let error = client.request(Method::POST, &path, Some(&invalid)).await.expect_err("a rule");
        assert!(error.to_string().contains("size exceeds max"), "{error}");
    }
    let listed = ns.kubectl.stdout(&["get", "widgets.served.example.com", "-o", "name"]).await?;
    assert_eq!(listed.lines().count(), cluster.masters().len(), "{listed}");
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_definition_takes_its_objects_along() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let group = "deleted.example.com";
    let ns = cluster.namespace("deleted").await?;
    ns.client.request(Method::POST, DEFINITIONS, Some(&definition(group))).await?;
    let path = format!("/apis/{group}/v1/namespaces/deleted/widgets");
    let body = json!({"apiVersion": format!("{group}/v1"), "kind": "Widget",
        "metadata": {"name": "a"}});
    ns.client.request(Method::POST, &path, Some(&body)).await?;
    let own = format!("{DEFINITIONS}/widgets.{group}");
    ns.client.request(Method::DELETE, &own, None).await?;
    until("the definition is gone", || async {
        ns.client.request(Method::GET, &own, None).await.is_err_and(|error| error.is_not_found())
    })
    .await;
    ns.client.request(Method::POST, DEFINITIONS, Some(&definition(group))).await?;
    let listed = ns.client.request(Method::GET, &path, None).await?;
    assert_eq!(listed["items"], json!([]), "a new definition starts without objects");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_limits_the_number_of_custom_resources() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let group = "limited.example.com";
    let ns = cluster.namespace("limited").await?;
    let count = format!("count/widgets.{group}");
    let quota = json!({"metadata": {"name": "widgets"}, "spec": {"hard": {&count: "1"}}});
    ns.post("v1/resourcequotas", quota).await?;
    ns.client.request(Method::POST, DEFINITIONS, Some(&definition(group))).await?;
    let widgets = format!("{group}/v1/widgets");
    let create = async |name: &str| {
        let body = json!({"apiVersion": format!("{group}/v1"), "kind": "Widget",
            "metadata": {"name": name}});
        ns.client.request(Method::POST, &ns.path(&widgets), Some(&body)).await
    };
    until("the objects are counted", || async { create("a").await.is_ok() }).await;
    let error = create("b").await.expect_err("the quota is used up").to_string();
    let want = format!("exceeded quota: widgets, requested: {count}=1, used: {count}=1");
    assert!(error.contains(&want), "{error}");
    ns.delete(&widgets, "a").await?;
    until("the deleted object is subtracted", || async { create("b").await.is_ok() }).await;
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_rejects_and_another_changes_objects() -> Result<()> {
    require!(DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("policies").await?;
    let constraints = json!({"resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"],
        "operations": ["CREATE"], "resources": ["configmaps"]}]});
    let validating = json!({"metadata": {"name": "short"}, "spec": {
        "matchConstraints": constraints,
        "validations": [{"expression": "size(object.metadata.name) < 9",
            "messageExpression": "'name has ' + string(size(object.metadata.name)) + ' letters'"}],
    }});
    let mutating = json!({"metadata": {"name": "labels"}, "spec": {
        "matchConstraints": constraints, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "ApplyConfiguration", "applyConfiguration": {"expression":
            "Object{metadata: Object.metadata{labels: {'by': request.userInfo.username}}}"}}],
    }});
    let selected = json!({"namespaceSelector":
        {"matchLabels": {"kubernetes.io/metadata.name": "policies"}}});
    for (kind, policy, actions) in
        [("validating", &validating, json!(["Deny"])), ("mutating", &mutating, Value::Null)]
    {
        let path = format!("{ADMISSION}/{kind}admissionpolicies");
        ns.client.request(Method::POST, &path, Some(policy)).await?;
        let name = &policy["metadata"]["name"];
        let mut binding = json!({"metadata": {"name": name},
            "spec": {"policyName": name, "matchResources": selected}});
        if !actions.is_null() {
            binding["spec"]["validationActions"] = actions;
        }
        let path = format!("{ADMISSION}/{kind}admissionpolicybindings");
        ns.client.request(Method::POST, &path, Some(&binding)).await?;
    }
    let create = async |name: &str| {
        let body = json!({"metadata": {"name": name}});
        ns.client.request(Method::POST, &ns.path("v1/configmaps"), Some(&body)).await
    };
    // Policies take effect on a master as soon as it has seen them.
    let error = until_some("a long name is rejected", || async {
        let created = create("much-too-long").await;
        if created.is_ok() {
            ns.delete("v1/configmaps", "much-too-long").await.ok()?;
        }
        created.err().map(|error| error.to_string())
    })
    .await;
    assert!(error.contains("name has 13 letters"), "{error}");
    until("a label is added", || async {
        let created = create("fine").await.unwrap_or_default();
        let _ = ns.delete("v1/configmaps", "fine").await;
        created["metadata"]["labels"]["by"].is_string()
    })
    .await;
    cluster.release().await
}

/// Serves a mutating webhook that adds `data.seen`, and rejects objects named `bad`. Returns its URL and authority.
async fn webhook(cluster: &Cluster, shutdown: &Shutdown) -> Result<(String, String)> {
    let address = cluster.gateway()?;
    let authority = Authority::create("webhook")?;
    let issued = authority.issue(&CertSpec {
        cn: "webhook".to_owned(),
        ips: vec![address],
        server: true,
        ..CertSpec::default()
    })?;
    let (cert, key) = (cluster.dir().join("webhook.crt"), cluster.dir().join("webhook.key"));
    std::fs::write(&cert, &issued.cert_pem)?;
    std::fs::write(&key, &issued.key_pem)?;
    let config = tls::ServerTls { cert, key, alpn: vec!["h2", "http/1.1"], ..Default::default() };
    let listener = TcpListener::bind((address, 0)).await?;
    let url = format!("https://{}/mutate", listener.local_addr()?);
    let service = |_, request: http::Request<hyper::body::Incoming>| async {
        let body = request.into_body().collect().await.map(|body| body.to_bytes());
        let review: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
        let request = &review["request"];
        let patch = json!([{"op": "add", "path": "/data", "value": {"seen": "yes"}}]).to_string();
        let patch = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, patch);
        let allowed = request["object"]["metadata"]["name"] != "bad";
        let mut response = json!({"uid": request["uid"], "allowed": allowed,
            "status": {"message": "bad is not allowed"}});
        if allowed {
            response["patchType"] = "JSONPatch".into();
            response["patch"] = patch.into();
        }
        let body = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
            "response": response});
        Response::new(stdx::serve::full(body.to_string()))
    };
    let serving =
        stdx::serve::listen("webhook", listener, Some(config.load()?), shutdown.clone(), service);
    stdx::task::spawn("webhook", serving);
    Ok((url, authority.cert_pem().to_owned()))
}

#[tokio::test]
async fn a_webhook_changes_and_rejects_objects() -> Result<()> {
    require!(DEV);
    let mut cluster = Cluster::isolated(Options::simulated(0)).await?;
    let ns = Namespace::create(&cluster, "webhooks").await?;
    let shutdown = Shutdown::new();
    let (url, authority) = webhook(&cluster, &shutdown).await?;
    let bundle = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, authority);
    let configuration = json!({"metadata": {"name": "seen"}, "webhooks": [{
        "name": "seen.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"url": url, "caBundle": bundle},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "webhooks"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"],
            "resources": ["configmaps"]}],
    }]});
    let path = format!("{ADMISSION}/mutatingwebhookconfigurations");
    ns.client.request(Method::POST, &path, Some(&configuration)).await?;
    for master in cluster.masters() {
        let client = cluster.client_of(&master)?;
        let create = async |name: &str| {
            let body = json!({"metadata": {"name": name}});
            client.request(Method::POST, &ns.path("v1/configmaps"), Some(&body)).await
        };
        until(&format!("{master} calls the webhook"), || async {
            let created = create("fine").await.unwrap_or_default();
            let _ = ns.delete("v1/configmaps", "fine").await;
            created["data"]["seen"] == "yes"
        })
        .await;
        let error = create("bad").await.expect_err("the webhook rejects it");
        assert!(error.to_string().contains("bad is not allowed"), "{error}");
    }
    shutdown.trigger();
    cluster.stop().await
}
