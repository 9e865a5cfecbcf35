//! Metrics and health checks of a master's components, and the rules of access to them.

use anyhow::{Context, Result};
use client::{Client, Tls};
use harness::{Cluster, Options};
use http::Method;
use requirements::require;
use serde_json::json;
use suite::wait::until;

use crate::CLUSTER;

enum Credentials<'a> {
    Administrator,
    Token(&'a str),
    Anonymous,
}

/// Body of the response from a port of the master, or its status.
async fn get(
    cluster: &Cluster,
    port: u16,
    path: &str,
    credentials: Credentials<'_>,
) -> Result<Result<String, u16>> {
    let mut config = client::kubeconfig::load(&cluster.dir().join("kubeconfig"))?;
    config.servers = vec![cluster.url_of("master-1")?.parse()?];
    config.servers[0].set_port(Some(port)).ok().context("a URL with a port")?;
    if !matches!(credentials, Credentials::Administrator) {
        config.tls = Tls::Pem { ca: config.tls.ca_pem()?, identity: None };
    }
    if let Credentials::Token(token) = credentials {
        config.token = Some(token.to_owned());
    }
    Ok(Client::remote(config)?.text(path).await.map_err(|error| error.code()))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_component_of_a_master_shows_its_own_metrics_to_authorized_clients() -> Result<()> {
    use Credentials::{Administrator, Anonymous, Token};
    require!(Containers);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("component-ports").await?;
    let binding = json!({"metadata": {"name": "component-ports"},
        "roleRef": {"kind": "ClusterRole", "name": "system:monitoring"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "component-ports", "name": "reader"}]});
    let accounts = "/api/v1/namespaces/component-ports/serviceaccounts";
    ns.client
        .request(
            Method::POST,
            "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
            Some(&binding),
        )
        .await?;
    ns.client
        .request(Method::POST, accounts, Some(&json!({"metadata": {"name": "reader"}})))
        .await?;
    let token = ns
        .client
        .request(Method::POST, &format!("{accounts}/reader/token"), Some(&json!({"spec": {}})))
        .await?;
    let token = token["status"]["token"].as_str().context("a token")?;
    let written = r#"apiserver_request_total{verb="POST",group="",version="v1",resource="serviceaccounts",code="201",subresource="token",scope="resource""#;
    for (port, own, foreign) in [
        (6443, written, "workqueue_"),
        (10257, r#"workqueue_adds_total{name="deployment"}"#, "apiserver_request"),
        (10259, r#"leader_election_master_status{name="kube-scheduler"} 1"#, "workqueue_"),
    ] {
        until(own, || async {
            matches!(get(&cluster, port, "/metrics", Token(token)).await, Ok(Ok(text)) if text.contains(own) && !text.contains(foreign))
        })
        .await;
        assert_eq!(get(&cluster, port, "/metrics", Anonymous).await?, Err(403), "{port}");
        assert_eq!(get(&cluster, port, "/metrics", Token("invalid")).await?, Err(401), "{port}");
        let slis = get(&cluster, port, "/metrics/slis", Administrator).await?.unwrap_or_default();
        assert!(
            slis.contains(r#"kubernetes_healthcheck{name="ping",type="readyz"} 1"#),
            "{port}: {slis}"
        );
    }
    for port in [10257, 10259] {
        assert_eq!(get(&cluster, port, "/healthz", Anonymous).await?.as_deref(), Ok("ok"));
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_the_setting_keeps_the_released_request_metrics() -> Result<()> {
    let mut cluster = Cluster::start(Options { masters: 1, ..Options::simulated(0) }).await?;
    let client = Client::from_kubeconfig(cluster.dir().join("kubeconfig"))?;
    assert!(!client.text("/metrics/slis").await?.contains("apiserver_request_total"));
    cluster.trireme(&["settings", "unset", "upstream-metrics"]).await?;
    until("/metrics/slis has all metrics", || async {
        client
            .text("/metrics/slis")
            .await
            .is_ok_and(|text| text.contains("apiserver_request_total"))
    })
    .await;
    let path = "/api/v1/namespaces/default/limitranges";
    client.request(Method::POST, path, Some(&json!({"metadata": {"name": "a"}}))).await?;
    let text = client.text("/metrics").await?;
    let created: Vec<&str> =
        text.lines().filter(|line| line.contains(r#""limitranges",code="201""#)).collect();
    let released = r#"verb="CREATE",group="",version="v1",resource="limitranges",code="201""#;
    let empty = r#"subresource="",scope="",component="",dry_run="""#;
    assert_eq!(created, [format!("apiserver_request_total{{{released},{empty}}} 1")]);
    cluster.stop().await
}
