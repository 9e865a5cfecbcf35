//! Format of stored objects: JSON that begins with kind, apiVersion and metadata. It has no resourceVersion, because
//! that is the key's revision in the store.
//!
//! This order keeps reads cheap: the response to a GET is the stored bytes with the resourceVersion inserted, and a
//! list concatenates such bytes. Objects are parsed only for selectors, other versions and other encodings.

use bytes::{BufMut, Bytes, BytesMut};
use memchr::memmem::Finder;
use serde::de::{DeserializeSeed, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, value::RawValue};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// Text before the first field of the metadata.
const METADATA: &[u8] = b"\"metadata\":{";
const MANAGED_FIELDS: &str = "managedFields";

/// Encodes an object for the store.
pub(crate) fn encode(object: &Value) -> Bytes {
    encode_managed(object, None)
}

/// Encodes an object whose managed fields may be [apart](crate::managers) from it.
pub(crate) fn encode_managed(object: &Value, mut entries: Option<&str>) -> Bytes {
    let mut out = Vec::with_capacity(4096);
    let empty = serde_json::Map::new();
    let object = object.as_object().unwrap_or(&empty);
    out.extend_from_slice(b"{\"kind\":");
    write(&mut out, object.get("kind").unwrap_or(&Value::Null));
    out.extend_from_slice(b",\"apiVersion\":");
    write(&mut out, object.get("apiVersion").unwrap_or(&Value::Null));
    out.extend_from_slice(b",\"metadata\":{");
    let mut first = true;
    for (key, value) in object.get("metadata").and_then(Value::as_object).unwrap_or(&empty) {
        if key.as_str() >= MANAGED_FIELDS {
            let was_apart = managed_fields(&mut out, &mut first, entries.take());
            if was_apart && key == MANAGED_FIELDS {
                continue;
            }
        }
        if key != "resourceVersion" {
            field(&mut out, &mut first, key, value);
        }
    }
    managed_fields(&mut out, &mut first, entries);
    out.push(b'}');
    let mut first = false;
    for (key, value) in object {
        if !matches!(key.as_str(), "kind" | "apiVersion" | "metadata") {
            field(&mut out, &mut first, key, value);
        }
    }
    out.push(b'}');
    out.into()
}

fn field(out: &mut Vec<u8>, first: &mut bool, key: &str, value: &Value) {
    begin_field(out, first, key);
    write(out, value);
}

/// Writes managed fields from their JSON; returns whether there were any.
fn managed_fields(out: &mut Vec<u8>, first: &mut bool, entries: Option<&str>) -> bool {
    let Some(entries) = entries else { return false };
    begin_field(out, first, MANAGED_FIELDS);
    out.extend_from_slice(entries.as_bytes());
    true
}

fn begin_field(out: &mut Vec<u8>, first: &mut bool, key: &str) {
    if !std::mem::take(first) {
        out.push(b',');
    }
    write(out, key);
    out.push(b':');
}

fn write(out: &mut Vec<u8>, value: &(impl Serialize + ?Sized)) {
    serde_json::to_writer(out, value).expect("a JSON value can always be written to memory");
}

/// Whether stored bytes have this kind and apiVersion.
pub(crate) fn is_in_version(stored: &[u8], kind: &str, api_version: &str) -> bool {
    let head: [&[u8]; 5] =
        [b"{\"kind\":\"", kind.as_bytes(), b"\",\"apiVersion\":\"", api_version.as_bytes(), b"\","];
    let mut rest = stored;
    head.iter().all(|part| match rest.strip_prefix(*part) {
        Some(after) => {
            rest = after;
            true
        }
        None => false,
    })
}

/// Offset of the first field of the metadata.
fn metadata_at(stored: &[u8]) -> usize {
    static FINDER: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new(METADATA));
    let found = FINDER.find(stored);
    found.map_or(stored.len(), |at| at + METADATA.len())
}

/// Returns the stored JSON with its resourceVersion.
pub(crate) fn with_revision(stored: &[u8], revision: i64) -> Bytes {
    let mut out = BytesMut::with_capacity(stored.len() + 48);
    append(&mut out, stored, revision);
    out.freeze()
}

/// Appends the stored JSON with its resourceVersion.
pub(crate) fn append(out: &mut BytesMut, stored: &[u8], revision: i64) {
    let at = metadata_at(stored);
    out.put_slice(&stored[..at]);
    put_revision(out, stored, at, revision);
    out.put_slice(&stored[at..]);
}

/// Appends the stored JSON as an item of a list, which has no kind and apiVersion.
pub(crate) fn append_item(out: &mut BytesMut, stored: &[u8], revision: i64) {
    let at = metadata_at(stored);
    out.put_u8(b'{');
    out.put_slice(METADATA);
    put_revision(out, stored, at, revision);
    out.put_slice(&stored[at..]);
}

fn put_revision(out: &mut BytesMut, stored: &[u8], at: usize, revision: i64) {
    out.put_slice(b"\"resourceVersion\":\"");
    out.put_slice(revision.to_string().as_bytes());
    out.put_slice(if stored.get(at) == Some(&b'}') { b"\"" } else { b"\"," });
}

/// Parses a stored object and sets its resourceVersion.
pub(crate) fn decode(stored: &[u8], revision: i64) -> Result<Value, serde_json::Error> {
    let mut object: Value = serde_json::from_slice(stored)?;
    set_revision(&mut object, revision);
    Ok(object)
}

/// Parses a stored object without its managed fields, which are about half of it, and returns their JSON.
pub(crate) fn decode_unmanaged(
    stored: &[u8],
    revision: i64,
) -> Result<(Value, Option<&str>), serde_json::Error> {
    let mut entries = None;
    let seed = Except { path: &["metadata", MANAGED_FIELDS], found: &mut entries };
    let text = str::from_utf8(stored).map_err(serde::de::Error::custom)?;
    let mut object = seed.deserialize(&mut serde_json::Deserializer::from_str(text))?;
    set_revision(&mut object, revision);
    Ok((object, entries.map(RawValue::get)))
}

/// Parser of an object that leaves the value at a path as text.
struct Except<'a, 'de> {
    path: &'static [&'static str],
    found: &'a mut Option<&'de RawValue>,
}

impl<'de> DeserializeSeed<'de> for Except<'_, 'de> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Except<'_, 'de> {
    type Value = Value;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut object = serde_json::Map::new();
        while let Some(key) = fields.next_key::<String>()? {
            let value = match self.path {
                [last] if *last == key => {
                    *self.found = fields.next_value()?;
                    continue;
                }
                [next, path @ ..] if *next == key => {
                    fields.next_value_seed(Except { path, found: self.found })?
                }
                _ => fields.next_value()?,
            };
            object.insert(key, value);
        }
        Ok(object.into())
    }
}

/// Sets `metadata.resourceVersion`.
pub(crate) fn set_revision(object: &mut Value, revision: i64) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.insert("resourceVersion".into(), Value::from(revision.to_string()));
    }
}

/// Names and labels of a stored object, parsed without the rest.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Head<'a> {
    #[serde(borrow, default)]
    pub metadata: HeadMeta<'a>,
}

/// Metadata of a [`Head`].
#[derive(Debug, Default, Deserialize)]
pub(crate) struct HeadMeta<'a> {
    #[serde(borrow, default)]
    pub name: Cow<'a, str>,
    #[serde(borrow, default)]
    pub namespace: Cow<'a, str>,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// Parses the head of a stored object.
pub(crate) fn head(stored: &[u8]) -> Result<Head<'_>, serde_json::Error> {
    if !stored.starts_with(b"{\"kind\":") {
        return serde_json::from_slice(stored);
    }
    // Ends with the metadata.
    let metadata = &stored[metadata_at(stored) - 1..];
    Ok(Head {
        metadata: HeadMeta::deserialize(&mut serde_json::Deserializer::from_slice(metadata))?,
    })
}

/// Returns the JSON of a stored object's metadata, which has no resourceVersion.
pub(crate) fn raw_metadata(stored: &[u8]) -> Option<&[u8]> {
    let from = stored.starts_with(b"{\"kind\":").then(|| metadata_at(stored) - 1)?;
    let mut rest = serde_json::Deserializer::from_slice(&stored[from..]);
    <&RawValue>::deserialize(&mut rest).ok().map(|metadata| metadata.get().as_bytes())
}

/// Appends the result of [`raw_metadata`] with its resourceVersion.
pub(crate) fn append_metadata(out: &mut BytesMut, metadata: &[u8], revision: i64) {
    out.put_u8(b'{');
    put_revision(out, metadata, 1, revision);
    out.put_slice(&metadata[1..]);
}

/// Parses the string at a path such as `spec.nodeName`, and skips the rest; empty if it is missing.
pub(crate) fn text_at(stored: &[u8], path: &str) -> Result<String, serde_json::Error> {
    let mut value = stored;
    for name in path.split('.') {
        let fields: Option<BTreeMap<Cow<'_, str>, &RawValue>> = serde_json::from_slice(value)?;
        let Some(field) = fields.and_then(|mut fields| fields.remove(name)) else {
            return Ok(String::new());
        };
        value = field.get().as_bytes();
    }
    serde_json::from_slice::<Option<String>>(value).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_the_managed_fields_of_the_metadata_are_left_out() {
        let lookalike = json!({"managedFields": "kept"});
        let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": lookalike,
            "metadata": {"labels": lookalike, "name": "a", "resourceVersion": "7"}});
        assert_eq!(decode_unmanaged(&encode(&object), 7).expect("JSON"), (object.clone(), None));
        let entries = Some(r#"[{"manager":"]"}]"#);
        let stored = encode_managed(&object, entries);
        assert_eq!(decode_unmanaged(&stored, 7).expect("JSON"), (object.clone(), entries));
        object["metadata"]["managedFields"] = json!([{"manager": "]"}]);
        assert_eq!([encode(&object), encode_managed(&object, entries)], [stored.clone(), stored]);
    }

    #[test]
    fn stored_floats_keep_their_last_digit() {
        let floats: Vec<f64> = (1..1000).map(|number| f64::from(number).sqrt() * 1e-9).collect();
        let stored = encode(&json!({"spec": floats}));
        assert_eq!(decode(&stored, 7).expect("JSON")["spec"], json!(floats));
    }

    #[test]
    fn resource_version_is_inserted_into_stored_bytes() {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "data": {"metadata\":{": "x"},
            "metadata": {"name": "a", "resourceVersion": "7", "labels": {"b": "c"}}});
        let stored = encode(&object);
        assert!(!String::from_utf8_lossy(&stored).contains("resourceVersion"));
        let back: Value = serde_json::from_slice(&with_revision(&stored, 7)).expect("JSON");
        assert_eq!(back, object);
        let mut item = BytesMut::new();
        append_item(&mut item, &stored, 7);
        let item: Value = serde_json::from_slice(&item).expect("JSON");
        assert_eq!(item["metadata"], object["metadata"]);
        assert!(item.get("kind").is_none());
        let head = head(&stored).expect("JSON");
        assert_eq!(head.metadata.name, "a");
        let texts = ["metadata.labels.b", "metadata.x", "x.y"].map(|path| text_at(&stored, path));
        assert_eq!(texts.map(|text| text.expect("JSON")), ["c", "", ""]);
    }
}
