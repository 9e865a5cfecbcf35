//! Routes to Pods: they follow the Node objects, and come back when another program removes them.

use crate::config::Config;
use client::{Client, Informer, Informers, Patch};
use futures::{FutureExt, StreamExt};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::networking::v1::ServiceCIDR;
use network::{LinkChanges, Network, Peer, Routing};
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use stdx::{HasFamily, PerFamily};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Interval at which the kernel's routes are compared without any event.
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);
/// Initial delay after a failed sync; it doubles up to `AUDIT_INTERVAL`.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time to collect the changes of links, which come in bursts.
const SETTLE_TIME: Duration = Duration::from_millis(200);
/// Annotation of a Node that all others have to reach through the tunnel.
const TUNNEL_ANNOTATION: &str = "trireme.dev/needs-tunnel";

/// Keeps the routes up to date until the future is dropped.
pub(crate) async fn run(
    config: &Config,
    client: &Client,
    network: &Network,
    informers: &Informers,
) {
    let Some(settings) = &config.network else { return };
    let nodes = informers.of::<Node>();
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    let links = network.link_changes().unwrap_or_else(|error| {
        tracing::warn!(error = stdx::chain(&error), "links not watched, routes are only audited");
        futures::stream::pending().boxed()
    });
    let services = settings.routes_services.then(|| informers.of::<ServiceCIDR>());
    let follow_services = async {
        let Some(services) = &services else { return };
        let notify = changed.clone();
        services.on_event(move |_| notify.notify_one());
        services.synced().await;
        changed.notify_one();
    };
    let peers = || {
        (
            nodes.has_synced().then(|| peers(config, &nodes.list())),
            services.as_ref().and_then(service_ranges),
        )
    };
    let sync = |(peers, ranges): (Option<Vec<Peer>>, Option<Vec<IpNet>>)| async move {
        if let Some(ranges) = ranges {
            network.set_service_cidrs(ranges);
        }
        match peers {
            Some(peers) => network.sync_routes(&peers).await,
            None => network.restore_routes().await,
        }
    };
    tokio::join!(
        follow(peers, sync, &changed, links),
        nodes.synced().map(|()| changed.notify_one()),
        follow_services,
        announce(&config.name, settings.routing == Routing::Tunnel, client, &nodes)
    );
}

/// Keeps [`TUNNEL_ANNOTATION`] of the own Node up to date.
async fn announce(name: &str, forces_tunnel: bool, client: &Client, nodes: &Informer<Node>) {
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    let mut failures = stdx::FailureLog::new(format!("update of annotation {TUNNEL_ANNOTATION}"));
    loop {
        while nodes.get("", name).is_some_and(|node| needs_tunnel(&node) != forces_tunnel) {
            let patch = json!({"metadata": {"annotations": {TUNNEL_ANNOTATION: forces_tunnel.then_some("true")}}});
            let patched = client.patch::<Node>("", name, Patch::Strategic(patch)).await.map(drop);
            failures.record(&patched);
            tokio::time::sleep(RETRY_DELAY).await;
        }
        changed.notified().await;
    }
}

fn needs_tunnel(node: &Node) -> bool {
    node.metadata.annotations.as_ref().is_some_and(|all| all.contains_key(TUNNEL_ANNOTATION))
}

/// The sorted ranges of all ServiceCIDRs, once they are known.
fn service_ranges(informer: &Informer<ServiceCIDR>) -> Option<Vec<IpNet>> {
    let all = informer.has_synced().then(|| informer.list())?;
    let texts = all.iter().filter_map(|one| one.spec.as_ref()?.cidrs.as_ref()).flatten();
    let mut ranges: Vec<IpNet> = texts.filter_map(|text| text.parse().ok()).collect();
    ranges.sort();
    Some(ranges)
}

/// Calls `sync` when the peers or the ranges of Services change, when links change (the kernel
/// drops the routes of a link that goes down) or routes are deleted, and at every audit.
async fn follow<T: Clone + PartialEq, S: Future<Output = Result<(), network::Error>>>(
    peers: impl Fn() -> T,
    sync: impl Fn(T) -> S,
    changed: &Notify,
    mut links: LinkChanges,
) {
    let mut synced = None;
    let mut failures = stdx::FailureLog::new("sync of routes to pods");
    let mut audit = tokio::time::interval(AUDIT_INTERVAL);
    audit.reset();
    let mut backoff = Backoff::new(RETRY_DELAY, AUDIT_INTERVAL);
    loop {
        let desired = peers();
        let mut retry_at = None;
        if synced.as_ref() != Some(&desired) {
            match sync(desired.clone()).await {
                Ok(()) => {
                    synced = Some(desired);
                    failures.succeeded();
                    backoff.reset();
                }
                Err(error) => {
                    failures.failed(stdx::chain(&error));
                    retry_at = Some(Instant::now() + backoff.next_delay());
                    synced = None;
                }
            }
        }
        tokio::select! {
            () = changed.notified() => {}
            Some(()) = links.next() => {
                tokio::time::sleep(SETTLE_TIME).await;
                while let Some(Some(())) = links.next().now_or_never() {}
                synced = None;
                backoff.reset();
            }
            _ = audit.tick() => synced = None,
            () = tokio::time::sleep_until(retry_at.unwrap_or_else(Instant::now)),
                if retry_at.is_some() => {}
        }
    }
}

/// The other nodes with an address and a pod CIDR, sorted by name.
fn peers(config: &Config, nodes: &[Arc<Node>]) -> Vec<Peer> {
    let mut peers: Vec<Peer> = nodes.iter().filter_map(|node| families(node)).flatten().collect();
    peers.retain(|peer| peer.node_name != config.name);
    peers.sort_by(|one, other| one.node_name.cmp(&other.node_name));
    peers
}

/// Converts a Node to a peer for each IP family; `None` without an address or a pod CIDR.
fn families(node: &Node) -> Option<Vec<Peer>> {
    let addresses = node.status.as_ref()?.addresses.as_ref()?;
    let internal = addresses.iter().filter(|address| address.type_ == "InternalIP");
    let ips =
        PerFamily::<IpAddr>::first_of(internal.filter_map(|address| address.address.parse().ok()))?;
    let spec = node.spec.as_ref()?;
    let all = spec.pod_cidrs.clone().or_else(|| spec.pod_cidr.clone().map(|one| vec![one]))?;
    let pod_cidrs: Vec<IpNet> = all.iter().filter_map(|range| range.parse().ok()).collect();
    let node_name = node.metadata.name.clone()?;
    let peers = ips.iter().map(|node_ip| Peer {
        node_name: node_name.clone(),
        node_ip,
        pod_cidrs: pod_cidrs
            .iter()
            .copied()
            .filter(|range| range.family() == node_ip.family())
            .collect(),
        needs_tunnel: needs_tunnel(node),
    });
    Some(peers.filter(|peer| !peer.pod_cidrs.is_empty()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc;

    #[test]
    fn nodes_with_an_address_and_a_pod_cidr_are_peers() {
        let node = |name: &str, range: Option<&str>| {
            let node = json!({
                "metadata": {"name": name},
                "spec": {"podCIDR": range},
                "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.2"}]},
            });
            Arc::new(serde_json::from_value::<Node>(node).unwrap())
        };
        let config = Config::new("me", "10.0.0.1".parse().unwrap(), std::path::Path::new("/x"));
        let all = [
            node("b", Some("10.244.2.0/24")),
            node("a", Some("10.244.1.0/24")),
            node("me", Some("10.244.0.0/24")),
            node("new", None),
        ];
        let names: Vec<_> = peers(&config, &all).into_iter().map(|peer| peer.node_name).collect();
        assert_eq!(names, ["a", "b"]);
    }

    #[tokio::test(start_paused = true)]
    async fn routes_are_synced_when_links_change_and_at_every_audit() {
        let (link, mut links) = mpsc::unbounded_channel::<()>();
        let links = futures::stream::poll_fn(move |context| links.poll_recv(context)).boxed();
        let (synced, mut syncs) = mpsc::unbounded_channel();
        let start = tokio::time::Instant::now();
        let sync = |_| {
            synced.send(start.elapsed()).unwrap();
            std::future::ready(Ok(()))
        };
        let changed = Notify::new();
        let seen = async {
            assert!(syncs.recv().await.unwrap() < RETRY_DELAY);
            changed.notify_one();
            tokio::time::sleep(RETRY_DELAY).await;
            assert!(syncs.try_recv().is_err(), "the same peers");
            link.send(()).unwrap();
            link.send(()).unwrap();
            let at = syncs.recv().await.unwrap();
            assert!(at < 2 * RETRY_DELAY, "{at:?}");
            let at = syncs.recv().await.unwrap();
            assert!(at >= AUDIT_INTERVAL, "{at:?}");
        };
        tokio::select! {
            () = follow(|| 0, sync, &changed, links) => {}
            () = seen => {}
        }
    }
}
