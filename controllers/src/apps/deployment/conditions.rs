//! Conditions of a Deployment, and the tests for its progress that they report.

use jiff::Timestamp;
use k8s_openapi::{
    api::apps::v1::{Deployment, DeploymentCondition, DeploymentSpec, DeploymentStatus},
    apimachinery::pkg::apis::meta::v1::Time,
};

use super::sets;

pub(crate) fn condition(
    kind: &str,
    status: &str,
    reason: &str,
    message: String,
    now: Timestamp,
) -> DeploymentCondition {
    DeploymentCondition {
        type_: Some(kind.into()),
        status: Some(status.into()),
        reason: Some(reason.into()),
        message: Some(message),
        last_transition_time: Some(Time(now)),
        last_update_time: Some(Time(now)),
    }
}

pub(crate) fn find<'a>(
    all: &'a [DeploymentCondition],
    kind: &str,
) -> Option<&'a DeploymentCondition> {
    all.iter().find(|one| one.type_.as_deref() == Some(kind))
}

/// Sets a condition as the last one, unless status and reason are unchanged.
pub(crate) fn set(
    mut all: Vec<DeploymentCondition>,
    mut new: DeploymentCondition,
) -> Vec<DeploymentCondition> {
    if let Some(old) = find(&all, new.type_.as_deref().unwrap_or_default()) {
        if old.status == new.status && old.reason == new.reason {
            return all;
        }
        if old.status == new.status {
            new.last_transition_time.clone_from(&old.last_transition_time);
        }
    }
    all.retain(|one| one.type_ != new.type_);
    all.push(new);
    all
}

/// Whether the progress deadline is set.
pub(crate) fn has_deadline(spec: &DeploymentSpec) -> bool {
    spec.progress_deadline_seconds.is_some_and(|seconds| seconds != i32::MAX)
}

/// Whether all Pods have the new template and are available.
pub(crate) fn is_complete(deployment: &Deployment, status: Option<&DeploymentStatus>) -> bool {
    let wanted = sets::wanted(&deployment.spec);
    status.is_some_and(|status| {
        status.updated_replicas.unwrap_or(0) == wanted
            && status.replicas.unwrap_or(0) == wanted
            && status.available_replicas.unwrap_or(0) == wanted
            && status.observed_generation >= deployment.metadata.generation
    })
}
