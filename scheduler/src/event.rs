//! Cluster events that may make an unschedulable Pod schedulable.

use crate::{node_info::NodeInfo, pod_info::PodInfo};
use k8s_openapi::api::core::v1::Node;

pub(crate) enum Event<'a> {
    NodeAdded(&'a NodeInfo),
    NodeChanged {
        old: &'a Node,
        new: &'a NodeInfo,
    },
    NodeRemoved,
    PodBound(&'a PodInfo),
    PodChanged {
        old: &'a PodInfo,
        new: &'a PodInfo,
    },
    /// A bound Pod was deleted or has finished.
    PodRemoved(&'a PodInfo),
    /// The unschedulable Pod itself changed.
    SelfChanged {
        old: &'a PodInfo,
    },
    /// Labels of a namespace changed.
    NamespaceChanged,
    /// A PersistentVolumeClaim, PersistentVolume, StorageClass, CSINode, CSIDriver or
    /// CSIStorageCapacity changed.
    StorageChanged,
    /// The state of this plugin changed. The Pods that it rejected are retried without a hint.
    DataChanged(&'static str),
}

impl Event<'_> {
    /// Label in metrics.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::NodeAdded(_) => "NodeAdd",
            Self::NodeChanged { .. } => "NodeUpdate",
            Self::NodeRemoved => "NodeDelete",
            Self::PodBound(_) => "AssignedPodAdd",
            Self::PodChanged { .. } => "AssignedPodUpdate",
            Self::PodRemoved(_) => "AssignedPodDelete",
            Self::SelfChanged { .. } => "UnscheduledPodUpdate",
            Self::NamespaceChanged => "NamespaceUpdate",
            Self::StorageChanged => "StorageUpdate",
            Self::DataChanged(plugin) => plugin,
        }
    }

    /// The added or changed node.
    pub(crate) fn node(&self) -> Option<&NodeInfo> {
        match self {
            Self::NodeAdded(node) | Self::NodeChanged { new: node, .. } => Some(node),
            _ => None,
        }
    }

    /// Whether a node was added or removed, or its labels or taints changed.
    pub(crate) fn changes_topology(&self) -> bool {
        match self {
            Self::NodeAdded(_) | Self::NodeRemoved => true,
            Self::NodeChanged { old, new } => {
                let taints = |node: &Node| node.spec.as_ref().and_then(|spec| spec.taints.clone());
                old.metadata.labels != new.object().metadata.labels
                    || taints(old) != taints(new.object())
            }
            _ => false,
        }
    }

    /// Whether a bound Pod was added or removed, or labels of Pods or namespaces changed.
    pub(crate) fn changes_pods(&self) -> bool {
        match self {
            Self::PodBound(_) | Self::PodRemoved(_) | Self::NamespaceChanged => true,
            Self::PodChanged { old, new } => {
                old.pod.metadata.labels != new.pod.metadata.labels
                    || old.terminating != new.terminating
            }
            _ => false,
        }
    }
}
