//! Protobuf of stored objects, encoded from their JSON text without a tree.

use api::codec::{self, ListMessage, TypeMeta};
use api::status::Status;
use bytes::{Bytes, BytesMut};
use serde_json::Value;

use crate::audit::{self, policy::Level};
use crate::document;
use crate::kind::Kind;
use crate::negotiate::{Encoding, Form, Shape};
use crate::rest::call::List;

/// Whether whole objects are to be encoded as protobuf, and no audit log needs them as JSON.
fn applies(form: Form, kind: &Kind) -> bool {
    let whole = form.encoding == Encoding::Protobuf && form.shape == Shape::Full;
    whole && kind.is_built_in() && !audit::is_at(Level::RequestResponse)
}

/// Encodes a stored object with its envelope; `None` if it needs a tree.
pub(crate) fn object(form: Form, kind: &Kind, stored: &[u8], revision: i64) -> Option<Bytes> {
    let gvk = kind.gvk();
    let api_version = gvk.api_version();
    if !applies(form, kind) || !document::is_in_version(stored, gvk.kind, &api_version) {
        return None;
    }
    let json = document::with_revision(stored, revision);
    let message = codec::message_from_json(kind.ty(), &json).ok()?;
    Some(envelope(gvk.kind, api_version, &message))
}

/// Encodes a list with its envelope; `None` if it needs trees.
pub(super) fn list(
    form: Form,
    kind: &Kind,
    list: &List,
    metadata: &Value,
) -> Option<Result<Bytes, Status>> {
    let ty = kind.list_ty().filter(|_| applies(form, kind))?;
    let mut message = ListMessage::new(ty, metadata);
    let mut json = BytesMut::new();
    for (stored, revision) in &list.items {
        json.clear();
        document::append_item(&mut json, stored, *revision);
        if let Err(error) = message.push(&json) {
            return Some(Err(Status::internal(&error.to_string())));
        }
    }
    let gvk = kind.gvk();
    Some(Ok(envelope(&super::list_kind(kind), gvk.api_version(), &message.finish())))
}

fn envelope(kind: &str, api_version: impl Into<String>, message: &[u8]) -> Bytes {
    let meta = TypeMeta { api_version: api_version.into(), kind: kind.into() };
    codec::encode_unknown(&meta, message).into()
}
