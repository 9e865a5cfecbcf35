//! Kubernetes' protobuf: a message in an envelope that begins with `k8s\0` and names the kind.
//!
//! Messages are encoded as gogo/protobuf encodes Go structs: fields in the order of their numbers, including zero
//! values unless the field is a pointer; embedded structs as nested messages; maps sorted by key.

mod decode;
mod encode;
mod from_json;

use serde_json::Value;

use super::{
    error::Error,
    type_meta::TypeMeta,
    wire::{Reader, put_bytes, put_length},
};
use crate::facts::Ty;

pub use self::{
    decode::decode_message,
    encode::encode_message,
    from_json::{ListMessage, message_from_json},
};

/// First bytes of a protobuf body.
const MAGIC: &[u8] = b"k8s\0";

/// The envelope of a message: `runtime.Unknown` in Go.
#[derive(Clone, Debug, Default)]
pub struct Envelope {
    pub type_meta: TypeMeta,
    /// The encoded message.
    pub raw: Vec<u8>,
    /// Content type of `raw`; empty for protobuf.
    pub content_type: String,
}

/// Encodes an object, a list or a Status with its envelope.
pub fn encode_protobuf(ty: Ty<'_>, object: &Value) -> Vec<u8> {
    encode_unknown(&TypeMeta::of(object), &encode_message(ty, object))
}

/// Encodes the envelope of an encoded message.
pub fn encode_unknown(meta: &TypeMeta, raw: &[u8]) -> Vec<u8> {
    let (before, after) = envelope_around(meta, raw.len());
    [&before, raw, &after].concat()
}

/// The parts of an envelope before and after a message of this length.
pub fn envelope_around(meta: &TypeMeta, length: usize) -> (Vec<u8>, Vec<u8>) {
    let mut type_meta = Vec::new();
    put_bytes(&mut type_meta, 1, meta.api_version.as_bytes());
    put_bytes(&mut type_meta, 2, meta.kind.as_bytes());
    let (mut before, mut after) = (MAGIC.to_vec(), Vec::new());
    put_bytes(&mut before, 1, &type_meta);
    put_length(&mut before, 2, length);
    put_bytes(&mut after, 3, b"");
    put_bytes(&mut after, 4, b"");
    (before, after)
}

/// Encodes a watch event for an object that is already in its envelope. The caller writes the event's length before it
/// (four bytes, big-endian).
pub fn encode_watch_event(event_type: &str, object: &[u8]) -> Vec<u8> {
    let mut extension = Vec::with_capacity(object.len() + 8);
    put_bytes(&mut extension, 1, object);
    let mut out = Vec::with_capacity(extension.len() + 24);
    put_bytes(&mut out, 1, event_type.as_bytes());
    put_bytes(&mut out, 2, &extension);
    out
}

/// Decodes the envelope of a body.
pub fn decode_envelope(bytes: &[u8]) -> Result<Envelope, Error> {
    if bytes.is_empty() {
        return Err(Error::Protobuf("empty data".to_owned()));
    }
    let Some(message) = bytes.strip_prefix(MAGIC) else {
        return Err(Error::Protobuf(
            "provided data does not appear to be a protobuf message, expected prefix \
             [107 56 115 0]"
                .to_owned(),
        ));
    };
    if message.is_empty() {
        return Err(Error::Protobuf("empty body".to_owned()));
    }
    let mut envelope = Envelope::default();
    let mut reader = Reader::new(message);
    while let Some((number, part)) = reader.next()? {
        match number {
            1 => {
                let mut meta = Reader::new(part.bytes()?);
                while let Some((number, part)) = meta.next()? {
                    match number {
                        1 => envelope.type_meta.api_version = part.text()?,
                        2 => envelope.type_meta.kind = part.text()?,
                        _ => {}
                    }
                }
            }
            2 => envelope.raw = part.bytes()?.to_vec(),
            4 => envelope.content_type = part.text()?,
            _ => {}
        }
    }
    Ok(envelope)
}
