//! Pods of a Job, with the completion index of an Indexed Job.

use super::TRACKING_FINALIZER;
use crate::{ctx::controller_of, pods};
use api::placement::deadline::{DEADLINE, EXPECTED_DURATION};
use k8s_openapi::api::{
    batch::v1::Job,
    core::v1::{Container, EnvVar, EnvVarSource, ObjectFieldSelector, Pod},
};

/// Label and annotation with the completion index.
pub(crate) const INDEX: &str = "batch.kubernetes.io/job-completion-index";
/// Annotation with the number of earlier failures of the index.
pub(crate) const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
/// Environment variable with the completion index.
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";

/// A Pod to create.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slot {
    /// Completion index in Indexed Jobs.
    pub index: Option<i32>,
    /// Earlier failures of the index, if they are limited.
    pub failures: Option<i32>,
}

pub(crate) fn index(pod: &Pod) -> Option<i32> {
    pod.metadata.annotations.as_ref()?.get(INDEX)?.parse().ok()
}

/// Earlier failures of the Pod's index.
pub(crate) fn failures(pod: &Pod) -> i32 {
    let annotations = pod.metadata.annotations.as_ref();
    let text = annotations.and_then(|all| all.get(FAILURES));
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Passes the Job's deadline and expected duration on, as the scheduler reads no Jobs. Those of the template win.
fn inherit_timing(job: &Job, pod: &mut Pod) {
    let (annotations, created) =
        (job.metadata.annotations.as_ref(), job.metadata.creation_timestamp.as_ref());
    // As a time: a replacement Pod must not get a later deadline.
    let deadline = DEADLINE
        .of(annotations)
        .zip(created)
        .map(|(deadline, created)| deadline.time(created.0).to_string());
    let duration = annotations.and_then(|all| all.get(EXPECTED_DURATION.key)).cloned();
    for (key, value) in [(DEADLINE.key, deadline), (EXPECTED_DURATION.key, duration)] {
        if let Some(value) = value {
            pod.metadata.annotations.get_or_insert_default().entry(key.into()).or_insert(value);
        }
    }
}

pub(crate) fn make(job: &Job, slot: Slot) -> Pod {
    let template = job.spec.as_ref().map(|spec| spec.template.clone()).unwrap_or_default();
    let name = job.metadata.name.as_deref().unwrap_or_default();
    let namespace = job.metadata.namespace.as_deref().unwrap_or_default();
    let prefix = match slot.index {
        Some(index) => format!("{name}-{index}"),
        None => name.to_owned(),
    };
    let mut pod = pods::from_template(&template, namespace, &prefix, controller_of(job));
    pod.metadata.finalizers.get_or_insert_default().push(TRACKING_FINALIZER.into());
    inherit_timing(job, &mut pod);
    let Some(index) = slot.index else { return pod };
    pod.metadata.labels.get_or_insert_default().insert(INDEX.into(), index.to_string());
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(INDEX.into(), index.to_string());
    if let Some(failures) = slot.failures {
        annotations.insert(FAILURES.into(), failures.to_string());
    }
    let spec = pod.spec.get_or_insert_default();
    spec.hostname = Some(prefix);
    let init = spec.init_containers.iter_mut().flatten();
    for container in init.chain(spec.containers.iter_mut()) {
        add_index_variable(container);
    }
    pod
}

/// Adds the environment variable unless it exists.
fn add_index_variable(container: &mut Container) {
    let env = container.env.get_or_insert_default();
    if env.iter().any(|one| one.name == INDEX_VARIABLE) {
        return;
    }
    let field_ref = ObjectFieldSelector {
        api_version: None,
        field_path: format!("metadata.labels['{INDEX}']"),
    };
    env.push(EnvVar {
        name: INDEX_VARIABLE.into(),
        value: None,
        value_from: Some(EnvVarSource { field_ref: Some(field_ref), ..EnvVarSource::default() }),
    });
}
