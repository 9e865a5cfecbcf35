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
        networking::v1::{IPAddress, NetworkPolicy, ServiceCIDR},
        policy::v1::PodDisruptionBudget,
        rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding},
        resource::v1::{
            DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate, ResourceSlice,
        },
        scheduling::{v1::PriorityClass, v1beta1::PodGroup},
        storage::v1::{
            CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment,
            VolumeAttributesClass,
        },
        storagemigration::v1::StorageVersionMigration,
    },
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use serde::de::DeserializeOwned;
use serde_json::{Result, Value};

/// A type with a JSON encoding.
pub trait Json: Sized {
    fn from_json(bytes: &[u8]) -> Result<Self>;
    fn list_from_json(bytes: &[u8]) -> Result<List<Self>>;
    fn to_json(&self) -> Result<Vec<u8>>;
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).or_else(|_| serde_json::from_slice(&with_condition_times(bytes)?))
}

/// The API takes conditions without a time, as in a Service's status, but k8s-openapi's type requires one. It gets
/// Go's zero time, which the API reads as none.
fn with_condition_times(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut whole: Value = serde_json::from_slice(bytes)?;
    let objects = match whole.get_mut("items").and_then(Value::as_array_mut) {
        Some(items) => items.as_mut_slice(),
        None => std::slice::from_mut(&mut whole),
    };
    let lists =
        objects.iter_mut().filter_map(|one| one.pointer_mut("/status/conditions")?.as_array_mut());
    for condition in lists.flatten().filter_map(Value::as_object_mut) {
        let time = condition.entry("lastTransitionTime").or_insert(Value::Null);
        if time.is_null() {
            *time = "0001-01-01T00:00:00Z".into();
        }
    }
    serde_json::to_vec(&whole)
}

/// Implements [`Json`] in this crate.
macro_rules! types_with_json {
    ($($name:ty),+ $(,)?) => {$(
        impl Json for $name {
            fn from_json(bytes: &[u8]) -> Result<Self> {
                decode(bytes)
            }

            fn list_from_json(bytes: &[u8]) -> Result<List<Self>> {
                decode(bytes)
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
    DeviceClass,
    DeviceTaintRule,
    EndpointSlice,
    Endpoints,
    Event,
    HorizontalPodAutoscaler,
    IPAddress,
    Job,
    Lease,
    Namespace,
    NetworkPolicy,
    Node,
    Partial,
    PersistentVolume,
    PersistentVolumeClaim,
    Pod,
    PodCertificateRequest,
    PodDisruptionBudget,
    PodGroup,
    PodTemplate,
    PriorityClass,
    ReplicaSet,
    ReplicationController,
    ResourceClaim,
    ResourceClaimTemplate,
    ResourceQuota,
    ResourceSlice,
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_condition_without_a_time_does_not_hide_its_object() {
        let conditions = json!([{"type": "A", "lastTransitionTime": null}, {"type": "B"}]);
        let service = json!({"metadata": {"name": "web"}, "status": {"conditions": conditions}});
        let read = Service::from_json(&service.to_json().unwrap()).unwrap();
        assert_eq!(read.metadata.name.as_deref(), Some("web"));
        let list = json!({"metadata": {}, "items": [service]}).to_json().unwrap();
        assert_eq!(Service::list_from_json(&list).unwrap().items, [read]);
        assert!(Service::from_json(br#"{"spec": 1}"#).is_err());
    }
}
