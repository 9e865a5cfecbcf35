//! Fifty simulated nodes in one process.

use anyhow::Result;
use harness::{Cluster, Load, Options, Slot};
use requirements::require;
use std::collections::BTreeSet;
use suite::namespace::Namespace;
use suite::web;
use suite::{DEV, KUBECTL};

#[tokio::test]
async fn two_hundred_pods_spread_over_fifty_simulated_nodes() -> Result<()> {
    require!(DEV, KUBECTL);
    // The heartbeats of the fast profile alone would keep unoptimised masters busy.
    let options = Options::simulated(50).with_upstream_profile();
    let _slot = Slot::isolated(Load::Heavy).await?;
    let mut cluster = Cluster::start(options).await?;
    let ns = Namespace::create(&cluster, "large").await?;
    web::apply(&ns).await?;
    ns.kubectl.stdout(&["scale", "deployment/web", "--replicas=200"]).await?;
    web::until_ready(&ns, 200).await;
    let all = web::pods(&ns).await?;
    let nodes: BTreeSet<&str> = all.iter().map(web::node).collect();
    assert!(nodes.len() >= 45, "used nodes: {}", nodes.len());
    let listed = ns.kubectl.stdout(&["get", "nodes", "--no-headers"]).await?;
    assert_eq!(listed.lines().filter(|line| line.contains(" Ready ")).count(), 50, "{listed}");
    ns.kubectl.stdout(&["delete", "deployment/web", "--wait=false"]).await?;
    web::until_ready(&ns, 0).await;
    cluster.stop().await
}
