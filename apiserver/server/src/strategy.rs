//! Write strategy of a kind: what the generic verbs can't derive from the kind's facts. All methods have defaults;
//! about two dozen kinds override some.

use api::facts::{Gvk, Resource};
use api::patch::ResetFields;
use api::status::{FieldError, Status};
use futures::future::BoxFuture;
use http::HeaderMap;
use ipnet::IpNet;
use serde_json::Value;
use std::borrow::Cow;

use crate::access::Authorizer;
use crate::identity::UserInfo;
use crate::request_info::Subresource;
use crate::sessions::Sessions;
use crate::storage::{Reader, Txn, keys};

/// Everything that a strategy may use besides its request.
pub(crate) struct Cluster<'a> {
    pub storage: Reader<'a>,
    pub authorizer: Authorizer<'a>,
    pub mapper: &'a dyn RestMapper,
    pub sessions: &'a Sessions,
    /// `--service-cluster-ip-range`, which decides the IP families of the cluster.
    pub service_cidrs: stdx::PerFamily<IpNet>,
    /// First and last port of the node port range.
    pub node_ports: (u16, u16),
}

/// Mapping from kinds to resources, as upstream's `meta.RESTMapper`.
pub(crate) trait RestMapper: Sync {
    /// Plural name of a kind, if it is served.
    fn plural(&self, gvk: Gvk<'_>) -> Option<&'static str>;
}

/// Context of a write.
pub(crate) struct Ctx<'a> {
    pub cluster: Cluster<'a>,
    pub resource: &'a Resource,
    /// Authenticated user.
    pub user: &'a UserInfo,
    /// Verb of the request, as authorizers see it.
    pub verb: &'a str,
    /// Subresource of the request.
    pub subresource: &'a Subresource,
    /// Request headers.
    pub headers: &'a HeaderMap,
    /// Nothing will be stored.
    pub dry_run: bool,
}

impl Ctx<'_> {
    pub(crate) fn gvk(&self) -> Gvk<'static> {
        self.resource.gvk()
    }

    /// Reads the latest state of a cluster-scoped object; null if it doesn't exist.
    pub(crate) async fn read(
        &self,
        group: &str,
        plural: &str,
        name: &str,
    ) -> Result<Value, Status> {
        let key = keys::object(&keys::folder(group, plural), "", name);
        let Some(item) = self.cluster.storage.get_latest(&key).await?.item else {
            return Ok(Value::Null);
        };
        crate::document::decode(&item.value, item.revision)
            .map_err(|error| Status::internal(&error.to_string()))
    }
}

/// Changes that increment `metadata.generation`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Generation {
    /// The kind has no generation.
    Never,
    /// The generation is always 1.
    Fixed,
    /// Changes outside metadata and status.
    Spec,
    /// As [`Spec`](Self::Spec), but new objects have no generation.
    SpecLater,
    /// Changes outside metadata.
    AllButMetadata,
    /// Changes outside metadata and status, and of annotations.
    SpecAndAnnotations,
    /// Changes outside metadata and status, and of labels.
    SpecAndLabels,
}

/// Handling of the propagation policy of a DELETE.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Propagation {
    /// Dependents are deleted unless the request says otherwise.
    Background,
    /// Dependents are orphaned unless the request says otherwise.
    Orphan,
    /// As [`Background`](Self::Background), but `orphanDependents: false` means `Foreground`.
    ForegroundUnlessOrphaned,
    /// The policy is ignored.
    Ignored,
    /// The policy is ignored by the DELETE that marks the object.
    AfterMarking,
}

/// Declarative part of a strategy.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub generation: Generation,
    /// PUT creates missing objects.
    pub create_on_update: bool,
    /// PUT without a resourceVersion overwrites the object.
    pub unconditional_update: bool,
    /// DELETE returns the object instead of a Status.
    pub returns_deleted: bool,
    pub propagation: Propagation,
    /// DELETE knows the option `ignoreStoreReadErrorWithClusterBreakingPotential`.
    pub has_unsafe_deletion: bool,
    /// One transaction may change several objects, which then have the same resourceVersion.
    pub shares_revisions: bool,
    /// New objects keep the status in the request.
    pub keeps_status: bool,
    /// Objects are deleted after `--event-ttl`.
    pub expires: bool,
    /// Fields that a write to `status` leaves unchanged, so that its manager never owns them.
    pub status_reset_fields: ResetFields,
    /// Metadata that a write to `status` leaves unchanged if the reset fields include metadata.
    pub status_kept_metadata: &'static [&'static str],
    /// Fields behind disabled feature gates, as JSON pointers in which `*` matches all items. They are accepted and
    /// tracked in managed fields, but never stored.
    pub disabled_fields: &'static [&'static str],
    /// Lists that validation tells from absent ones if they are empty, as JSON pointers in which `*` matches any step.
    pub checked_empty_lists: &'static [&'static str],
    /// JSON pointer of the PodSpec, from which fields behind disabled feature gates are removed too; empty if the kind has
    /// none.
    pub pod_spec: &'static str,
    /// Fields that field selectors can use, besides name and namespace.
    pub selectable_fields: &'static [&'static str],
    /// Field selectors can use `metadata.namespace`, which is empty if the kind is cluster-scoped.
    pub has_selectable_namespace: bool,
    /// Wording of the error for an unsupported field selector.
    pub field_selector_error: FieldSelectorError,
    /// Bookmarks contain `spec.replicas: 0`, because upstream's type doesn't omit the field.
    pub has_replicas: bool,
    /// Deprecation warning in every response.
    pub deprecation: Option<&'static str>,
    /// Changes of disabled fields increment `metadata.generation`, although they are not stored.
    pub counts_disabled_fields: bool,
    /// The subresource `status` can be a Table.
    pub has_status_tables: bool,
    /// Group that error messages name, if it is not the kind's own.
    pub group_in_errors: Option<&'static str>,
    /// A failed precondition of a DELETE names the resource instead of the kind, in the words of upstream's storage.
    /// This is their first word.
    pub storage_precondition_errors: Option<&'static str>,
    /// Converts an object from another version; `None` for kinds with one version.
    pub convert: Option<fn(Value, Gvk<'_>) -> Value>,
    /// Maps the name in a field selector to one of the kind's selectable fields.
    pub field_label: fn(&str) -> Cow<'_, str>,
    /// Value of a selectable field; `None` if it is the value at the field's path.
    pub field_value: fn(&Value, &str) -> Option<String>,
    /// Selectable field that gets an [index](crate::selector_index); its values must be names.
    pub indexed_field: Option<&'static str>,
}

/// Wordings of the error for an unsupported field selector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldSelectorError {
    /// `"x" is not a known field selector: only "metadata.name", "metadata.namespace"`
    Unknown,
    /// `field label not supported: x`
    NotSupported,
    /// `field label "x" not supported for Job`
    NotSupportedForKind,
    /// `field label not supported for resource.k8s.io/v1, Kind=ResourceSlice: x`
    NotSupportedForVersion,
}

impl Rules {
    /// Rules of most kinds.
    pub(crate) const DEFAULT: Self = Self {
        generation: Generation::Never,
        create_on_update: false,
        unconditional_update: true,
        returns_deleted: false,
        propagation: Propagation::Background,
        has_unsafe_deletion: true,
        shares_revisions: false,
        keeps_status: false,
        expires: false,
        indexed_field: None,
        status_reset_fields: ResetFields::Spec,
        status_kept_metadata: &[
            "deletionTimestamp",
            "selfLink",
            "labels",
            "annotations",
            "finalizers",
            "ownerReferences",
        ],
        disabled_fields: &[],
        checked_empty_lists: &[],
        pod_spec: "",
        selectable_fields: &[],
        has_selectable_namespace: true,
        field_selector_error: FieldSelectorError::Unknown,
        has_replicas: false,
        deprecation: None,
        counts_disabled_fields: false,
        has_status_tables: true,
        group_in_errors: None,
        storage_precondition_errors: None,
        convert: None,
        field_label: |label| Cow::Borrowed(label),
        field_value: |_, _| None,
    };

    /// All metadata that clients can write.
    pub(crate) const ALL_METADATA: &'static [&'static str] = &[
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "generateName",
        "uid",
        "selfLink",
        "labels",
        "annotations",
        "finalizers",
        "ownerReferences",
    ];

    /// Default rules, with a generation that counts spec changes.
    pub(crate) const SPEC: Self = Self { generation: Generation::Spec, ..Self::DEFAULT };
}

/// Write that is about to be committed.
pub(crate) struct Change<'a> {
    /// New object; `None` for a deletion.
    pub new: Option<&'a mut Value>,
    /// Stored object; `None` for a creation.
    pub old: Option<&'a Value>,
    /// Transaction to be committed. Strategies may add to it.
    pub txn: &'a mut Txn,
}

/// Behaviour of a kind in create, update and delete.
pub(crate) trait Strategy: Send + Sync {
    /// Declarative part.
    fn rules(&self) -> Rules {
        Rules::DEFAULT
    }

    /// Fields that a write through this subresource leaves unchanged, so that its manager never owns them.
    fn reset_fields(&self, subresource: &Subresource, has_status: bool) -> ResetFields {
        match subresource {
            Subresource::Status => self.rules().status_reset_fields,
            Subresource::Finalize => ResetFields::Status,
            Subresource::None if has_status => ResetFields::Status,
            _ => ResetFields::None,
        }
    }

    /// Normalizes a decoded or patched object after defaulting and before managed fields are updated.
    fn normalize(&self, _object: &mut Value) {}

    /// Warning for a deletion without a propagation policy.
    fn orphan_warning(&self) -> Option<&'static str> {
        None
    }

    /// Warnings about what [`prepare_create`](Self::prepare_create) replaces. Even a rejected request gets them.
    fn warnings_before_create(&self, _object: &Value) -> Vec<String> {
        Vec::new()
    }

    /// Sets server-controlled fields of a new object before validation.
    fn prepare_create(&self, _ctx: &Ctx<'_>, _object: &mut Value) {}

    /// Sets server-controlled fields of an updated object before validation. `ctx.subresource` is the one that is
    /// written.
    fn prepare_update(&self, _ctx: &Ctx<'_>, _object: &mut Value, _old: &Value) {}

    /// The version in which an object is validated, and the object in it; `None` if it is that of the request.
    fn validated_form(&self, _object: &Value) -> Option<(Gvk<'static>, Value)> {
        None
    }

    /// Sets fields of a valid object before it is stored.
    fn complete(&self, _object: &mut Value) {}

    /// Validation beyond that of the kind's type.
    fn validate(&self, _ctx: &Ctx<'_>, _object: &Value, _old: Option<&Value>) -> Vec<FieldError> {
        Vec::new()
    }

    /// Validation that depends on permissions or other objects. It comes first, and a status ends the request.
    fn validate_in_cluster<'a>(
        &'a self,
        _ctx: &'a Ctx<'a>,
        _object: &'a Value,
        _old: Option<&'a Value>,
    ) -> BoxFuture<'a, Result<Vec<FieldError>, Status>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Texts for `Warning` headers.
    fn warnings(&self, _ctx: &Ctx<'_>, _object: &Value, _old: Option<&Value>) -> Vec<String> {
        Vec::new()
    }

    /// Grace period in seconds; `None` deletes at once. `wanted` is that of the request.
    fn grace(&self, _object: &Value, _wanted: Option<i64>) -> Option<i64> {
        None
    }

    /// Rejects a deletion that is forbidden or not yet possible.
    fn check_delete(&self, _ctx: &Ctx<'_>, _object: &Value) -> Result<(), Status> {
        Ok(())
    }

    /// Whether an object without finalizers can be removed from the store now.
    fn can_be_removed(&self, _object: &Value) -> bool {
        true
    }

    /// Whether the first DELETE only sets the deletion timestamp, even without finalizers and without a grace period.
    fn is_marked_first(&self) -> bool {
        false
    }

    /// Changes further fields when the deletion timestamp is set.
    fn mark_deleted(&self, _object: &mut Value) {}

    /// Adds side effects to the transaction: allocated addresses and ports, fence keys.
    fn effects<'a>(
        &'a self,
        _ctx: &'a Ctx<'a>,
        _change: Change<'a>,
    ) -> BoxFuture<'a, Result<(), Status>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Strategy without code.
pub(crate) struct Plain(pub Rules);

impl Strategy for Plain {
    fn rules(&self) -> Rules {
        self.0
    }
}
