//! The cloud controller manager on real masters, and nodes with `--cloud-provider=external`.

use anyhow::Result;
use client::cloud_provider::{PROVIDED_NODE_IP, UNINITIALIZED_TAINT};
use client::{Client, Patch};
use harness::{Cluster, Options};
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::{DEV, namespace::Namespace, wait::until};

const LEASE: &str =
    "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/trireme-cloud-controller-manager";
const NODE: &str = "/api/v1/nodes/node-1";

/// Null after any error.
async fn get(client: &Client, path: &str) -> Value {
    client.request(Method::GET, path, None).await.unwrap_or_default()
}

async fn is_missing(client: &Client, path: &str) -> bool {
    client.request(Method::GET, path, None).await.is_err_and(|error| error.is_not_found())
}

/// Creates a Service, waits for its address, and deletes it.
async fn check_load_balancer(ns: &Namespace, name: &str) -> Result<()> {
    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 8123}]});
    ns.post("services", json!({"metadata": {"name": name}, "spec": spec})).await?;
    let path = format!("{}/{name}", ns.path("services"));
    until("the Service has an address", || async {
        get(&ns.client, &path).await["status"]["loadBalancer"]["ingress"][0]["ip"].is_string()
    })
    .await;
    let finalizers = json!(["service.kubernetes.io/load-balancer-cleanup"]);
    assert_eq!(get(&ns.client, &path).await["metadata"]["finalizers"], finalizers);
    ns.until_event(name, "EnsuredLoadBalancer", "Ensured load balancer").await;
    ns.delete("services", name).await?;
    until("the Service is gone", || is_missing(&ns.client, &path)).await;
    Ok(())
}

async fn start(masters: usize, flags: &[&str]) -> Result<Cluster> {
    let mut options = Options { masters, ..Options::simulated(1) }.with_upstream_profile();
    options.flags.extend(flags.iter().map(ToString::to_string));
    Cluster::isolated(options).await
}

#[tokio::test]
async fn a_node_waits_for_an_external_manager_and_keeps_its_addresses() -> Result<()> {
    require!(DEV);
    let mut cluster =
        start(1, &["--cloud-provider=external", "--node-flag=--provider-id=test://1"]).await?;
    let client = cluster.client()?;
    let node = get(&client, NODE).await;
    let own = &node["status"]["addresses"][0];
    assert_eq!(own["type"], "InternalIP");
    assert_eq!(node["metadata"]["annotations"][PROVIDED_NODE_IP], own["address"]);
    assert_eq!(node["spec"]["providerID"], "test://1");
    assert_eq!(
        node["spec"]["taints"][0],
        json!({"key": UNINITIALIZED_TAINT, "value": "true", "effect": "NoSchedule"})
    );
    until("the cluster's DNS runs on the tainted node", || async {
        let pods = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns";
        get(&client, pods).await["items"][0]["spec"]["nodeName"] == "node-1"
    })
    .await;
    // The changed condition makes the agent report its whole status.
    let addresses = json!([own, {"type": "ExternalIP", "address": "192.0.2.7"}]);
    let status =
        json!({"addresses": addresses, "conditions": [{"type": "Ready", "status": "Unknown"}]});
    client.patch_path(&format!("{NODE}/status"), &Patch::Merge(json!({"status": status}))).await?;
    until("the agent has reported", || async {
        suite::namespace::is_ready(&get(&client, NODE).await)
    })
    .await;
    assert_eq!(get(&client, NODE).await["status"]["addresses"], addresses);
    assert!(is_missing(&client, LEASE).await);
    cluster.stop().await
}

mod slow {
    use super::{LEASE, check_load_balancer, get, is_missing, start};
    use anyhow::{Context, Result};
    use requirements::require;
    use suite::{DEV, KUBECTL, namespace::Namespace, wait::until};

    #[tokio::test]
    async fn a_joined_master_takes_over_the_load_balancers() -> Result<()> {
        require!(DEV, KUBECTL);
        let mut cluster = start(3, &[]).await?;
        let ns = Namespace::create(&cluster, "cloud").await?;
        check_load_balancer(&ns, "before").await?;
        let holder = async || {
            Some(get(&ns.client, LEASE).await["spec"]["holderIdentity"].as_str()?.to_owned())
        };
        let first = holder().await.context("a leader")?;
        cluster.host("kill", first.split('_').next().context("a master")?).await?;
        until("another master leads", || async {
            holder().await.is_some_and(|now| !now.is_empty() && now != first)
        })
        .await;
        check_load_balancer(&ns, "after").await?;
        cluster.stop().await
    }

    #[tokio::test]
    async fn the_manager_runs_alone_with_its_roles() -> Result<()> {
        require!(DEV, KUBECTL);
        let mut cluster = start(1, &["--cloud-provider=none"]).await?;
        let ns = Namespace::create(&cluster, "cloud").await?;
        assert!(is_missing(&ns.client, LEASE).await);
        let kubeconfig = cluster.dir().join("cloud.conf");
        std::fs::write(
            &kubeconfig,
            cluster.trireme(&["kubeconfig", "--user=trireme:cloud-controller-manager"]).await?,
        )?;
        let mut command = tokio::process::Command::new(harness::binary());
        command.args([
            "cloud-controller-manager",
            "--log=warn",
            "--cloud-provider=metal",
            "--kubeconfig",
        ]);
        let mut manager = command.arg(kubeconfig).kill_on_drop(true).spawn()?;
        check_load_balancer(&ns, "web").await?;
        manager.kill().await?;
        cluster.stop().await
    }
}
