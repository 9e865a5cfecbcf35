//! Protobuf of stored objects, encoded from their JSON text without a tree.

use api::codec::{self, ListMessage, TypeMeta};
use api::facts::Ty;
use api::status::Status;
use bytes::{Bytes, BytesMut};

use super::list_body::ListBody;
use crate::answer::List;
use crate::audit::{self, policy::Level};
use crate::call::Call;
use crate::document;
use crate::kind::Kind;
use crate::negotiate::{Encoding, Form, Shape};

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

/// Type of a kind's lists; `None` if they need trees.
pub(super) fn list_type(form: Form, kind: &Kind) -> Option<Ty<'_>> {
    kind.list_ty().filter(|_| applies(form, kind))
}

/// Encodes a list with its envelope.
pub(super) fn list(call: &Call, ty: Ty<'_>, list: &List) -> Result<ListBody, Status> {
    let cache = &call.server.protobuf_cache;
    let mut message = ListMessage::new(ty, &super::metadata(list));
    let head = message.take();
    let mut json = BytesMut::new();
    let mut items = Vec::with_capacity(list.items.len());
    debug_assert_eq!(list.keys.len(), list.items.len());
    for (key, (stored, revision)) in list.keys.iter().zip(&list.items) {
        if let Some(item) = cache.get(&(ty.id(), key.clone(), *revision)) {
            items.push(item);
            continue;
        }
        json.clear();
        document::append_item(&mut json, stored, *revision);
        message.push(&json).map_err(|error| Status::internal(&error.to_string()))?;
        let item = Bytes::from(message.take());
        // A copy: the key may share its memory with the object.
        cache.insert((ty.id(), Bytes::copy_from_slice(key), *revision), item.clone());
        items.push(item);
    }
    let length = head.len() + items.iter().map(Bytes::len).sum::<usize>();
    let (api_version, kind) = (call.kind.gvk().api_version(), super::list_kind(&call.kind));
    let (before, after) = codec::envelope_around(&TypeMeta { api_version, kind }, length);
    let write = |out: &mut BytesMut, _, item: Bytes| {
        out.extend_from_slice(&item);
        Ok(())
    };
    Ok(ListBody::new(&[before, head].concat(), items, write, after))
}

fn envelope(kind: &str, api_version: impl Into<String>, message: &[u8]) -> Bytes {
    let meta = TypeMeta { api_version: api_version.into(), kind: kind.into() };
    codec::encode_unknown(&meta, message).into()
}
