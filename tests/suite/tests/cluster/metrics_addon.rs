//! The addon that serves `metrics.k8s.io`.

use anyhow::Result;
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::DEV;
use suite::namespace::{Namespace, shell, with};
use suite::wait::{until, until_some};

use crate::CLUSTER;

const API: &str = "/apis/metrics.k8s.io/v1beta1";

/// The object at a path, or the status code.
async fn get(ns: &Namespace, path: &str) -> Result<Value, u16> {
    ns.client.request(Method::GET, path, None).await.map_err(|error| error.code())
}

async fn until_served(ns: &Namespace) {
    let path = format!("{API}/nodes/node-1");
    until("the node has metrics", || async { get(ns, &path).await.is_ok() }).await;
}

#[tokio::test]
async fn kubectl_top_shows_nodes_and_pods_to_authorized_users() -> Result<()> {
    require!(DEV, Containers);
    let cluster = CLUSTER.acquire().await?;
    let ns = Namespace::existing(&cluster, "kube-system")?;
    until_served(&ns).await;
    let path = format!("{API}/namespaces/kube-system/pods?labelSelector=k8s-app%3Dtrireme-metrics");
    let pod = until_some("the addon's Pod has metrics", || async {
        get(&ns, &path).await.ok()?["items"].get(0).cloned()
    })
    .await;
    assert_eq!(pod["containers"][0]["name"], "metrics");
    assert_ne!(pod["containers"][0]["usage"]["memory"], "0");
    assert!(ns.kubectl.stdout(&["top", "pod"]).await?.contains("trireme-metrics-"));
    assert!(ns.kubectl.stdout(&["top", "node", "node-1"]).await?.contains("Mi"));
    assert_eq!(get(&ns, &format!("{API}/nodes/absent")).await, Err(404));
    assert_eq!(get(&ns, &format!("{API}/pods?fieldSelector=a%3Db")).await, Err(400));
    let refused = ns.client.acting_as("stranger").request(Method::GET, &path, None).await;
    assert!(refused.is_err_and(|error| error.is_forbidden()));
    // The proxy of Services lacks the certificate that makes these headers count.
    let direct = format!("{}/https:trireme-metrics:https/proxy{API}/nodes", ns.path("v1/services"));
    let request = http::Request::get(direct).header("x-remote-user", "admin");
    assert_eq!(ns.client.call(request.body(Default::default())?).await?.status(), 401);
    cluster.release().await
}

mod slow {
    use super::*;
    use harness::{Cluster, Load, Options, Slot};

    const DEPLOYMENTS: &str = "apps/v1/deployments";

    #[tokio::test]
    async fn an_autoscaler_scales_a_busy_deployment() -> Result<()> {
        require!(DEV, Containers);
        let cluster = CLUSTER.acquire().await?;
        let ns = cluster.namespace("metrics-addon").await?;
        let busy =
            with(shell("while :; do :; done"), json!({"resources": {"limits": {"cpu": "50m"}}}));
        let (meta, labels) = (json!({"name": "busy"}), json!({"app": "busy"}));
        let pod = json!({"containers": [busy], "terminationGracePeriodSeconds": 0});
        let spec = json!({"selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod}});
        ns.post(DEPLOYMENTS, json!({"metadata": meta, "spec": spec})).await?;
        until_served(&ns).await;
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "busy"});
        let spec = json!({"scaleTargetRef": target, "maxReplicas": 2, "targetCPUUtilizationPercentage": 10});
        ns.post("autoscaling/v1/horizontalpodautoscalers", json!({"metadata": meta, "spec": spec}))
            .await?;
        ns.until_event("busy", "SuccessfulRescale", "New size: 2").await;
        cluster.release().await
    }

    #[tokio::test]
    async fn the_addon_is_harmless_while_down_and_gives_way_to_an_api_service() -> Result<()> {
        require!(DEV, Containers);
        let _slot = Slot::isolated(Load::Light).await?;
        let options = Options { masters: 1, nodes: 1, ..Options::default() };
        let mut cluster = Cluster::start(options.with_upstream_profile()).await?;
        let ns = Namespace::existing(&cluster, "kube-system")?;
        until_served(&ns).await;

        ns.kubectl.stdout(&["scale", "deployment/trireme-metrics", "--replicas=0"]).await?;
        let nodes = format!("{API}/nodes");
        until("the addon is down", || async { get(&ns, &nodes).await == Err(503) }).await;
        assert!(ns.kubectl.stdout(&["api-resources"]).await?.contains("PodMetrics"));
        assert!(get(&ns, API).await.is_ok());
        Namespace::create(&cluster, "brief").await?;
        ns.kubectl.stdout(&["delete", "namespace", "brief"]).await?;

        // Helm requires that the object doesn't exist, as a POST does.
        let (all, name) = ("/apis/apiregistration.k8s.io/v1/apiservices", "v1beta1.metrics.k8s.io");
        let service = json!({"metadata": {"name": name}, "spec": {
            "group": "metrics.k8s.io", "version": "v1beta1", "insecureSkipTLSVerify": true,
            "service": {"namespace": "kube-system", "name": "metrics-server"},
            "groupPriorityMinimum": 100, "versionPriority": 100}});
        ns.client.request(Method::POST, all, Some(&service)).await?;
        for resource in [DEPLOYMENTS, "v1/secrets", "v1/serviceaccounts"] {
            let path = ns.path(resource) + "/trireme-metrics";
            until("the addon is removed", || async { get(&ns, &path).await == Err(404) }).await;
        }
        assert_eq!(get(&ns, "/apis/metrics.k8s.io/v1").await, Err(404));
        ns.client.request(Method::DELETE, &format!("{all}/{name}"), None).await?;
        until_served(&ns).await;
        cluster.stop().await
    }
}
