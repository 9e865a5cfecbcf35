//! A request for a resource as the verbs get it, and their result.

use api::status::Status;
use bytes::Bytes;
use http::{HeaderMap, header};
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use stdx::serve::Body;

use super::footprint::Footprint;
use crate::{
    conversion, document,
    identity::UserInfo,
    kind::Kind,
    negotiate::{Form, Shape},
    request_info::RequestInfo,
    server::Server,
    storage::Item,
    strategy::Ctx,
};

/// Authorized request for a resource.
pub(crate) struct Call {
    pub server: Arc<Server>,
    pub info: RequestInfo,
    pub kind: Arc<Kind>,
    /// Authenticated user.
    pub user: UserInfo,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Negotiated representation of the response.
    pub form: Form,
    /// Warnings for the client.
    pub warnings: Mutex<Vec<String>>,
    /// JSON pointers of the fields that the client sent as empty lists.
    pub empty_lists: Mutex<Vec<String>>,
    /// Result of [`has_extensions`](crate::admission::has_extensions), once a verb has asked.
    pub has_extensions: OnceLock<bool>,
    /// Shared with derived requests.
    pub footprint: Arc<Footprint>,
}

/// Result of a verb.
pub(crate) enum Payload {
    /// Stored object.
    Stored {
        value: Bytes,
        revision: i64,
    },
    Object(Value),
    List(List),
    Status(Box<Status>),
    /// Streamed body.
    Stream(Body),
}

/// List of stored objects.
#[derive(Default)]
pub(crate) struct List {
    /// Stored bytes with revisions.
    pub items: Vec<(Bytes, i64)>,
    /// Storage keys, one for each item.
    pub keys: Vec<Bytes>,
    /// `metadata.resourceVersion`
    pub revision: i64,
    /// `metadata.continue`
    pub continue_token: String,
    /// `metadata.remainingItemCount`
    pub remaining: Option<usize>,
}

/// Result of a verb with its HTTP status.
pub(crate) struct Answer {
    pub code: u16,
    pub payload: Payload,
}

impl Answer {
    pub(crate) fn object(value: Value) -> Self {
        Self { code: 200, payload: Payload::Object(value) }
    }

    pub(crate) fn stored(value: Bytes, revision: i64) -> Self {
        Self { code: 200, payload: Payload::Stored { value, revision } }
    }

    pub(crate) fn code(mut self, code: u16) -> Self {
        self.code = code;
        self
    }
}

impl Call {
    pub(crate) fn new(
        server: Arc<Server>,
        info: RequestInfo,
        kind: Arc<Kind>,
        user: UserInfo,
        headers: HeaderMap,
        body: Bytes,
        form: Form,
    ) -> Self {
        let (warnings, empty_lists, has_extensions, footprint) = Default::default();
        Self {
            server,
            info,
            kind,
            user,
            headers,
            body,
            form,
            warnings,
            empty_lists,
            has_extensions,
            footprint,
        }
    }

    /// Context for strategies.
    pub(crate) fn ctx(&self, dry_run: bool) -> Ctx<'_> {
        Ctx {
            server: &self.server,
            kind: &self.kind,
            user: &self.user,
            subresource: &self.info.subresource,
            headers: &self.headers,
            dry_run,
        }
    }

    /// Derives a request of the same user for another kind or object.
    pub(crate) fn derived(&self, kind: Arc<Kind>, info: RequestInfo) -> Self {
        let (server, user, headers) =
            (self.server.clone(), self.user.clone(), self.headers.clone());
        let call = Self::new(server, info, kind, user, headers, self.body.clone(), self.form);
        Self { footprint: self.footprint.clone(), ..call }
    }

    /// Adds a `Warning` header to the response.
    pub(crate) fn warn(&self, text: impl Into<String>) {
        let text = text.into();
        let mut warnings = self.warnings.lock();
        if !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// Keeps the warnings and the empty lists of a decoded object, and returns the object.
    pub(crate) fn keep_findings(&self, decoded: api::codec::Decoded) -> Value {
        decoded.warnings.into_iter().for_each(|warning| self.warn(warning));
        *self.empty_lists.lock() = decoded.empty_lists;
        decoded.value
    }

    /// Converts stored objects to the version of this request. Those of a built-in kind's Table are converted with
    /// their rows, because cells show what other versions lose.
    pub(crate) async fn convert_read(&self, items: &mut [(Bytes, i64)]) -> Result<(), Status> {
        if self.form.shape == Shape::Table && self.kind.is_built_in() {
            return Ok(());
        }
        conversion::to_version(&self.kind, items).await
    }

    pub(crate) fn user_agent(&self) -> &str {
        self.headers.get(header::USER_AGENT).and_then(|value| value.to_str().ok()).unwrap_or("")
    }

    /// Reads an object that the request depends on: from this replica, unless it is missing there or this is a `retry`.
    pub(crate) async fn read(&self, key: &Bytes, retry: bool) -> Result<Option<Item>, Status> {
        Ok(self.footprint.read(&self.server.storage, key, retry).await?)
    }

    /// Decodes a stored object, converted to the version of this request.
    pub(crate) async fn decode(&self, item: &Item) -> Result<Value, Status> {
        let object = document::decode(&item.value, item.revision);
        let object = object.map_err(|error| Status::internal(&error.to_string()))?;
        match &self.kind.converter {
            Some(converter) if !converter.is_current(&self.kind, &item.value, item.revision) => {
                conversion::object_to(&self.kind, object).await
            }
            _ => Ok(object),
        }
    }

    /// Decodes a stored object of a kind without other versions, with its managed fields [apart](crate::managers).
    pub(crate) fn decode_unmanaged<'i>(
        &self,
        item: &'i Item,
    ) -> Result<(Value, Option<&'i str>), Status> {
        debug_assert!(self.kind.converter.is_none(), "conversion needs the managed fields");
        let decoded = document::decode_unmanaged(&item.value, item.revision);
        decoded.map_err(|error| Status::internal(&error.to_string()))
    }

    /// Decodes an object if there is one.
    pub(crate) async fn decode_found(&self, item: Option<&Item>) -> Result<Option<Value>, Status> {
        match item {
            Some(item) => self.decode(item).await.map(Some),
            None => Ok(None),
        }
    }

    /// 404 for the object of this request.
    pub(crate) fn not_found(&self) -> Status {
        let resource = &self.kind.resource;
        Status::not_found(resource.group, resource.plural, &self.info.name)
    }

    /// Storage key of an object of this kind.
    pub(crate) fn key(&self, namespace: &str, name: &str) -> Bytes {
        let namespace = if self.kind.resource.namespaced { namespace } else { "" };
        crate::storage::keys::object(&self.kind.folder, namespace, name)
    }

    /// Namespace of the request's objects; empty for cluster scope.
    pub(crate) fn namespace(&self) -> &str {
        if self.kind.resource.namespaced { &self.info.namespace } else { "" }
    }
}
