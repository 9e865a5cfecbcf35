//! Descriptions of types and fields, from the schemas of `k8s-openapi`.

use schemars::{SchemaGenerator, generate::SchemaSettings};
use serde_json::{Map, Value};

/// Type whose descriptions of `apiVersion` and `kind` are used for lists, which have no schemas in `k8s-openapi`.
const ANY_KIND: &str = "io.k8s.api.core.v1.Pod";

/// Adds the schemas of types, and of all types that they refer to.
macro_rules! add_schemas {
    ($generator:ident, $($first:ident$(::$next:ident)*: $($kind:ident),+;)+) => {
        $({
            use k8s_openapi::$first$(::$next)*::{$($kind),+};
            $($generator.subschema_for::<$kind>();)+
        })+
    };
}

/// Schemas with descriptions, by the name of their type.
pub(crate) struct Descriptions(Map<String, Value>);

impl Descriptions {
    pub(crate) fn read() -> Descriptions {
        let mut generator = SchemaGenerator::new(SchemaSettings::draft07());
        add_schemas! { generator,
            api::admissionregistration::v1:
                MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding,
                MutatingWebhookConfiguration, ValidatingAdmissionPolicy,
                ValidatingAdmissionPolicyBinding, ValidatingWebhookConfiguration;
            api::apps::v1:
                ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet;
            api::authentication::v1: SelfSubjectReview, TokenRequest, TokenReview;
            api::authorization::v1:
                LocalSubjectAccessReview, SelfSubjectAccessReview, SelfSubjectRulesReview,
                SubjectAccessReview;
            api::autoscaling::v1: HorizontalPodAutoscaler, Scale;
            api::autoscaling::v2: HorizontalPodAutoscaler;
            api::batch::v1: CronJob, Job;
            api::certificates::v1:
                CertificateSigningRequest, ClusterTrustBundle, PodCertificateRequest;
            api::coordination::v1: Lease;
            api::core::v1:
                Binding, ComponentStatus, ConfigMap, Endpoints, Event, LimitRange, Namespace,
                Node, PersistentVolume, PersistentVolumeClaim, Pod, PodTemplate,
                ReplicationController, ResourceQuota, Secret, Service, ServiceAccount;
            api::discovery::v1: EndpointSlice;
            api::events::v1: Event;
            api::flowcontrol::v1: FlowSchema, PriorityLevelConfiguration;
            api::networking::v1:
                IPAddress, Ingress, IngressClass, NetworkPolicy, ServiceCIDR;
            api::node::v1: RuntimeClass;
            api::policy::v1: Eviction, PodDisruptionBudget;
            api::rbac::v1: ClusterRole, ClusterRoleBinding, Role, RoleBinding;
            api::resource::v1:
                DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate,
                ResourceSlice;
            api::scheduling::v1: PriorityClass;
            api::scheduling::v1beta1: PodGroup, Workload;
            api::storage::v1:
                CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment,
                VolumeAttributesClass;
            api::storagemigration::v1: StorageVersionMigration;
            apiextensions_apiserver::pkg::apis::apiextensions::v1: CustomResourceDefinition;
            apimachinery::pkg::apis::meta::v1:
                APIGroupList, APIResourceList, APIVersions, DeleteOptions, Status;
            kube_aggregator::pkg::apis::apiregistration::v1: APIService;
        }
        Descriptions(generator.take_definitions(false))
    }

    /// Adds the descriptions of a type and its fields to its schema in a document.
    pub(crate) fn add(&self, name: &str, schema: &mut Value) {
        let found = self.0.get(name);
        if let Some(text) = found.and_then(|found| found.get("description")) {
            schema["description"] = text.clone();
        }
        let Some(fields) = schema.get_mut("properties").and_then(Value::as_object_mut) else {
            return;
        };
        let list = || if name.ends_with("List") { self.0.get(ANY_KIND) } else { None };
        let known = found.or_else(list).and_then(|schema| schema.get("properties"));
        for (field, schema) in fields {
            if let Some(text) = known.and_then(|known| known.get(field)?.get("description")) {
                schema["description"] = text.clone();
            }
        }
    }
}
