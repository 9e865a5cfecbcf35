//! The interface of admission plugins, and all that they see of a request and of the cluster.

use api::facts::{Gvk, Ty};
use api::status::Status;
use async_trait::async_trait;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;

use super::lookup::Lister;
use crate::access::Authorizer;
use crate::fields;
use crate::identity::UserInfo;
use crate::kind::Kind;
use crate::request_info::{RequestInfo, Subresource};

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

/// Receiver of warnings for the client, as upstream's `warning.Recorder`.
pub(crate) trait WarningRecorder: Sync {
    fn add_warning(&self, text: String);
}

/// Write under review, as upstream's `admission.Attributes`, with read-only access to objects and permissions.
pub(crate) struct Review<'a> {
    pub kind: &'a Arc<Kind>,
    pub info: &'a RequestInfo,
    pub user: &'a UserInfo,
    pub operation: Operation,
    /// Stored object; `None` for a creation.
    pub old: Option<&'a Value>,
    /// Nothing will be stored.
    pub dry_run: bool,
    /// DeleteOptions of a deletion.
    pub delete_options: Option<&'a Value>,
    /// No webhook and no policy may see the write.
    pub skips_extensions: bool,
    pub lister: Lister<'a>,
    pub authorizer: Authorizer<'a>,
    pub warnings: &'a dyn WarningRecorder,
    pub invocations: Mutex<Invocations>,
}

/// Calls of webhooks and policies during the mutating passes.
#[derive(Default)]
pub(crate) struct Invocations {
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

impl Review<'_> {
    /// Ends a mutating pass; returns whether a second one is needed.
    pub(super) fn next_round(&self) -> bool {
        let mut invocations = self.invocations.lock();
        invocations.changed && !std::mem::replace(&mut invocations.again, true)
    }

    /// Whether a mutating webhook or policy is to be invoked: always in the first pass; in the second one if it asks for
    /// reinvocation and the object has changed since.
    pub(super) fn is_wanted_again(
        &self,
        name: &str,
        reinvoked: bool,
        object: Option<&Value>,
    ) -> bool {
        let invocations = self.invocations.lock();
        !invocations.again || (reinvoked && invocations.left.get(name) != object)
    }

    /// Number of the mutating pass, from 0.
    pub(super) fn round(&self) -> usize {
        usize::from(self.invocations.lock().again)
    }

    /// Records how a mutating webhook or policy left the object.
    pub(super) fn was_invoked(&self, name: &str, changed: bool, object: Option<&Value>) {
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

    /// Namespace of the object; empty for cluster scope.
    pub(crate) fn namespace(&self) -> &str {
        if self.kind.resource.namespaced { &self.info.namespace } else { "" }
    }

    /// Adds a `Warning` header to the response.
    pub(crate) fn warn(&self, text: impl Into<String>) {
        self.warnings.add_warning(text.into());
    }

    /// Whether the write is to this resource and not to a subresource.
    pub(crate) fn is(&self, group: &str, plural: &str) -> bool {
        self.is_resource(group, plural) && self.subresource().is_none()
    }

    /// Whether the write is to this resource or one of its subresources.
    pub(crate) fn is_resource(&self, group: &str, plural: &str) -> bool {
        self.kind.is(group, plural)
    }

    pub(crate) fn subresource(&self) -> &Subresource {
        &self.info.subresource
    }

    /// Whether the write creates an object of this resource.
    pub(crate) fn creates(&self, group: &str, plural: &str) -> bool {
        self.operation == Operation::Create && self.is(group, plural)
    }

    /// Name in the request, or that of the new object.
    pub(crate) fn name<'b>(&'b self, object: Option<&'b Value>) -> &'b str {
        let own = object.map(|object| fields::text(object, "/metadata/name")).unwrap_or_default();
        if own.is_empty() { &self.info.name } else { own }
    }

    /// 403 with upstream's message and this reason.
    pub(crate) fn forbidden(&self, object: Option<&Value>, why: &str) -> Status {
        let resource = &self.kind.resource;
        Status::forbidden(resource.group, resource.plural, self.name(object), why)
    }
}
