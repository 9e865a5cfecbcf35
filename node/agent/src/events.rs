//! Events about the node, its Pods and their containers.

use crate::pod::spec::ContainerKind;
use client::events::{Recorder, Type};
use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolumeClaim, Pod};

/// Records events in the name of the node's kubelet. Clones share one queue.
#[derive(Clone)]
pub(crate) struct Events(Recorder);

impl Events {
    pub(crate) fn new(recorder: Recorder) -> Self {
        Self(recorder)
    }

    /// Records an event about a Pod.
    pub(crate) fn pod(&self, pod: &Pod, type_: Type, reason: &str, note: &str) {
        self.0.about(pod, type_, reason, note, "");
    }

    /// Records an event about a claim.
    pub(crate) fn claim(
        &self,
        claim: &PersistentVolumeClaim,
        type_: Type,
        reason: &str,
        note: &str,
    ) {
        self.0.about(claim, type_, reason, note, "");
    }

    /// Records an event about a container of a Pod.
    pub(crate) fn container(
        &self,
        pod: &Pod,
        (kind, name): (ContainerKind, &str),
        type_: Type,
        reason: &str,
        note: &str,
    ) {
        let mut regarding = client::events::reference(pod);
        regarding.field_path = Some(format!("spec.{}{{{name}}}", kind.spec_field()));
        self.0.event(regarding, type_, reason, note, "");
    }

    /// Records an event about the node. As upstream, its uid is the node's name.
    pub(crate) fn node(&self, name: &str, type_: Type, reason: &str, note: &str) {
        let regarding = ObjectReference {
            kind: Some("Node".into()),
            uid: Some(name.to_owned()),
            name: Some(name.to_owned()),
            ..ObjectReference::default()
        };
        self.0.event(regarding, type_, reason, note, "");
    }
}
