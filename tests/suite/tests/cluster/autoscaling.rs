//! HorizontalPodAutoscalers on three masters and a simulated node, with a metrics API that the test serves.

use anyhow::Result;
use client::Client;
use harness::{Cluster, Options};
use http::{Method, Response};
use requirements::require;
use serde_json::{Value, json};
use stdx::pki::{Authority, CertSpec};
use stdx::serve::Body;
use stdx::{Shutdown, tls};
use suite::DEV;
use suite::namespace::{DEMO_IMAGE, Namespace};
use suite::wait::{until, until_some};
use tokio::net::TcpListener;

const METRICS: &str = "/apis/metrics.k8s.io/v1beta1";

/// Response of the metrics API: every Pod uses 75m CPU.
async fn respond(client: &Client, path: &str) -> Response<Body> {
    let body = if path == METRICS {
        json!({"kind": "APIResourceList", "groupVersion": "metrics.k8s.io/v1beta1", "resources": [
            {"name": "pods", "kind": "PodMetrics", "namespaced": true, "verbs": ["get", "list"]}]})
    } else {
        let pods = path.replace(METRICS, "/api/v1");
        let pods = client.request(Method::GET, &pods, None).await.unwrap_or_default();
        let usage = |pod: &Value| {
            json!({"metadata": pod["metadata"], "timestamp": api::meta::now_rfc3339(),
                "window": "0s", "containers": [{"name": "c", "usage": {"cpu": "75m"}}]})
        };
        let items: Vec<Value> = pods["items"].as_array().into_iter().flatten().map(usage).collect();
        json!({"kind": "PodMetricsList", "apiVersion": "metrics.k8s.io/v1beta1", "items": items})
    };
    let mut response = Response::new(stdx::serve::full(body.to_string()));
    let json = http::HeaderValue::from_static("application/json");
    response.headers_mut().insert(http::header::CONTENT_TYPE, json);
    response
}

/// Serves the metrics API behind a Service of the namespace until shutdown.
async fn serve_metrics(cluster: &Cluster, ns: &Namespace, shutdown: &Shutdown) -> Result<()> {
    let address = cluster.gateway()?;
    let issued = Authority::create("metrics")?.issue(&CertSpec {
        cn: "metrics".to_owned(),
        ips: vec![address],
        server: true,
        ..CertSpec::default()
    })?;
    let (cert, key) = (cluster.dir().join("metrics.crt"), cluster.dir().join("metrics.key"));
    std::fs::write(&cert, &issued.cert_pem)?;
    std::fs::write(&key, &issued.key_pem)?;
    let config = tls::ServerTls { cert, key, alpn: vec!["h2", "http/1.1"], ..Default::default() };
    let listener = TcpListener::bind((address, 0)).await?;
    let port = listener.local_addr()?.port();
    let client = ns.client.clone();
    let service = move |_, request: http::Request<hyper::body::Incoming>| {
        let client = client.clone();
        async move { respond(&client, request.uri().path()).await }
    };
    let serving =
        stdx::serve::listen("metrics", listener, Some(config.load()?), shutdown.clone(), service);
    stdx::task::spawn("metrics", serving);
    let port = json!({"port": port});
    let spec = json!({"type": "ExternalName", "externalName": address, "ports": [port]});
    ns.post("v1/services", json!({"metadata": {"name": "metrics"}, "spec": spec})).await?;
    let reference = json!({"namespace": ns.name, "name": "metrics", "port": port["port"]});
    let service = json!({"metadata": {"name": "v1beta1.metrics.k8s.io"}, "spec": {
        "group": "metrics.k8s.io", "version": "v1beta1", "service": reference,
        "insecureSkipTLSVerify": true, "groupPriorityMinimum": 100, "versionPriority": 100}});
    let path = "/apis/apiregistration.k8s.io/v1/apiservices";
    ns.client.request(Method::POST, path, Some(&service)).await?;
    for master in cluster.masters() {
        let client = cluster.client_of(&master)?;
        until(&format!("{master} passes requests for metrics on"), || async {
            client.request(Method::GET, METRICS, None).await.is_ok()
        })
        .await;
    }
    Ok(())
}

#[tokio::test]
async fn a_deployment_grows_until_its_pods_are_less_busy() -> Result<()> {
    require!(DEV);
    // The APIService would break discovery for other tests once this one has ended.
    let mut cluster = Cluster::isolated(Options::simulated(1).with_upstream_profile()).await?;
    let ns = Namespace::create(&cluster, "autoscaled").await?;
    let shutdown = Shutdown::new();
    serve_metrics(&cluster, &ns, &shutdown).await?;
    let container = json!({"name": "c", "image": DEMO_IMAGE,
        "resources": {"requests": {"cpu": "100m"}}});
    let labels = json!({"app": "web"});
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    let spec = json!({"replicas": 2, "selector": {"matchLabels": labels}, "template": template});
    ns.post("apps/v1/deployments", json!({"metadata": {"name": "web"}, "spec": spec})).await?;
    let deployment = format!("{}/web", ns.path("apps/v1/deployments"));
    until("both Pods are ready", || async {
        let found = ns.client.request(Method::GET, &deployment, None).await.unwrap_or_default();
        found["status"]["readyReplicas"] == 2
    })
    .await;
    let autoscalers = "autoscaling/v2/horizontalpodautoscalers";
    let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}});
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let spec = json!({"scaleTargetRef": target, "maxReplicas": 3,
        "metrics": [{"type": "Resource", "resource": cpu}]});
    ns.post(autoscalers, json!({"metadata": {"name": "web"}, "spec": spec})).await?;
    let autoscaler = format!("{}/web", ns.path(autoscalers));
    let status = until_some("the autoscaler has scaled", || async {
        let found = ns.client.request(Method::GET, &autoscaler, None).await.ok()?;
        (found["status"]["desiredReplicas"] == 3).then(|| found["status"].clone())
    })
    .await;
    let current = &status["currentMetrics"][0]["resource"]["current"];
    assert_eq!(*current, json!({"averageUtilization": 75, "averageValue": "75m"}));
    let found = ns.client.request(Method::GET, &deployment, None).await?;
    assert_eq!(found["spec"]["replicas"], 3);
    let reason =
        "New size: 3; reason: cpu resource utilization (percentage of request) above target";
    ns.until_event("web", "SuccessfulRescale", reason).await;
    shutdown.trigger();
    cluster.stop().await
}
