//! Self-fencing: on request, a node that is cut off from the masters kills Pods that must not run
//! twice, so that they can be replaced without an administrator.
//!
//! Data is lost if a second copy of a StatefulSet's Pod, or of a Pod with a `ReadWriteOncePod`
//! claim, starts while the first still runs on an unreachable node. Each renewal of a node's Lease
//! may carry a [`Promise`]: the Pods that the node kills, and when, if no further renewal succeeds.
//! Masters replace only these Pods, and only after that time. The node reads the promise from the
//! Lease as stored, so that both sides use the same one.

use crate::pod::claim_names;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// Annotation of a Pod: `true` requests self-fencing, `false` declines it.
pub const POD_ANNOTATION: &str = "trireme.dev/self-fencing";

/// Annotation of a node's Lease: seconds after its last renewal by which the node has killed *all*
/// [single instances](is_single_instance). Masters of every version read it like this.
pub const TIMEOUT_ANNOTATION: &str = "trireme.dev/self-fencing-seconds";

/// Annotation of a node's Lease with any other promise, as JSON. Masters that don't know it replace
/// nothing. It holds only for the `renewTime` in it, as agents that don't know it leave it behind.
const PODS_ANNOTATION: &str = "trireme.dev/self-fencing-pods";

/// Maximum self-fencing timeout. Masters wait this long if the timeout of a node is unknown.
pub const MAX_TIMEOUT: Duration = Duration::from_secs(300);

/// Access mode of a claim that only one Pod may use.
const READ_WRITE_ONCE_POD: &str = "ReadWriteOncePod";

/// Pods that a node has killed some time after the last renewal of its Lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promise {
    pub timeout: Duration,
    /// Whether it covers the single instances that are not in `pods`.
    pub by_default: bool,
    /// Whether it covers a Pod, by uid.
    pub pods: BTreeMap<String, bool>,
}

impl Promise {
    /// Reads the promise of a node's Lease.
    pub fn of(lease: &Lease) -> Option<Self> {
        if let Some(timeout) = timeout(lease) {
            return Some(Self { timeout, by_default: true, pods: BTreeMap::new() });
        }
        let text = lease.metadata.annotations.as_ref()?.get(PODS_ANNOTATION)?;
        let value: Value = serde_json::from_str(text).ok()?;
        if value["renewTime"] != json!(lease.spec.as_ref()?.renew_time) {
            return None;
        }
        Some(Self {
            timeout: Duration::from_secs(value["seconds"].as_u64()?),
            by_default: value["byDefault"].as_bool()?,
            pods: serde_json::from_value(value["pods"].clone()).ok()?,
        })
    }

    /// Merge patch of a Lease's annotations that makes or withdraws a promise.
    pub fn annotations(promise: Option<&Self>, renew_time: &MicroTime) -> Value {
        let mut patch = json!({TIMEOUT_ANNOTATION: null, PODS_ANNOTATION: null});
        let Some(Self { timeout, by_default, pods }) = promise else { return patch };
        if *by_default && pods.is_empty() {
            patch[TIMEOUT_ANNOTATION] = timeout.as_secs().to_string().into();
        } else {
            let value = json!({"renewTime": renew_time, "seconds": timeout.as_secs(),
                "byDefault": by_default, "pods": pods});
            patch[PODS_ANNOTATION] = value.to_string().into();
        }
        patch
    }

    /// Whether the node kills the Pod with this uid.
    pub fn covers(&self, uid: &str, is_single_instance: bool) -> bool {
        self.pods.get(uid).copied().unwrap_or(self.by_default && is_single_instance)
    }
}

/// Value of [`POD_ANNOTATION`]; `None` if it is absent or invalid.
pub fn requested(pod: &Pod) -> Option<bool> {
    pod.metadata.annotations.as_ref()?.get(POD_ANNOTATION)?.parse().ok()
}

/// Value of [`TIMEOUT_ANNOTATION`] in a node's Lease.
pub fn timeout(lease: &Lease) -> Option<Duration> {
    let seconds = lease.metadata.annotations.as_ref()?.get(TIMEOUT_ANNOTATION)?;
    seconds.parse().ok().map(Duration::from_secs)
}

/// Whether a Pod must not run twice. `claim` looks up a claim in the Pod's namespace by name.
pub fn is_single_instance<C: std::ops::Deref<Target = PersistentVolumeClaim>>(
    pod: &Pod,
    claim: impl Fn(&str) -> Option<C>,
) -> bool {
    is_of_stateful_set(pod)
        || claim_names(pod)
            .iter()
            .filter_map(|name| claim(name))
            .any(|claim| is_for_one_pod(&claim))
}

pub fn is_of_stateful_set(pod: &Pod) -> bool {
    let owners = pod.metadata.owner_references.iter().flatten();
    let mut controllers = owners.filter(|owner| owner.controller == Some(true));
    controllers.any(|owner| owner.kind == "StatefulSet" && owner.api_version.starts_with("apps/"))
}

/// Whether only one Pod may use a claim.
pub fn is_for_one_pod(claim: &PersistentVolumeClaim) -> bool {
    let modes = claim.spec.iter().flat_map(|spec| spec.access_modes.iter().flatten());
    modes.into_iter().any(|mode| mode == READ_WRITE_ONCE_POD)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(value: Value) -> Pod {
        serde_json::from_value(value).unwrap()
    }

    fn claim(name: &str) -> Option<Box<PersistentVolumeClaim>> {
        let mode = if name.starts_with("own") { "ReadWriteOncePod" } else { "ReadWriteOnce" };
        serde_json::from_value(json!({"spec": {"accessModes": [mode]}})).ok()
    }

    #[test]
    fn pods_of_stateful_sets_are_single_instances() {
        let owned = |kind: &str, version: &str, controller: bool| {
            let owner = json!({"apiVersion": version, "kind": kind, "name": "o", "uid": "u",
                "controller": controller});
            is_single_instance(&pod(json!({"metadata": {"ownerReferences": [owner]}})), claim)
        };
        assert!(owned("StatefulSet", "apps/v1", true));
        assert!(!owned("StatefulSet", "apps/v1", false));
        assert!(!owned("StatefulSet", "example.com/v1", true));
        assert!(!owned("ReplicaSet", "apps/v1", true));
    }

    #[test]
    fn pods_with_a_read_write_once_pod_claim_are_single_instances() {
        let with = |name: &str, volume: Value| {
            let spec = json!({"containers": [], "volumes": [volume]});
            is_single_instance(&pod(json!({"metadata": {"name": name}, "spec": spec})), claim)
        };
        let named =
            |claim: &str| json!({"name": "v", "persistentVolumeClaim": {"claimName": claim}});
        assert!(with("p", named("own")));
        assert!(!with("p", named("shared")));
        assert!(with("own", json!({"name": "v", "ephemeral": {}})));
        assert!(!with("p", json!({"name": "v", "emptyDir": {}})));
    }

    #[test]
    fn a_promise_with_exceptions_means_nothing_to_older_masters_and_after_older_agents() {
        let pods = BTreeMap::from([("local".to_owned(), false)]);
        let promise = Promise { timeout: MAX_TIMEOUT, by_default: true, pods };
        let now = MicroTime("2026-01-02T03:04:05.123456789Z".parse().unwrap());
        let mut annotations = Promise::annotations(Some(&promise), &now);
        annotations.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        let lease = |renewed: Value| -> Lease {
            let spec = json!({"renewTime": renewed});
            let lease = json!({"metadata": {"annotations": annotations}, "spec": spec});
            serde_json::from_value(lease).unwrap()
        };
        assert_eq!(Promise::of(&lease(json!(now))), Some(promise));
        assert_eq!(timeout(&lease(json!(now))), None);
        assert_eq!(Promise::of(&lease(json!("2026-01-02T03:04:06.000000Z"))), None);
    }

    #[test]
    fn the_timeout_is_a_number_of_seconds() {
        let of = |text: &str| {
            let lease = json!({"metadata": {"annotations": {TIMEOUT_ANNOTATION: text}}});
            timeout(&serde_json::from_value(lease).unwrap())
        };
        assert_eq!(of("10"), Some(Duration::from_secs(10)));
        assert_eq!((of("soon"), of("-1"), timeout(&Lease::default())), (None, None, None));
    }
}
