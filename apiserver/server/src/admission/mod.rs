//! Admission: plugins that complete and validate writes beyond the schema.
//!
//! Each plugin is one file and one row of [`PLUGINS`]. A request passes the table twice: `mutate` before the kind's
//! strategy and validation, `validate` after them. A plugin implements either or both. The order is upstream's, and
//! it matters: later plugins see the changes of earlier ones.
//!
//! A plugin gets its settings once, from the [`Initializer`], and a [`Review`] for each write. It has no other access
//! to the server or the request.
//!
//! Admission webhooks and policies are rows at the end of the table. When one of them changes an object, the whole
//! mutating pass runs a second time, so that the plugins before it see the change too.

mod certificate_approval;
mod certificate_subject_restriction;
mod cluster_trust_bundle_attest;
mod conditions;
pub(crate) mod configuration;
mod default_ingress_class;
mod default_storage_class;
mod default_toleration_seconds;
mod expressions;
mod limit_ranger;
mod lookup;
mod matching;
mod namespace_lifecycle;
pub(crate) mod node_restriction;
mod persistent_volume_claim_resize;
mod plugin;
mod pod_group_protection;
mod pod_resize;
mod pod_security;
mod pod_topology_labels;
mod policy;
mod priority;
mod resource_quota;
mod resources;
mod runtime_class;
mod service_account;
mod storage_object_in_use_protection;
mod taint_nodes_by_condition;
mod webhook;

use api::status::Status;
use serde_json::Value;
use std::sync::Arc;
use stdx::Shutdown;

use self::plugin::Plugin;
use crate::request_info::Subresource;
use crate::{backend, storage};

pub(crate) use self::lookup::{Lister, LookupCache};
pub(crate) use self::plugin::{Operation, Review, WarningRecorder};
pub(crate) use self::policy::Policies;
pub(crate) use self::resource_quota::{charge, turns::Turns};
pub(crate) use self::webhook::Webhooks;

/// Dependencies from which each plugin takes its own, as from upstream's `admission.PluginInitializer`.
pub(crate) struct Initializer<'a> {
    pub settings: &'a configuration::Admission,
    /// Default tolerations of nodes that are not ready, and of unreachable ones.
    pub toleration_seconds: [i64; 2],
    pub backends: &'a Arc<backend::Pool>,
    pub webhooks: Webhooks,
    pub policies: Policies,
}

type Factory = fn(&Initializer<'_>) -> Box<dyn Plugin>;

/// All plugins by their names in `--disable-admission-plugins`, in the order of their calls.
const PLUGINS: &[(&str, Factory)] = &[
    ("NamespaceLifecycle", |_| Box::new(namespace_lifecycle::NamespaceLifecycle)),
    ("LimitRanger", |_| Box::new(limit_ranger::LimitRanger)),
    ("ServiceAccount", |_| Box::new(service_account::ServiceAccount)),
    ("NodeRestriction", |_| Box::new(node_restriction::NodeRestriction)),
    ("TaintNodesByCondition", |_| Box::new(taint_nodes_by_condition::TaintNodesByCondition)),
    ("PodSecurity", |init| Box::new(pod_security::PodSecurity(init.settings.pod_security.clone()))),
    ("Priority", |_| Box::new(priority::Priority)),
    ("DefaultTolerationSeconds", |init| {
        Box::new(default_toleration_seconds::DefaultTolerationSeconds(init.toleration_seconds))
    }),
    ("DefaultStorageClass", |_| Box::new(default_storage_class::DefaultStorageClass)),
    ("StorageObjectInUseProtection", |_| {
        Box::new(storage_object_in_use_protection::StorageObjectInUseProtection)
    }),
    ("PodGroupProtection", |_| Box::new(pod_group_protection::PodGroupProtection)),
    ("PersistentVolumeClaimResize", |_| {
        Box::new(persistent_volume_claim_resize::PersistentVolumeClaimResize)
    }),
    ("RuntimeClass", |_| Box::new(runtime_class::RuntimeClass)),
    ("CertificateApproval", |_| Box::new(certificate_approval::CertificateApproval)),
    ("CertificateSigning", |_| Box::new(certificate_approval::CertificateSigning)),
    ("ClusterTrustBundleAttest", |_| {
        Box::new(cluster_trust_bundle_attest::ClusterTrustBundleAttest)
    }),
    ("CertificateSubjectRestriction", |_| {
        Box::new(certificate_subject_restriction::CertificateSubjectRestriction)
    }),
    ("DefaultIngressClass", |_| Box::new(default_ingress_class::DefaultIngressClass)),
    ("PodTopologyLabels", |_| Box::new(pod_topology_labels::PodTopologyLabels)),
    ("PodResizeValidator", |_| Box::new(pod_resize::PodResizeValidator)),
    ("MutatingAdmissionPolicy", |init| {
        Box::new(policy::MutatingPolicy(init.policies.mutating.clone()))
    }),
    ("MutatingAdmissionWebhook", |init| {
        Box::new(webhook::MutatingWebhook {
            webhooks: init.webhooks.mutating.clone(),
            backends: init.backends.clone(),
        })
    }),
    ("ValidatingAdmissionPolicy", |init| {
        Box::new(policy::ValidatingPolicy(init.policies.validating.clone()))
    }),
    ("ValidatingAdmissionWebhook", |init| {
        Box::new(webhook::ValidatingWebhook {
            webhooks: init.webhooks.validating.clone(),
            backends: init.backends.clone(),
        })
    }),
];

/// Whether an admission plugin of this name is built in.
pub fn is_admission_plugin(name: &str) -> bool {
    PLUGINS.iter().any(|(known, _)| *known == name)
}

/// The enabled plugins of a server.
pub(crate) struct Chain {
    plugins: Vec<Box<dyn Plugin>>,
    pub webhooks: Webhooks,
    policies: Policies,
}

impl Chain {
    pub(crate) fn new(init: Initializer<'_>, disabled: &[String]) -> Self {
        let enabled = PLUGINS.iter().filter(|(name, _)| !disabled.iter().any(|one| one == name));
        let plugins = enabled.map(|(_, factory)| factory(&init)).collect();
        Self { plugins, webhooks: init.webhooks, policies: init.policies }
    }

    /// Follows webhook configurations and policies until shutdown.
    pub(crate) fn start(&self, storage: &storage::Shared, shutdown: &Shutdown) {
        self.webhooks.start(storage, shutdown);
        self.policies.start(storage, shutdown);
    }

    /// Whether any webhook or policy exists.
    pub(crate) fn has_extensions(&self) -> bool {
        self.any_extension(|_| true)
    }

    /// Whether a rule of a webhook or policy names a resource.
    pub(crate) fn has_extensions_for(&self, plural: &str, subresource: &Subresource) -> bool {
        self.any_extension(|matcher| matcher.names(plural, subresource.as_str()))
    }

    fn any_extension(&self, test: impl Fn(&matching::Matcher) -> bool) -> bool {
        [&self.webhooks.mutating, &self.webhooks.validating]
            .iter()
            .any(|all| all.load().iter().any(|webhook| test(&webhook.matcher)))
            || [&self.policies.mutating, &self.policies.validating]
                .iter()
                .any(|all| all.load().iter().any(|(policy, _)| test(&policy.matcher)))
    }

    /// Runs the mutating pass.
    pub(crate) async fn mutate(
        &self,
        review: &Review<'_>,
        mut object: Option<&mut Value>,
    ) -> Result<(), Status> {
        loop {
            for plugin in &self.plugins {
                if plugin.handles(review) {
                    plugin.mutate(review, object.as_deref_mut()).await?;
                }
            }
            if !review.next_round() {
                return Ok(());
            }
        }
    }

    /// Runs the validating pass.
    pub(crate) async fn validate(
        &self,
        review: &Review<'_>,
        object: Option<&Value>,
    ) -> Result<(), Status> {
        for plugin in &self.plugins {
            if plugin.handles(review) {
                plugin.validate(review, object).await?;
            }
        }
        Ok(())
    }
}
