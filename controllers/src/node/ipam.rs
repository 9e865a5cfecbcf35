//! Assigns Pod CIDRs: every node gets a subnet of the cluster CIDR for its Pods, one per IP family.
//! A node that has a Pod CIDR gets no second one when the cluster gains a family: the API forbids it.
//!
//! A single loop assigns them, and it remembers an assignment until the cache contains it, so no
//! subnet is assigned twice. Subnets are assigned in turn, as upstream's allocator does: a freed
//! one is reused only after all others, because an agent whose Node object was deleted registers
//! again with the Pod CIDR that its Pods use.
//!
//! If two nodes have overlapping Pod CIDRs nevertheless, the node that registered later gets the
//! condition `NetworkUnavailable`, whose taint keeps new Pods away. A Pod CIDR can't be changed,
//! and routes lead to only one of the two nodes. Once a route controller or a network plugin has
//! written the condition, it belongs to that component.

use super::name;
use crate::{
    controller::{Controller, Mode},
    ctx::{Ctx, Key},
    error::{Context, Error},
    parallel,
    pause::pause_after,
    watch::Watch,
};
use client::{Change, Patch};
use ipnet::IpNet;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, NodeCondition};
use serde_json::json;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};
use stdx::Shutdown;
use tokio::{sync::Notify, time::Instant};

/// Delay before failed requests are repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Reason of a `NetworkUnavailable` condition with status True.
const IN_USE: &str = "PodCIDRInUse";
/// Reason of a `NetworkUnavailable` condition with status False.
const UNIQUE: &str = "PodCIDRUnique";

pub(crate) const DEF: Controller = Controller {
    name: "node-ipam-controller",
    component: "cidrAllocator",
    account: Some("node-controller"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<Node>();
}

fn pod_cidr(node: &Node) -> Option<IpNet> {
    node.spec.as_ref()?.pod_cidr.as_deref()?.parse().ok()
}

/// Pod CIDRs of all IP families, the primary one first.
fn pod_cidrs(node: &Node) -> impl Iterator<Item = IpNet> {
    let listed = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
    pod_cidr(node).into_iter().chain(listed.skip(1).filter_map(|text| text.parse().ok()))
}

/// Allocator of one IP family.
struct CidrAllocator {
    /// `--cluster-cidr`.
    range: IpNet,
    /// Prefix length of a Pod CIDR.
    mask: u8,
    /// Assignments that the cache doesn't contain yet, by the node's uid.
    assigned: HashMap<String, IpNet>,
    /// The last assignment; the search continues after it.
    last: Option<IpNet>,
}

impl CidrAllocator {
    /// Continues after the Pod CIDR of the youngest node.
    fn new(range: IpNet, mask: u8, nodes: &[Arc<Node>]) -> Self {
        let with_part = nodes.iter().filter(|node| pod_cidr(node).is_some());
        let youngest = with_part.max_by_key(|node| age(node));
        let last = youngest.and_then(|node| pod_cidrs(node).find(|cidr| range.contains(cidr)));
        Self { range, mask: mask.max(range.prefix_len()), assigned: HashMap::new(), last }
    }

    /// Every subnet that overlaps a network.
    fn occupied(&self, by: IpNet) -> Vec<IpNet> {
        if by.contains(&self.range) {
            return self.range.subnets(self.mask).into_iter().flatten().collect();
        }
        if !self.range.contains(&by) {
            return Vec::new();
        }
        if by.prefix_len() < self.mask {
            return by.subnets(self.mask).into_iter().flatten().collect();
        }
        IpNet::new(by.addr(), self.mask).map(|cidr| cidr.trunc()).into_iter().collect()
    }

    /// Pod CIDRs for the nodes without one, oldest node first; `None` if the range is exhausted.
    fn plan(&mut self, nodes: &[Arc<Node>]) -> Vec<(Arc<Node>, Option<IpNet>)> {
        let lacking: HashSet<&str> =
            nodes.iter().filter(|node| pod_cidr(node).is_none()).map(|node| uid(node)).collect();
        self.assigned.retain(|node, _| lacking.contains(node.as_str()));
        let mut new: Vec<&Arc<Node>> = nodes
            .iter()
            .filter(|node| lacking.contains(uid(node)) && !self.assigned.contains_key(uid(node)))
            .collect();
        if new.is_empty() {
            return Vec::new();
        }
        new.sort_by_key(|node| age(node));
        let existing =
            nodes.iter().flat_map(|node| pod_cidrs(node)).chain(self.assigned.values().copied());
        let taken: HashSet<IpNet> = existing.flat_map(|cidr| self.occupied(cidr)).collect();
        let subnets = || self.range.subnets(self.mask).into_iter().flatten();
        let (last, start) = (self.last, self.last);
        let after = subnets().filter(move |cidr| last.is_none_or(|last| *cidr > last));
        let before = subnets().filter(move |cidr| start.is_some_and(|start| *cidr <= start));
        let mut free = after.chain(before).filter(|cidr| !taken.contains(cidr));
        new.into_iter().map(|node| (node.clone(), free.next())).collect()
    }

    fn record(&mut self, node: &Node, cidr: IpNet) {
        self.assigned.insert(uid(node).to_owned(), cidr);
        self.last = Some(cidr);
    }
}

/// Pod CIDRs of all families for the nodes without any; `None` if one of the ranges is exhausted.
fn plan(
    allocators: &mut [CidrAllocator],
    nodes: &[Arc<Node>],
) -> Vec<(Arc<Node>, Option<Vec<IpNet>>)> {
    // All allocators record every assignment, so their plans have the same nodes in the same order.
    let plans: Vec<_> = allocators.iter_mut().map(|allocator| allocator.plan(nodes)).collect();
    let new = plans.first().into_iter().flatten().enumerate();
    new.map(|(at, (node, _))| (node.clone(), plans.iter().map(|plan| plan[at].1).collect()))
        .collect()
}

fn uid(node: &Node) -> &str {
    node.metadata.uid.as_deref().unwrap_or_default()
}

/// Sort key: time of registration, then name.
fn age(node: &Node) -> (Option<Timestamp>, String) {
    let created = node.metadata.creation_timestamp.as_ref().map(|time| time.0);
    (created, name(node).to_owned())
}

/// Nodes whose Pod CIDR overlaps that of an older node, by name, with the oldest such node.
fn conflicts(nodes: &[Arc<Node>]) -> HashMap<&str, &Arc<Node>> {
    let mut all: Vec<(IpNet, &Arc<Node>)> = nodes
        .iter()
        .flat_map(|node| pod_cidrs(node).map(move |cidr| (cidr.trunc(), node)))
        .collect();
    // A network is sorted before those that it contains.
    all.sort_by_key(|(cidr, _)| (cidr.network(), cidr.prefix_len()));
    let mut found: HashMap<&str, &Arc<Node>> = HashMap::new();
    let mut around: Vec<(IpNet, &Arc<Node>)> = Vec::new();
    for (cidr, node) in all {
        while around.last().is_some_and(|(other, _)| !other.contains(&cidr)) {
            around.pop();
        }
        for &(_, other) in &around {
            let (older, younger) =
                if age(other) <= age(node) { (other, node) } else { (node, other) };
            let oldest = found.entry(name(younger)).or_insert(older);
            if age(older) < age(oldest) {
                *oldest = older;
            }
        }
        around.push((cidr, node));
    }
    found
}

fn network_condition(node: &Node) -> Option<&NodeCondition> {
    let status = node.status.as_ref()?;
    status.conditions.iter().flatten().find(|one| one.type_ == "NetworkUnavailable")
}

/// Conditions to write: nodes with a new conflict, and nodes whose conflict is resolved.
fn network_changes(nodes: &[Arc<Node>]) -> Vec<(Arc<Node>, &'static str, String)> {
    let conflicts = conflicts(nodes);
    let change = |node: &Arc<Node>| {
        let shown = network_condition(node);
        if shown.is_some_and(|one| !matches!(one.reason.as_deref(), Some(IN_USE | UNIQUE))) {
            return None;
        }
        let shown = shown.filter(|one| one.reason.as_deref() == Some(IN_USE));
        match (conflicts.get(name(node)), shown) {
            (Some(older), None) => {
                let overlaps = |own: &IpNet| {
                    pod_cidrs(older).any(|other| own.contains(&other) || other.contains(own))
                };
                let (cidr, older) = (pod_cidrs(node).find(overlaps)?, name(older));
                let note = format!(
                    "Pod range {cidr} belongs to node {older}. To get another one, stop the agent \
                     of this node, delete its Node object and start the agent again"
                );
                Some((node.clone(), "True", note))
            }
            (None, Some(_)) => Some((node.clone(), "False", "The pod range is unique".to_owned())),
            _ => None,
        }
    };
    nodes.iter().filter_map(change).collect()
}

fn affects_cidrs(change: &Change<Node>) -> bool {
    match change {
        Change::Added(_) | Change::Deleted(_) => true,
        Change::Updated { old, new } => {
            pod_cidr(old) != pod_cidr(new) || network_condition(old) != network_condition(new)
        }
    }
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let Some(range) = ctx.config.cluster_cidr else { return Ok(()) };
    let notify = Arc::new(Notify::new());
    let waker = notify.clone();
    ctx.cache::<Node>().on_event_until(&shutdown, move |change| {
        if affects_cidrs(&change) {
            waker.notify_one();
        }
    });
    let ranges =
        [(range, ctx.config.node_cidr_mask)].into_iter().chain(ctx.config.secondary_cluster_cidr);
    let mut allocators: Vec<_> = ranges
        .map(|(range, mask)| CidrAllocator::new(range, mask, &ctx.cache::<Node>().list()))
        .collect();
    loop {
        let pass = Box::pin(update(&ctx, &mut allocators));
        let Some(is_done) = shutdown.guard(pass).await else { return Ok(()) };
        tokio::select! {
            () = shutdown.triggered() => return Ok(()),
            () = notify.notified() => {}
            () = tokio::time::sleep(RETRY_INTERVAL), if !is_done => {}
        }
    }
}

/// Assigns missing Pod CIDRs and reports conflicts; returns false if a request has to be repeated.
async fn update(ctx: &Ctx, allocators: &mut [CidrAllocator]) -> bool {
    let began = Instant::now();
    let nodes = ctx.cache::<Node>().list();
    let mut planned = Vec::new();
    for (node, cidrs) in plan(allocators, &nodes) {
        match cidrs {
            Some(cidrs) => planned.push((node, cidrs)),
            None => {
                let note = format!("Node {} status is now: CIDRNotAvailable", name(&node));
                ctx.normal(&*node, "CIDRNotAvailable", &note);
            }
        }
    }
    let changes = network_changes(&nodes);
    let pause = pause_after(began.elapsed());
    let assigned =
        parallel::all(planned.iter().map(|(node, cidrs)| assign(ctx, name(node), cidrs)));
    let mut is_done = true;
    for ((node, cidrs), result) in planned.iter().zip(assigned.await) {
        match result {
            Ok(()) => {
                allocators.iter_mut().zip(cidrs).for_each(|(one, cidr)| one.record(node, *cidr));
            }
            Err(error) => {
                let error = stdx::chain(&error);
                tracing::warn!(node = name(node), error, "Pod CIDR not assigned");
                is_done = false;
            }
        }
    }
    for (node, status, note) in changes {
        is_done &= write_network_condition(ctx, &node, status, &note).await;
    }
    tokio::time::sleep(pause).await;
    is_done
}

async fn assign(ctx: &Ctx, node: &str, cidrs: &[IpNet]) -> Result<(), Error> {
    let cidrs: Vec<String> = cidrs.iter().map(ToString::to_string).collect();
    // The API server rejects a change of an existing Pod CIDR, so a node keeps the one it has.
    let body = json!({"spec": {"podCIDR": cidrs.first(), "podCIDRs": cidrs}});
    let key = Key::new("", node);
    let sent = ctx.client.patch::<Node>("", node, Patch::Strategic(body)).await;
    if let Some(written) = sent.ignore_not_found("assign a pod CIDR")? {
        ctx.wrote(&key, &written);
    }
    Ok(())
}

/// Writes the condition `NetworkUnavailable`; returns false if the request has to be repeated.
async fn write_network_condition(ctx: &Ctx, node: &Node, status: &str, note: &str) -> bool {
    let reason = if status == "True" { IN_USE } else { UNIQUE };
    let now = api::meta::rfc3339(ctx.now());
    let condition = json!({"type": "NetworkUnavailable", "status": status, "reason": reason,
        "message": note, "lastHeartbeatTime": now, "lastTransitionTime": now});
    let body =
        json!({"metadata": {"uid": node.metadata.uid}, "status": {"conditions": [condition]}});
    let sent = ctx.client.patch_status::<Node>("", name(node), Patch::Strategic(body)).await;
    match sent.ignore_not_found("write the NetworkUnavailable condition") {
        Ok(written) => {
            if let Some(written) = written {
                super::await_cached(ctx, &written).await;
            }
            if status == "True" {
                tracing::warn!(node = name(node), note, "Pod CIDR overlaps that of another node");
                ctx.warning(node, IN_USE, note);
            }
            true
        }
        Err(error) if error.is_expected() => true,
        Err(error) => {
            let error = stdx::chain(&error);
            tracing::warn!(node = name(node), error, "NetworkUnavailable condition not written");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::node;
    use serde_json::Value;
    use std::collections::BTreeMap;

    fn net(text: &str) -> IpNet {
        text.parse().expect("a network")
    }

    /// A node with this minute of registration.
    fn registered(name: &str, minute: u32, cidr: Value) -> Arc<Node> {
        let created = format!("2026-01-01T00:{minute:02}:00Z");
        let over = json!({"metadata": {"creationTimestamp": created}, "spec": {"podCIDR": cidr}});
        Arc::new(node(name, over))
    }

    /// Plans and records assignments.
    fn assigned(allocator: &mut CidrAllocator, nodes: &[Arc<Node>]) -> Vec<String> {
        let planned = allocator.plan(nodes);
        let text = |cidr: Option<IpNet>| cidr.map_or("none".into(), |cidr| cidr.to_string());
        planned
            .iter()
            .for_each(|(node, cidr)| cidr.iter().for_each(|cidr| allocator.record(node, *cidr)));
        planned.into_iter().map(|(node, cidr)| format!("{} {}", name(&node), text(cidr))).collect()
    }

    #[test]
    fn nodes_get_subnets_until_the_range_is_exhausted() {
        let mut nodes = vec![registered("a", 0, json!("10.0.0.0/24"))];
        let mut allocator = CidrAllocator::new(net("10.0.0.0/23"), 24, &nodes);
        nodes.extend([registered("c", 2, Value::Null), registered("b", 1, Value::Null)]);
        assert_eq!(assigned(&mut allocator, &nodes), ["b 10.0.1.0/24", "c none"]);
        // The cache doesn't contain the assignment to node b yet.
        assert_eq!(assigned(&mut allocator, &nodes), ["c none"]);
    }

    #[test]
    fn a_new_node_gets_a_subnet_of_each_family_or_none() {
        let both = json!({"podCIDR": "10.0.1.0/24", "podCIDRs": ["10.0.1.0/24", "fd00::/64"]});
        let nodes = [
            registered("single", 0, json!("10.0.0.0/24")),
            Arc::new(node("dual", json!({"spec": both}))),
            registered("a", 1, Value::Null),
            registered("b", 2, Value::Null),
        ];
        let mut allocators = [("10.0.0.0/16", 24), ("fd00::/63", 64)]
            .map(|(range, mask)| CidrAllocator::new(net(range), mask, &[]));
        let planned = plan(&mut allocators, &nodes);
        let planned: Vec<_> =
            planned.iter().map(|(node, cidrs)| (name(node), cidrs.clone())).collect();
        assert_eq!(
            planned,
            [("a", Some(vec![net("10.0.2.0/24"), net("fd00:0:0:1::/64")])), ("b", None)]
        );
    }

    #[test]
    fn freed_subnets_are_reused_last() {
        let a = registered("a", 0, json!("10.0.0.0/24"));
        let mut allocator = CidrAllocator::new(
            net("10.0.0.0/22"),
            24,
            &[a, registered("b", 1, json!("10.0.1.0/24"))],
        );
        // Node b is deleted, and its Pod CIDR is free.
        let a = registered("a", 0, json!("10.0.0.0/24"));
        let new = [
            a,
            registered("c", 2, Value::Null),
            registered("d", 3, Value::Null),
            registered("e", 4, Value::Null),
        ];
        let expected = ["c 10.0.2.0/24", "d 10.0.3.0/24", "e 10.0.1.0/24"];
        assert_eq!(assigned(&mut allocator, &new), expected);
    }

    #[test]
    fn subnets_that_overlap_pod_cidrs_of_another_size_are_not_assigned() {
        let existing =
            [registered("a", 0, json!("10.0.0.0/25")), registered("b", 1, json!("10.0.2.0/23"))];
        let mut allocator = CidrAllocator::new(net("10.0.0.0/22"), 24, &[]);
        let new = [
            existing.as_slice(),
            &[registered("c", 2, Value::Null), registered("d", 3, Value::Null)],
        ]
        .concat();
        assert_eq!(assigned(&mut allocator, &new), ["c 10.0.1.0/24", "d none"]);
    }

    #[test]
    fn the_younger_node_of_an_overlap_gets_network_unavailable() {
        let nodes = [
            registered("back", 9, json!("10.0.1.0/24")),
            registered("new", 5, json!("10.0.1.0/24")),
            registered("inside", 7, json!("10.0.1.128/25")),
            registered("other", 1, json!("10.0.2.0/24")),
        ];
        let found = conflicts(&nodes);
        let found: BTreeMap<&str, &str> =
            found.iter().map(|(younger, older)| (*younger, name(older))).collect();
        assert_eq!(found, [("back", "new"), ("inside", "new")].into());
        let changes = network_changes(&nodes[..2]);
        let [(node, status, note)] = changes.as_slice() else { panic!("{changes:?}") };
        assert_eq!((name(node), *status), ("back", "True"));
        assert!(note.starts_with("Pod range 10.0.1.0/24 belongs to node new."), "{note}");
        let mut back = Node::clone(&nodes[0]);
        back.status = node_status(IN_USE);
        assert_eq!(network_changes(&[Arc::new(back.clone()), nodes[1].clone()]), []);
        let [(_, over, _)] = network_changes(&[Arc::new(back)])[..] else { panic!("no change") };
        assert_eq!(over, "False");
    }

    #[test]
    fn the_condition_of_a_route_controller_is_left_alone() {
        let mut younger = Node::clone(&registered("b", 9, json!("10.0.1.0/24")));
        younger.status = node_status("NoRouteCreated");
        assert_eq!(
            network_changes(&[registered("a", 1, json!("10.0.1.0/24")), Arc::new(younger)]),
            []
        );
    }

    fn node_status(reason: &str) -> Option<k8s_openapi::api::core::v1::NodeStatus> {
        let condition = json!({"type": "NetworkUnavailable", "status": "True", "reason": reason});
        node("n", json!({"status": {"conditions": [condition]}})).status
    }
}
