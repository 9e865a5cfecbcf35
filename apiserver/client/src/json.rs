//! JSON encoding and decoding of kinds, compiled once.
//!
//! The JSON code of a kind is large; as generic code it would be compiled in every crate that uses
//! the kind. The table below compiles it in this crate. A kind that is used for the first time
//! needs a row.

use crate::{List, Partial};
use k8s_openapi::{
    api::{
        admissionregistration::v1::ValidatingAdmissionPolicy,
        apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet},
        autoscaling::{v1::Scale, v2::HorizontalPodAutoscaler},
        batch::v1::{CronJob, Job},
        certificates::v1::{CertificateSigningRequest, ClusterTrustBundle, PodCertificateRequest},
        coordination::v1::Lease,
        core::v1::{
            ConfigMap, Endpoints, Event, Namespace, Node, PersistentVolume, PersistentVolumeClaim,
            Pod, PodTemplate, ReplicationController, ResourceQuota, Secret, Service,
            ServiceAccount,
        },
        discovery::v1::EndpointSlice,
        networking::v1::{IPAddress, ServiceCIDR},
        policy::v1::PodDisruptionBudget,
        rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding},
        scheduling::v1::PriorityClass,
        storage::v1::{
            CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment,
            VolumeAttributesClass,
        },
        storagemigration::v1::StorageVersionMigration,
    },
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use serde_json::{Result, Value};

/// A type with a JSON encoding.
pub trait Json: Sized {
    fn from_json(bytes: &[u8]) -> Result<Self>;
    fn list_from_json(bytes: &[u8]) -> Result<List<Self>>;
    fn to_json(&self) -> Result<Vec<u8>>;
}

/// Implements [`Json`] in this crate.
macro_rules! types_with_json {
    ($($name:ty),+ $(,)?) => {$(
        impl Json for $name {
            fn from_json(bytes: &[u8]) -> Result<Self> {
                serde_json::from_slice(bytes)
            }

            fn list_from_json(bytes: &[u8]) -> Result<List<Self>> {
                serde_json::from_slice(bytes)
            }

            fn to_json(&self) -> Result<Vec<u8>> {
                serde_json::to_vec(self)
            }
        }
    )+};
}

types_with_json![
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    CertificateSigningRequest,
    ClusterRole,
    ClusterRoleBinding,
    ClusterTrustBundle,
    ConfigMap,
    ControllerRevision,
    CronJob,
    CustomResourceDefinition,
    DaemonSet,
    Deployment,
    EndpointSlice,
    Endpoints,
    Event,
    HorizontalPodAutoscaler,
    IPAddress,
    Job,
    Lease,
    Namespace,
    Node,
    Partial,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    PodCertificateRequest,
    PodDisruptionBudget,
    PodTemplate,
    PriorityClass,
    ReplicaSet,
    ReplicationController,
    ResourceQuota,
    Role,
    RoleBinding,
    Scale,
    Secret,
    Service,
    ServiceAccount,
    ServiceCIDR,
    StatefulSet,
    StorageClass,
    StorageVersionMigration,
    ValidatingAdmissionPolicy,
    Value,
    VolumeAttachment,
    VolumeAttributesClass,
];
