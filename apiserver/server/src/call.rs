//! A request for a resource as the verbs get it.

use api::status::Status;
use bytes::Bytes;
use http::{HeaderMap, header};
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::{Arc, OnceLock};

use crate::{
    admission::WarningRecorder,
    conversion, document,
    identity::UserInfo,
    kind::Kind,
    negotiate::{Form, Shape},
    request_info::RequestInfo,
    state::ServerState,
    storage::{Item, Reader, footprint::Footprint},
    strategy::Ctx,
};

/// Authorized request for a resource.
pub(crate) struct Call {
    pub server: Arc<ServerState>,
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
    /// Result of [`has_extensions`](crate::rest::admission::has_extensions), once a verb has asked.
    pub has_extensions: OnceLock<bool>,
    /// Shared with derived requests.
    pub footprint: Arc<Footprint>,
}

impl Call {
    pub(crate) fn new(
        server: Arc<ServerState>,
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
            cluster: self.server.cluster(),
            resource: &self.kind.resource,
            user: &self.user,
            verb: self.info.verb_name(),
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
        Ok(self.footprint.read(Reader::new(&self.server.storage), key, retry).await?)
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

impl WarningRecorder for Call {
    fn add_warning(&self, text: String) {
        self.warn(text);
    }
}
