//! Encoding of watch events: JSON lines or length-prefixed protobuf, of objects, PartialObjectMetadata or Tables.

use api::codec;
use api::status::Status;
use bytes::{BufMut, Bytes, BytesMut};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

use crate::document;
use crate::kind;
use crate::negotiate::{Encoding, Form, Shape};
use crate::request_info::RequestInfo;
use crate::respond::{self, stored_protobuf};
use crate::shared_events::{Include, Key, Kind, SharedEvents};
use crate::storage::Event;

const INITIAL_END: &str = "k8s.io/initial-events-end";
/// Upper bound of the bytes that an event in JSON has besides the stored object.
pub(super) const EVENT_OVERHEAD_BYTES: usize = 96;

/// Encoder of one watch.
pub(super) struct Encoder {
    kind: Arc<kind::Kind>,
    form: Form,
    include: Include,
    is_policy_view: bool,
    shared: Arc<SharedEvents>,
    /// No event was encoded yet: only the first Table has column definitions.
    first: Mutex<bool>,
}

impl Encoder {
    pub(super) fn new(
        kind: Arc<kind::Kind>,
        form: Form,
        info: &RequestInfo,
        shared: Arc<SharedEvents>,
    ) -> Self {
        let include = match info.query.text("includeObject") {
            "None" => Include::None,
            "Object" => Include::Object,
            _ => Include::Metadata,
        };
        Self {
            kind,
            form,
            include,
            is_policy_view: info.is_policy_view,
            shared,
            first: Mutex::new(true),
        }
    }

    /// Encodes an event, or returns the bytes that another watcher has encoded.
    pub(super) fn shared(&self, kind: Kind, event: &Event, value: &Bytes) -> Bytes {
        if self.form.shape == Shape::Table && *self.first.lock() {
            return self.event(kind, value, event.revision);
        }
        let key = Key {
            revision: event.revision,
            object: event.key.clone(),
            kind,
            version: self.kind.resource.api_version(),
            encoding: self.form.encoding,
            shape: self.form.shape,
            is_beta: self.form.is_beta,
            include: self.include,
            is_policy_view: self.is_policy_view,
        };
        self.shared.get(key, || self.event(kind, value, event.revision))
    }

    fn is_plain(&self) -> bool {
        self.form == Form { pretty: self.form.pretty, ..Form::default() }
    }

    /// Appends an event to a frame.
    pub(super) fn append(&self, out: &mut BytesMut, kind: Kind, value: &[u8], revision: i64) {
        if !self.is_plain() || self.is_policy_view {
            return out.put_slice(&self.event(kind, value, revision));
        }
        append_plain(out, kind, value, revision);
    }

    fn event(&self, kind: Kind, value: &[u8], revision: i64) -> Bytes {
        let view = match self.is_policy_view.then(|| crate::policy_views::reduce(value)).transpose()
        {
            Ok(view) => view,
            Err(status) => return self.error(&status),
        };
        let value = view.as_deref().unwrap_or(value);
        if self.is_plain() {
            let mut out = BytesMut::with_capacity(value.len() + EVENT_OVERHEAD_BYTES);
            append_plain(&mut out, kind, value, revision);
            return out.freeze();
        }
        if self.form
            == (Form { pretty: self.form.pretty, shape: Shape::Partial, ..Form::default() })
        {
            let mut out = BytesMut::new();
            begin_event(&mut out, kind);
            if let Err(error) = respond::append_partial(&mut out, value, revision) {
                return self.error(&Status::internal(&error.to_string()));
            }
            out.put_slice(b"}\n");
            // The buffer has grown by doubling, and shared events are kept.
            return Bytes::copy_from_slice(&out);
        }
        if let Some(object) = stored_protobuf::object(self.form, &self.kind, value, revision) {
            return delimited(&codec::encode_watch_event(kind.name(), &object));
        }
        match document::decode(value, revision) {
            Ok(object) => self.value(kind.name(), object),
            Err(error) => self.error(&Status::internal(&error.to_string())),
        }
    }

    /// Encodes a bookmark; `initial_end` marks the end of the initial objects.
    pub(super) fn bookmark(&self, revision: i64, initial_end: bool) -> Bytes {
        let gvk = self.kind.gvk();
        let mut object = codec::zero(self.kind.ty());
        if self.kind.strategy.rules().has_replicas && object.pointer("/spec/replicas").is_none() {
            crate::fields::set(&mut object, "/spec/replicas", 0);
        }
        if let Some(map) = object.as_object_mut() {
            map.insert("apiVersion".into(), gvk.api_version().into());
            map.insert("kind".into(), gvk.kind.into());
            map.insert("metadata".into(), json!({"resourceVersion": revision.to_string()}));
            if initial_end {
                let annotations = json!({ INITIAL_END: "true" });
                map.insert(
                    "metadata".into(),
                    json!({"resourceVersion": revision.to_string(), "annotations": annotations}),
                );
            }
        }
        self.value("BOOKMARK", object)
    }

    pub(super) fn error(&self, status: &Status) -> Bytes {
        self.frame("ERROR", &status.to_value(), None)
    }

    fn value(&self, kind: &str, object: Value) -> Bytes {
        match self.form.shape {
            Shape::Full => self.frame(kind, &object, Some(())),
            Shape::Partial => self.frame(kind, &respond::partial(object), None),
            Shape::PartialList => Bytes::new(),
            Shape::Table => {
                let first = std::mem::take(&mut *self.first.lock());
                let revision = object.pointer("/metadata/resourceVersion").cloned();
                let mut table = respond::table(&self.kind, vec![object], self.include);
                if let Some(revision) = revision {
                    table["metadata"]["resourceVersion"] = revision;
                }
                if !first {
                    table["columnDefinitions"] = Value::Null;
                }
                self.frame(kind, &table, None)
            }
        }
    }

    fn frame(&self, kind: &str, object: &Value, own: Option<()>) -> Bytes {
        let mut beta = None;
        if self.form.is_beta {
            respond::as_beta(beta.insert(object.clone()));
        }
        let object = beta.as_ref().unwrap_or(object);
        if self.form.encoding == Encoding::Protobuf {
            let bytes: Bytes = match own {
                Some(()) => codec::encode_protobuf(self.kind.ty(), object).into(),
                None => respond::protobuf(object).unwrap_or_default(),
            };
            return delimited(&codec::encode_watch_event(kind, &bytes));
        }
        let event = json!({"type": kind, "object": object});
        let mut out = serde_json::to_vec(&event).expect("a document can always be written");
        out.push(b'\n');
        out.into()
    }
}

fn append_plain(out: &mut BytesMut, kind: Kind, value: &[u8], revision: i64) {
    begin_event(out, kind);
    document::append(out, value, revision);
    out.put_slice(b"}\n");
}

/// Appends the JSON of an event up to its object.
fn begin_event(out: &mut BytesMut, kind: Kind) {
    out.put_slice(b"{\"type\":\"");
    out.put_slice(kind.name().as_bytes());
    out.put_slice(b"\",\"object\":");
}

/// Prefixes a protobuf message with its length as four bytes, big-endian.
fn delimited(message: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(message.len() + 4);
    out.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    out.put_slice(message);
    out.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protobuf_event_comes_after_its_length() {
        let message = codec::encode_watch_event("ADDED", &[7; 300]);
        let framed = delimited(&message);
        let (length, rest) = framed.split_at(4);
        assert_eq!(length, u32::try_from(message.len()).unwrap().to_be_bytes());
        assert_eq!(rest, message);
    }
}
