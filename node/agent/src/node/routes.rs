//! Routes to Pods: they follow the Node objects, and come back when another program removes them.

use crate::config::Config;
use client::Informer;
use futures::{FutureExt, StreamExt};
use ipnet::Ipv4Net;
use k8s_openapi::api::core::v1::Node;
use network::{LinkChanges, Network, Peer};
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Interval at which the kernel's routes are compared without any event.
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);
/// Initial delay after a failed sync; it doubles up to `AUDIT_INTERVAL`.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time to collect the changes of links, which come in bursts.
const SETTLE_TIME: Duration = Duration::from_millis(200);

/// Keeps the routes up to date until the future is dropped.
pub(crate) async fn run(config: &Config, network: &Network, nodes: &Informer<Node>) {
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    let links = network.link_changes().unwrap_or_else(|error| {
        tracing::warn!(error = stdx::chain(&error), "links not watched, routes are only audited");
        futures::stream::pending().boxed()
    });
    let peers = || nodes.has_synced().then(|| peers(config, &nodes.list()));
    let sync = |peers: Option<Vec<Peer>>| async move {
        match peers {
            Some(peers) => network.sync_routes(&peers).await,
            None => network.restore_routes().await,
        }
    };
    tokio::join!(
        follow(peers, sync, &changed, links),
        nodes.synced().map(|()| changed.notify_one())
    );
}

/// Calls `sync` when the peers change (`None` while they are unknown), when links change (the kernel
/// drops the routes of a link that goes down) or routes are deleted, and at every audit.
async fn follow<S: Future<Output = Result<(), network::Error>>>(
    peers: impl Fn() -> Option<Vec<Peer>>,
    sync: impl Fn(Option<Vec<Peer>>) -> S,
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
    let mut peers: Vec<Peer> = nodes.iter().filter_map(|node| peer(node)).collect();
    peers.retain(|peer| peer.node_name != config.name);
    peers.sort_by(|one, other| one.node_name.cmp(&other.node_name));
    peers
}

/// Converts a Node; `None` without an address or a pod CIDR.
fn peer(node: &Node) -> Option<Peer> {
    let addresses = node.status.as_ref()?.addresses.as_ref()?;
    let mut internal = addresses.iter().filter(|address| address.type_ == "InternalIP");
    let node_ip = internal.find_map(|address| address.address.parse().ok())?;
    let spec = node.spec.as_ref()?;
    let all = spec.pod_cidrs.clone().or_else(|| spec.pod_cidr.clone().map(|one| vec![one]))?;
    let pod_cidrs: Vec<Ipv4Net> = all.iter().filter_map(|range| range.parse().ok()).collect();
    let node_name = node.metadata.name.clone()?;
    (!pod_cidrs.is_empty()).then_some(Peer { node_name, node_ip, pod_cidrs })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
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
            () = follow(|| None, sync, &changed, links) => {}
            () = seen => {}
        }
    }
}
