//! Encodings of objects: JSON, YAML and Kubernetes' protobuf.
//!
//! Decoded objects are in canonical form, the form that Go's types have when they are encoded again: without unknown
//! fields, nulls and empty optional fields, with required fields, with canonical quantities and times. The stored bytes
//! are therefore independent of the request's encoding.

mod canonical;
mod content_type;
mod depth;
mod discovery;
mod doc;
mod error;
mod in_place;
mod json;
mod openapi_v2;
mod peek;
mod problems;
mod protobuf;
mod time;
mod type_meta;
mod typed;
mod wire;
mod yaml;

#[cfg(test)]
mod limits;
#[cfg(test)]
pub(crate) mod tests;

use serde_json::Value;

pub use self::{
    canonical::canonicalize,
    content_type::ContentType,
    discovery::{encode_discovery, legacy_discovery_text},
    error::{Error, unknown_conversion, wrong_kind},
    in_place::complete_in_place,
    openapi_v2::encode_openapi_v2,
    protobuf::{
        ListMessage, decode_envelope, decode_message, encode_message, encode_protobuf,
        encode_unknown, encode_watch_event, envelope_around, message_from_json,
    },
    time::{canonical_micro_time, canonical_time},
    type_meta::TypeMeta,
    typed::{Decoded, Strictness, decode as decode_value},
};
pub(crate) use self::{
    depth::{MAX_DEPTH, is_within},
    in_place::is_regular,
    problems::MAX_PROBLEMS,
    typed::go_type,
};
pub use crate::facts::zero;

use crate::facts::{Gvk, Ty};

/// Parses a body without a type. Also returns errors about duplicate keys.
pub fn parse(bytes: &[u8], content: ContentType) -> Result<(Value, Vec<String>), Error> {
    match content {
        ContentType::Json => json::parse(bytes),
        ContentType::Yaml => yaml::parse(bytes),
        ContentType::Protobuf => Err(Error::Untyped),
    }
}

/// Reads the apiVersion and kind of a body.
pub fn peek(bytes: &[u8], content: ContentType) -> Result<TypeMeta, Error> {
    match content {
        ContentType::Json => peek::peek(&json::scan(bytes)?),
        ContentType::Yaml => peek::peek(&yaml::scan(bytes)?.0),
        ContentType::Protobuf => decode_envelope(bytes).map(|envelope| envelope.type_meta),
    }
}

/// Reads the apiVersion and kind of a parsed document.
pub fn type_meta(value: &Value) -> Result<TypeMeta, Error> {
    let field = |key: &str| (key.to_owned(), value.get(key).cloned().unwrap_or_default());
    let fields = ["apiVersion", "kind"].map(field).into_iter().collect();
    peek::peek(&doc::Doc::from_value(Value::Object(fields)))
}

/// Decodes a body that must have a certain kind, in one pass. An error comes with the apiVersion and kind that were read
/// before it, for its message.
pub fn decode_kind(
    (ty, kind): (Ty<'_>, Gvk<'_>),
    bytes: &[u8],
    content: ContentType,
    strictness: Strictness,
) -> Result<Decoded, (Error, TypeMeta)> {
    let unread = |error| (error, TypeMeta::default());
    let (doc, problems) = match content {
        ContentType::Json => (json::scan(bytes).map_err(unread)?, Vec::new()),
        ContentType::Yaml => yaml::scan(bytes).map_err(unread)?,
        ContentType::Protobuf => {
            let meta = peek(bytes, content).map_err(unread)?;
            return match wrong_kind(&meta, kind) {
                Some(error) => Err((error, meta)),
                None => decode(ty, bytes, content, strictness).map_err(|error| (error, meta)),
            };
        }
    };
    let meta = peek::peek(&doc).map_err(unread)?;
    match wrong_kind(&meta, kind) {
        Some(error) => Err((error, meta)),
        None => typed::decode_doc(ty, doc, problems, strictness).map_err(|error| (error, meta)),
    }
}

/// Decodes a body of a known type to canonical form. Its apiVersion and kind are kept; the caller checks them.
pub fn decode(
    ty: Ty<'_>,
    bytes: &[u8],
    content: ContentType,
    strictness: Strictness,
) -> Result<Decoded, Error> {
    match content {
        ContentType::Json => typed::decode_doc(ty, json::scan(bytes)?, Vec::new(), strictness),
        ContentType::Yaml => {
            let (doc, problems) = yaml::scan(bytes)?;
            typed::decode_doc(ty, doc, problems, strictness)
        }
        ContentType::Protobuf => {
            let envelope = decode_envelope(bytes)?;
            let mut value = decode_message(ty, &envelope.raw)?;
            if let Value::Object(object) = &mut value {
                envelope.type_meta.write(object);
            }
            Ok(Decoded::new(value, Vec::new()))
        }
    }
}
