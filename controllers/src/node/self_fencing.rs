//! When the Pods that must not run twice have ended on an unreachable node
//! ([`client::self_fencing`]).
//!
//! The node counts its timeout from the moment it sent the last successful renewal of its Lease,
//! this process from the moment it saw that renewal, so the node's timeout ends first. A margin
//! covers the time that killing takes, and clocks that run at different speeds. A new leader counts
//! from its start: it takes over no times from the previous leader, and never compares the clocks
//! of two machines.

use client::self_fencing::{self, MAX_TIMEOUT, Promise};
use k8s_openapi::api::{
    coordination::v1::Lease,
    core::v1::{PersistentVolumeClaim, Pod},
};
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use crate::{ctx::Ctx, pods};

pub(crate) const LEASE_NAMESPACE: &str = "kube-node-lease";
/// Minimum margin after a self-fencing timeout.
const MIN_MARGIN: Duration = Duration::from_secs(2);

/// Self-fencing timeout of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Timeout {
    /// No Lease was seen.
    Unknown,
    /// The node doesn't fence itself.
    None,
    After(Promise),
}

/// A Pod that is replaced only when it has certainly ended.
#[derive(Clone, Copy)]
pub(crate) struct Instance<'a> {
    node: &'a str,
    uid: &'a str,
    /// Whether it must not run twice by its owner or claims, and not only by its annotation.
    is_single: bool,
}

impl<'a> Instance<'a> {
    /// Returns `None` for a Pod that may run twice.
    pub(crate) fn of(ctx: &Ctx, pod: &'a Pod) -> Option<Self> {
        let is_single = is_single_instance(ctx, pod);
        let (node, uid) = (pods::node(pod), pod.metadata.uid.as_deref().unwrap_or_default());
        (is_single || self_fencing::requested(pod) == Some(true)).then_some(Self {
            node,
            uid,
            is_single,
        })
    }
}

/// Last observed renewal.
struct Renewal {
    /// resourceVersion of the Lease; `None` if there is no Lease.
    version: Option<String>,
    timeout: Timeout,
    observed: Instant,
}

/// Last renewals of the nodes' Leases, by the clock of this process.
#[derive(Default)]
pub(crate) struct Leases(HashMap<String, Renewal>);

impl Leases {
    pub(crate) fn observe(&mut self, node: &str, lease: Option<&Lease>, now: Instant) {
        let version = lease.and_then(|lease| lease.metadata.resource_version.as_deref());
        let before = self.0.get(node);
        if before.is_some_and(|before| before.version.as_deref() == version) {
            return;
        }
        let timeout = match lease.map(Promise::of) {
            Some(Some(promise)) => Timeout::After(promise),
            Some(None) => Timeout::None,
            // The node fences itself even if its Lease is deleted.
            None => before.map_or(Timeout::Unknown, |before| before.timeout.clone()),
        };
        let version = version.map(str::to_owned);
        self.0.insert(node.to_owned(), Renewal { version, timeout, observed: now });
    }

    /// Removes all other nodes.
    pub(crate) fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.0.retain(|node, _| keep(node));
    }

    /// Whether the node has promised to kill a Pod, and the timeout has passed.
    pub(crate) fn is_fenced(&self, pod: Instance<'_>, now: Instant) -> bool {
        self.0.get(pod.node).is_some_and(|renewal| match &renewal.timeout {
            Timeout::After(promise) => {
                promise.covers(pod.uid, pod.is_single)
                    && has_passed(renewal.observed, promise.timeout, now)
            }
            Timeout::None | Timeout::Unknown => false,
        })
    }

    /// Whether a Pod of a deleted node may be replaced. Deleting a Node object confirms that its
    /// machine is off, unless the node fences the Pod: then its timeout must have passed, or the
    /// maximum if it is unknown.
    pub(crate) fn is_fenced_if_deleted(&self, pod: Instance<'_>, now: Instant) -> bool {
        self.0.get(pod.node).is_some_and(|renewal| match &renewal.timeout {
            Timeout::After(promise) => {
                !promise.covers(pod.uid, pod.is_single) || self.is_fenced(pod, now)
            }
            Timeout::Unknown => has_passed(renewal.observed, MAX_TIMEOUT, now),
            Timeout::None => true,
        })
    }
}

/// Whether a timeout and its margin have passed.
fn has_passed(since: Instant, length: Duration, now: Instant) -> bool {
    now.saturating_duration_since(since) >= length.saturating_add((length / 5).max(MIN_MARGIN))
}

fn is_single_instance(ctx: &Ctx, pod: &Pod) -> bool {
    let claim = |name: &str| ctx.cache::<PersistentVolumeClaim>().get(pods::namespace(pod), name);
    self_fencing::is_single_instance(pod, claim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::{Value, json};

    const SECOND: Duration = Duration::from_secs(1);
    const POD: Instance<'static> = Instance { node: "n", uid: "u", is_single: true };

    fn lease(version: &str, timeout: Value) -> Lease {
        object(json!({"metadata": {"resourceVersion": version,
            "annotations": {self_fencing::TIMEOUT_ANNOTATION: timeout}}}))
    }

    #[test]
    fn only_pods_that_the_promise_covers_are_fenced() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        let late = start + 1000 * SECOND;
        let pods = [("local".to_owned(), false), ("asked".to_owned(), true)].into();
        let timeout = Timeout::After(Promise { timeout: SECOND, by_default: true, pods });
        leases.0.insert("n".into(), Renewal { version: None, timeout, observed: start });
        let is_fenced = |uid, is_single| leases.is_fenced(Instance { uid, is_single, ..POD }, late);
        assert!(is_fenced("u", true) && is_fenced("asked", false));
        assert!(!is_fenced("local", true) && !is_fenced("asked-too-late", false));
        assert!(leases.is_fenced_if_deleted(Instance { uid: "local", ..POD }, start));
    }

    #[test]
    fn the_timeout_counts_from_the_last_observed_renewal() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        leases.observe("n", Some(&lease("1", json!("10"))), start);
        assert!(!leases.is_fenced(POD, start + 11 * SECOND));
        assert!(leases.is_fenced(POD, start + 12 * SECOND));
        leases.observe("n", Some(&lease("1", json!("10"))), start + 5 * SECOND);
        assert!(leases.is_fenced(POD, start + 12 * SECOND));
        leases.observe("n", Some(&lease("2", json!("10"))), start + 5 * SECOND);
        assert!(!leases.is_fenced(POD, start + 16 * SECOND));
        assert!(leases.is_fenced(POD, start + 17 * SECOND));
    }

    #[test]
    fn a_node_without_self_fencing_is_fenced_only_by_its_deletion() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        let late = start + 1000 * SECOND;
        leases.observe("n", Some(&object(json!({"metadata": {"resourceVersion": "1"}}))), start);
        assert!(!leases.is_fenced(POD, late));
        assert!(!leases.is_fenced(Instance { node: "unknown", ..POD }, late));
        assert!(leases.is_fenced_if_deleted(POD, start));
    }

    #[test]
    fn the_timeout_holds_after_the_lease_is_deleted() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        leases.observe("n", Some(&lease("1", json!("10"))), start);
        leases.observe("n", None, start + 5 * SECOND);
        assert!(!leases.is_fenced_if_deleted(POD, start + 16 * SECOND));
        assert!(leases.is_fenced_if_deleted(POD, start + 17 * SECOND));
    }

    #[test]
    fn the_maximum_timeout_applies_to_a_deleted_node_without_an_observed_lease() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        assert!(!leases.is_fenced_if_deleted(POD, start));
        leases.observe("n", None, start);
        assert!(!leases.is_fenced_if_deleted(POD, start + MAX_TIMEOUT));
        assert!(leases.is_fenced_if_deleted(POD, start + MAX_TIMEOUT + MAX_TIMEOUT / 5));
    }
}
