//! Admission: plugins that complete and validate writes beyond the schema.
//!
//! Each plugin is one file and one row of [`PLUGINS`]. A request passes the table twice: `mutate` before the kind's
//! strategy and validation, `validate` after them. A plugin implements either or both. The order is upstream's, and
//! it matters: later plugins see the changes of earlier ones.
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
mod node_restriction;
mod persistent_volume_claim_resize;
mod pod_resize;
mod pod_security;
mod pod_topology_labels;
pub(crate) mod policy;
mod priority;
mod resource_quota;
mod resources;
mod runtime_class;
mod service_account;
mod storage_object_in_use_protection;
mod taint_nodes_by_condition;
pub(crate) mod webhook;

use api::facts::{Gvk, Ty};
use api::status::Status;
use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::HashMap;

use crate::fields;
use crate::kind::Kind;
use crate::request_info::Subresource;
use crate::rest::Call;

pub(crate) use self::lookup::LookupCache;
pub(crate) use self::resource_quota::charge;

/// Operation that admission reviews.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    Create,
    Update,
    Delete,
    /// Stream to a Pod, Service or Node.
    Connect,
}

impl Operation {
    /// Name in webhook configurations and policies.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// Write under review.
pub(crate) struct Review<'a> {
    pub call: &'a Call,
    pub operation: Operation,
    /// Stored object; `None` for a creation.
    pub old: Option<&'a Value>,
    /// Nothing will be stored.
    pub dry_run: bool,
    invocations: Mutex<Invocations>,
}

/// Calls of webhooks and policies during the mutating passes.
#[derive(Default)]
struct Invocations {
    /// The second pass runs.
    again: bool,
    /// A webhook or policy has changed the object.
    changed: bool,
    /// The object as each webhook or policy left it.
    left: HashMap<String, Value>,
}

/// Admission plugin.
#[async_trait]
pub(crate) trait Plugin: Send + Sync {
    /// Whether the plugin reviews a write.
    fn handles(&self, review: &Review<'_>) -> bool;

    /// Changes or rejects the new object; `None` for a deletion.
    async fn mutate(
        &self,
        _review: &Review<'_>,
        _object: Option<&mut Value>,
    ) -> Result<(), Status> {
        Ok(())
    }

    /// Rejects an invalid write.
    async fn validate(&self, _review: &Review<'_>, _object: Option<&Value>) -> Result<(), Status> {
        Ok(())
    }
}

/// All plugins by their names in `--disable-admission-plugins`, in the order of their calls.
pub(crate) const PLUGINS: &[(&str, &dyn Plugin)] = &[
    ("NamespaceLifecycle", &namespace_lifecycle::NamespaceLifecycle),
    ("LimitRanger", &limit_ranger::LimitRanger),
    ("ServiceAccount", &service_account::ServiceAccount),
    ("NodeRestriction", &node_restriction::NodeRestriction),
    ("TaintNodesByCondition", &taint_nodes_by_condition::TaintNodesByCondition),
    ("PodSecurity", &pod_security::PodSecurity),
    ("Priority", &priority::Priority),
    ("DefaultTolerationSeconds", &default_toleration_seconds::DefaultTolerationSeconds),
    ("DefaultStorageClass", &default_storage_class::DefaultStorageClass),
    (
        "StorageObjectInUseProtection",
        &storage_object_in_use_protection::StorageObjectInUseProtection,
    ),
    ("PersistentVolumeClaimResize", &persistent_volume_claim_resize::PersistentVolumeClaimResize),
    ("RuntimeClass", &runtime_class::RuntimeClass),
    ("CertificateApproval", &certificate_approval::CertificateApproval),
    ("CertificateSigning", &certificate_approval::CertificateSigning),
    ("ClusterTrustBundleAttest", &cluster_trust_bundle_attest::ClusterTrustBundleAttest),
    (
        "CertificateSubjectRestriction",
        &certificate_subject_restriction::CertificateSubjectRestriction,
    ),
    ("DefaultIngressClass", &default_ingress_class::DefaultIngressClass),
    ("PodTopologyLabels", &pod_topology_labels::PodTopologyLabels),
    ("PodResizeValidator", &pod_resize::PodResizeValidator),
    ("MutatingAdmissionPolicy", &policy::MutatingPolicy),
    ("MutatingAdmissionWebhook", &webhook::MutatingWebhook),
    ("ValidatingAdmissionPolicy", &policy::ValidatingPolicy),
    ("ValidatingAdmissionWebhook", &webhook::ValidatingWebhook),
];

/// Whether an admission plugin of this name is built in.
pub fn is_admission_plugin(name: &str) -> bool {
    PLUGINS.iter().any(|(known, _)| *known == name)
}

/// Whether a webhook or policy may review a write. If none does, neither will one that is added during the request.
pub(crate) fn has_extensions(call: &Call) -> bool {
    let (webhooks, policies) = (&call.server.webhooks, &call.server.policies);
    let names = |matcher: &matching::Matcher| {
        matcher.names(call.kind.resource.plural, call.info.subresource.as_str())
    };
    *call.has_extensions.get_or_init(|| {
        [&webhooks.mutating, &webhooks.validating]
            .iter()
            .any(|all| all.load().iter().any(|webhook| names(&webhook.matcher)))
            || [&policies.mutating, &policies.validating]
                .iter()
                .any(|all| all.load().iter().any(|(policy, _)| names(&policy.matcher)))
    })
}

/// Enabled plugins that review a write.
fn plugins<'r>(review: &'r Review<'_>) -> impl Iterator<Item = &'static dyn Plugin> + 'r {
    let disabled = &review.call.server.config.disabled_admission_plugins;
    PLUGINS
        .iter()
        .filter(move |(name, plugin)| {
            !disabled.iter().any(|one| one == name) && plugin.handles(review)
        })
        .map(|(_, plugin)| *plugin)
}

impl<'a> Review<'a> {
    pub(crate) fn new(
        call: &'a Call,
        operation: Operation,
        old: Option<&'a Value>,
        dry_run: bool,
    ) -> Self {
        Self { call, operation, old, dry_run, invocations: Mutex::default() }
    }

    /// Whether a mutating webhook or policy is to be invoked: always in the first pass; in the second one if it asks for
    /// reinvocation and the object has changed since.
    fn is_wanted_again(&self, name: &str, reinvoked: bool, object: Option<&Value>) -> bool {
        let invocations = self.invocations.lock();
        !invocations.again || (reinvoked && invocations.left.get(name) != object)
    }

    /// Number of the mutating pass, from 0.
    fn round(&self) -> usize {
        usize::from(self.invocations.lock().again)
    }

    /// Records how a mutating webhook or policy left the object.
    fn was_invoked(&self, name: &str, changed: bool, object: Option<&Value>) {
        let mut invocations = self.invocations.lock();
        invocations.changed |= changed;
        invocations.left.extend(object.map(|object| (name.to_owned(), object.clone())));
    }

    /// Type of the object under review: that of the subresource where it has its own, such as a Binding.
    pub(crate) fn ty<'k>(&self, kind: &'k Kind) -> Ty<'k> {
        let own = kind.subresource(self.subresource().as_str()).and_then(|part| part.ty);
        own.map_or_else(|| kind.ty(), |id| api::facts::registry().ty(id))
    }

    /// Kind of the object under review.
    pub(crate) fn gvk(&self, kind: &Kind) -> Gvk<'static> {
        let own = kind.subresource(self.subresource().as_str()).map(|part| part.kind);
        own.filter(|own| !own.kind.is_empty()).unwrap_or_else(|| kind.gvk())
    }
}

impl Review<'_> {
    /// Whether the write is to this resource and not to a subresource.
    pub(crate) fn is(&self, group: &str, plural: &str) -> bool {
        self.is_resource(group, plural) && self.subresource().is_none()
    }

    /// Whether the write is to this resource or one of its subresources.
    pub(crate) fn is_resource(&self, group: &str, plural: &str) -> bool {
        self.call.kind.is(group, plural)
    }

    pub(crate) fn subresource(&self) -> &Subresource {
        &self.call.info.subresource
    }

    /// Whether the write creates an object of this resource.
    pub(crate) fn creates(&self, group: &str, plural: &str) -> bool {
        self.operation == Operation::Create && self.is(group, plural)
    }

    /// Name in the request, or that of the new object.
    pub(crate) fn name<'b>(&'b self, object: Option<&'b Value>) -> &'b str {
        let own = object.map(|object| fields::text(object, "/metadata/name")).unwrap_or_default();
        if own.is_empty() { &self.call.info.name } else { own }
    }

    /// 403 with upstream's message and this reason.
    pub(crate) fn forbidden(&self, object: Option<&Value>, why: &str) -> Status {
        let resource = &self.call.kind.resource;
        Status::forbidden(resource.group, resource.plural, self.name(object), why)
    }
}

/// Runs the mutating pass of all plugins.
pub(crate) async fn mutate(
    call: &Call,
    operation: Operation,
    mut object: Option<&mut Value>,
    old: Option<&Value>,
    dry_run: bool,
) -> Result<(), Status> {
    let review = Review::new(call, operation, old, dry_run);
    loop {
        for plugin in plugins(&review) {
            plugin.mutate(&review, object.as_deref_mut()).await?;
        }
        let mut invocations = review.invocations.lock();
        if invocations.again || !invocations.changed {
            return Ok(());
        }
        invocations.again = true;
    }
}

/// Runs the validating pass of all plugins.
pub(crate) async fn validate(
    call: &Call,
    operation: Operation,
    object: Option<&Value>,
    old: Option<&Value>,
    dry_run: bool,
) -> Result<(), Status> {
    let review = Review::new(call, operation, old, dry_run);
    for plugin in plugins(&review) {
        plugin.validate(&review, object).await?;
    }
    Ok(())
}
