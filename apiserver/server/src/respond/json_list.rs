//! Lists in JSON, encoded one item at a time: whole objects, PartialObjectMetadata and Tables.

use api::status::Status;
use bytes::{BufMut, Bytes, BytesMut};
use serde_json::{Value, json};
use std::io;

use super::list_body::ListBody;
use super::{append_partial, complete_metadata, include, list_kind, metadata, row};
use crate::answer::List;
use crate::call::Call;
use crate::document;
use crate::kind::Kind;
use crate::negotiate::{Form, Shape};
use crate::shared_events::Include;

/// Whether [`body`] can encode a list; otherwise it needs all objects parsed at once.
pub(super) fn applies(call: &Call, list: &List) -> bool {
    let is_compact = Form { shape: Shape::Full, ..call.form } == Form::default();
    is_compact
        && match call.form.shape {
            Shape::Full => true,
            Shape::PartialList => !list.items.is_empty(),
            Shape::Table => !list.items.is_empty() && !api::table::is_sorted(&call.kind.resource),
            Shape::Partial => false,
        }
}

pub(super) fn body(call: &Call, list: List) -> Result<ListBody, Status> {
    let (kind, metadata) = (call.kind.clone(), metadata(&list));
    let write = |out: &mut BytesMut, value: &Value| Ok(serde_json::to_writer(out.writer(), value)?);
    Ok(match call.form.shape {
        Shape::Table => {
            let include = include(call)?;
            let mut head = api::table::with_rows(&kind.resource.columns, Vec::new());
            head["metadata"] = metadata;
            items(head, "rows", list, "\n", move |out, stored, revision| {
                if matches!(include, Include::Metadata) && is_stored_as_served(&kind, stored) {
                    return append_row(out, &kind, stored, revision);
                }
                let object = document::decode(stored, revision)?;
                write(out, &row(&kind, object, include))
            })
        }
        Shape::PartialList => {
            let head = json!({"kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
                "metadata": metadata});
            items(head, "items", list, "\n", move |out, stored, revision| {
                Ok(append_partial(out, stored, revision)?)
            })
        }
        Shape::Full | Shape::Partial => {
            let head = json!({"kind": list_kind(&kind), "apiVersion": kind.resource.api_version(),
                "metadata": complete_metadata(&kind, metadata)});
            let append = if kind.is_built_in() { document::append_item } else { document::append };
            items(head, "items", list, "", move |out, stored, revision| {
                append(out, stored, revision);
                Ok(())
            })
        }
    })
}

/// Whether an object of a built-in kind needs no conversion. Columns of custom resources may show any field.
fn is_stored_as_served(kind: &Kind, stored: &[u8]) -> bool {
    let gvk = kind.gvk();
    kind.is_built_in() && document::is_in_version(stored, gvk.kind, &gvk.api_version())
}

/// Appends the row of such an object, with its metadata copied as text.
fn append_row(out: &mut BytesMut, kind: &Kind, stored: &[u8], revision: i64) -> io::Result<()> {
    let (object, _) = document::decode_unmanaged(stored, revision)?;
    serde_json::to_writer(
        out.writer(),
        &api::table::row_of(&kind.resource, &object, jiff::Timestamp::now()),
    )?;
    // Reopens the row.
    out.truncate(out.len() - 1);
    out.put_slice(br#","object":"#);
    append_partial(out, stored, revision)?;
    out.put_u8(b'}');
    Ok(())
}

/// The object `head` with the items as its last field, and the text `end` after it.
fn items(
    mut head: Value,
    field: &str,
    list: List,
    end: &str,
    write: impl Fn(&mut BytesMut, &[u8], i64) -> io::Result<()> + Send + 'static,
) -> ListBody {
    crate::fields::remove(&mut head, field);
    let head = head.to_string();
    let head = format!("{},\"{field}\":[", &head[..head.len() - 1]);
    let write = move |out: &mut BytesMut, at, (stored, revision): (Bytes, i64)| {
        if at > 0 {
            out.put_u8(b',');
        }
        write(out, &stored, revision)
    };
    ListBody::new(head.as_bytes(), list.items, write, format!("]}}{end}").into())
}
