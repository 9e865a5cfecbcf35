//! Status of a claim while the node expands its volume, as the kubelet writes it. Pure.
//!
//! `allocatedResourceStatuses.storage` goes from `NodeResizePending`, which external-resizer sets, to
//! `NodeResizeInProgress`. Then it is removed, or becomes `NodeResizeInfeasible`, which hands the
//! claim back to the resizer. Older resizers only set the condition `FileSystemResizePending`.

use crate::resource_list::{integer_value, integer_value_of};
use csi::Failure;
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimCondition, PersistentVolumeSpec,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde_json::{Value, json};

const STORAGE: &str = "storage";
const IN_PROGRESS: &str = "NodeResizeInProgress";
const PENDING_CONDITION: &str = "FileSystemResizePending";
const ERROR_CONDITION: &str = "NodeResizeError";
/// Conditions that end with an expansion.
const CONDITIONS: [&str; 4] =
    ["Resizing", PENDING_CONDITION, "ControllerResizeError", ERROR_CONDITION];
/// Annotation of claims whose driver has expanded the volume without the nodes.
const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";

/// State of a volume on this node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mounted {
    Bytes(i64),
    /// The driver does not expand it until it is mounted anew.
    Busy,
}

impl Mounted {
    /// A volume with the capacity of its claim.
    pub(super) fn of(claim: &PersistentVolumeClaim) -> Self {
        Self::Bytes(capacity(claim).map_or(0, integer_value))
    }
}

/// Reason to call the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The claim is pending, and has to be marked as in progress first.
    Start,
    /// The claim waits for the result.
    Finish,
    /// Another node has finished the claim of a volume that every node has to expand.
    Follow,
}

fn capacity(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    claim.status.as_ref()?.capacity.as_ref()?.get(STORAGE)
}

fn allocated(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    claim.status.as_ref()?.allocated_resources.as_ref()?.get(STORAGE)
}

fn state(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.status.as_ref()?.allocated_resource_statuses.as_ref()?.get(STORAGE).map(String::as_str)
}

fn conditions(
    claim: &PersistentVolumeClaim,
) -> impl Iterator<Item = &PersistentVolumeClaimCondition> {
    claim.status.iter().flat_map(|status| status.conditions.iter().flatten())
}

pub(super) fn next_step(claim: &PersistentVolumeClaim, mounted: Mounted) -> Option<Step> {
    let Mounted::Bytes(bytes) = mounted else { return None };
    match state(claim) {
        Some("NodeResizePending") => Some(Step::Start),
        Some(IN_PROGRESS) => Some(Step::Finish),
        Some(_) => None,
        None if conditions(claim).any(|one| one.type_ == PENDING_CONDITION) => Some(Step::Finish),
        None => {
            let modes = claim.spec.as_ref()?.access_modes.as_ref()?;
            let is_shared = modes.iter().any(|mode| mode == "ReadWriteMany");
            let annotations = claim.metadata.annotations.as_ref();
            let is_required = annotations.is_none_or(|all| !all.contains_key(NOT_REQUIRED));
            let has_grown = integer_value(capacity(claim)?) > bytes;
            (is_shared && is_required && has_grown).then_some(Step::Follow)
        }
    }
}

/// Size to ask the driver for.
pub(super) fn new_size(
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolumeSpec,
    step: Step,
) -> Option<Quantity> {
    match (step, state(claim).and(allocated(claim))) {
        (Step::Follow, _) => capacity(claim).cloned(),
        (_, Some(size)) => Some(size.clone()),
        (_, None) => volume.capacity.as_ref()?.get(STORAGE).cloned(),
    }
}

/// Merge patch of the status before the call.
pub(super) fn in_progress() -> Value {
    json!({"allocatedResourceStatuses": {STORAGE: IN_PROGRESS}})
}

/// Merge patch of the status after a successful call.
pub(super) fn finished(claim: &PersistentVolumeClaim, size: &Quantity) -> Value {
    let kept: Vec<_> = conditions(claim).filter(|one| !CONDITIONS.contains(&&*one.type_)).collect();
    json!({"capacity": {STORAGE: size}, "allocatedResourceStatuses": {STORAGE: null},
        "conditions": kept})
}

/// Merge patch of the status after a failed call; `None` if the status stays.
pub(super) fn failed(
    claim: &PersistentVolumeClaim,
    failure: Failure,
    reason: &str,
) -> Option<Value> {
    if failure == Failure::Uncertain || state(claim).is_none() {
        return None;
    }
    let mut all: Vec<Value> = conditions(claim).map(|one| json!(one)).collect();
    let has_failed_before = conditions(claim).any(|one| one.type_ == ERROR_CONDITION);
    if !has_failed_before {
        all.push(json!({"type": ERROR_CONDITION, "status": "True",
            "lastTransitionTime": api::meta::now_rfc3339(),
            "message": format!("failed to expand pvc with {reason}")}));
    }
    // The resizer takes up a changed request only after the node has given up.
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref();
    let is_outdated = integer_value_of(requests, STORAGE) != allocated(claim).map(integer_value);
    let gives_up = failure == Failure::Infeasible || (has_failed_before && is_outdated);
    let state = if gives_up { "NodeResizeInfeasible" } else { IN_PROGRESS };
    Some(json!({"allocatedResourceStatuses": {STORAGE: state}, "conditions": all}))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTED: Mounted = Mounted::Bytes(10);

    /// A claim on its way from 10 to 20 bytes.
    fn claim(state: Option<&str>, conditions: &[&str]) -> PersistentVolumeClaim {
        let conditions: Vec<_> =
            conditions.iter().map(|name| json!({"type": name, "status": "True"})).collect();
        let claim = json!({
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {STORAGE: "20"}}},
            "status": {"capacity": {STORAGE: "10"}, "conditions": conditions,
                "allocatedResources": state.map(|_| json!({STORAGE: "20"})),
                "allocatedResourceStatuses": state.map(|state| json!({STORAGE: state}))}});
        serde_json::from_value(claim).unwrap()
    }

    #[test]
    fn the_node_acts_only_when_the_resizer_has_handed_over() {
        let step = |state| next_step(&claim(state, &[]), MOUNTED);
        assert_eq!(step(None), None);
        assert_eq!(step(Some("ControllerResizeInProgress")), None);
        assert_eq!(step(Some("NodeResizePending")), Some(Step::Start));
        assert_eq!(step(Some(IN_PROGRESS)), Some(Step::Finish));
        assert_eq!(step(Some("NodeResizeInfeasible")), None);
        assert_eq!(next_step(&claim(Some(IN_PROGRESS), &[]), Mounted::Busy), None);
    }

    #[test]
    fn with_an_older_resizer_the_size_is_that_of_the_volume() {
        let volume = serde_json::from_value(json!({"capacity": {STORAGE: "30"}})).unwrap();
        let old = claim(None, &[PENDING_CONDITION]);
        assert_eq!(next_step(&old, MOUNTED), Some(Step::Finish));
        assert_eq!(new_size(&old, &volume, Step::Finish).unwrap().0, "30");
        assert_eq!(failed(&old, Failure::Infeasible, "no"), None);
        let new = claim(Some(IN_PROGRESS), &[]);
        assert_eq!(new_size(&new, &volume, Step::Finish).unwrap().0, "20");
    }

    #[test]
    fn every_node_expands_a_shared_volume() {
        let (mut claim, smaller) = (claim(None, &[]), Mounted::Bytes(5));
        assert_eq!(next_step(&claim, smaller), None);
        claim.spec.as_mut().unwrap().access_modes = Some(vec!["ReadWriteMany".into()]);
        assert_eq!(next_step(&claim, smaller), Some(Step::Follow));
        assert_eq!(next_step(&claim, Mounted::of(&claim)), None);
        claim.metadata.annotations = Some([(NOT_REQUIRED.into(), "true".into())].into());
        assert_eq!(next_step(&claim, smaller), None);
    }

    #[test]
    fn success_removes_only_the_conditions_of_the_expansion() {
        let claim = claim(Some(IN_PROGRESS), &["Resizing", "ModifyingVolume", ERROR_CONDITION]);
        let status = finished(&claim, &Quantity("20".into()));
        assert_eq!(status["conditions"], json!([{"type": "ModifyingVolume", "status": "True"}]));
    }

    #[test]
    fn the_node_gives_up_an_impossible_or_outdated_size() {
        let outcome = |claim: &PersistentVolumeClaim, failure| {
            let status = failed(claim, failure, "no").unwrap();
            assert_eq!(status["conditions"].as_array().unwrap().len(), 1);
            status["allocatedResourceStatuses"][STORAGE].clone()
        };
        let first = claim(Some(IN_PROGRESS), &[]);
        assert_eq!(failed(&first, Failure::Uncertain, "no"), None);
        assert_eq!(outcome(&first, Failure::Infeasible), "NodeResizeInfeasible");
        let mut again = claim(Some(IN_PROGRESS), &[ERROR_CONDITION]);
        assert_eq!(outcome(&again, Failure::Final), IN_PROGRESS);
        let larger = [(STORAGE.into(), Quantity("99".into()))];
        again.status.as_mut().unwrap().allocated_resources = Some(larger.into());
        assert_eq!(outcome(&again, Failure::Final), "NodeResizeInfeasible");
    }
}
