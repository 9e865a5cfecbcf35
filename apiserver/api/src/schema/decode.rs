//! Decodes request bodies into custom objects: prunes unknown fields and canonicalizes metadata and
//! numbers.
//!
//! Empty lists, empty objects and nulls of nullable fields are preserved.

use serde_json::Value;

use super::{
    defaulting,
    embedded::{self, Malformed},
    path::Path,
    prune::{joined, prune},
    served::Version,
};
use crate::{
    codec::{self, ContentType, Decoded, Error, MAX_PROBLEMS, Strictness, TypeMeta},
    facts::{Gvk, registry},
    status::Status,
};

/// Maximum length of a body quoted in an error.
const MAX_QUOTED: usize = 1 << 10;

impl Version {
    /// Decodes a request body. [`Error::message`] formats the error for the client.
    pub fn decode(
        &self,
        body: &[u8],
        content: ContentType,
        strictness: Strictness,
    ) -> Result<Decoded, Error> {
        let (value, problems) = codec::parse(body, content)?;
        if value.get("kind").and_then(Value::as_str).unwrap_or_default().is_empty() {
            return Err(self.without_kind(body, content, &value));
        }
        let written = value.get("apiVersion").and_then(Value::as_str).unwrap_or_default();
        if written != self.api_version {
            return Err(Error::WrongKind(format!(
                "the API version in the data ({written}) does not match the expected API version \
                 ({})",
                self.api_version
            )));
        }
        self.decode_value(value, problems, strictness)
    }

    /// Decodes a parsed object, such as the result of a patch. `problems` are duplicate fields
    /// found by the parser.
    pub fn decode_value(
        &self,
        mut value: Value,
        mut problems: Vec<String>,
        strictness: Strictness,
    ) -> Result<Decoded, Error> {
        let mut unknown = Vec::new();
        if let Some(metadata) = value.get_mut("metadata") {
            let (shaped, found) = embedded::metadata(metadata.take(), Malformed::Refuse)?;
            *metadata = shaped;
            unknown.extend(found.iter().map(|path| joined("metadata", path)));
        }
        unknown.extend(self.prune_and_coerce(&mut value, Malformed::Refuse)?);
        canonical_numbers(&mut value);
        if strictness != Strictness::Ignore {
            let left = MAX_PROBLEMS.saturating_sub(problems.len());
            let unknown = unknown.into_iter().take(left);
            problems.extend(unknown.map(|path| format!("unknown field \"{path}\"")));
        }
        // The codec turns problems into warnings or an error, according to the strictness.
        let meta = registry().object_meta();
        let warnings = codec::decode_value(meta, Value::Null, problems, strictness)?.warnings;
        Ok(Decoded::new(value, warnings))
    }

    /// Decodes the result of a server-side apply. As upstream, it isn't pruned before validation, which therefore
    /// rejects nulls of fields that aren't nullable.
    pub fn decode_applied(&self, mut value: Value) -> Result<Decoded, Error> {
        if let Some(metadata) = value.get_mut("metadata") {
            *metadata = embedded::metadata(metadata.take(), Malformed::Refuse)?.0;
        }
        let coerced = embedded::coerce(&mut value, &self.schema, &Path::ROOT, Malformed::Refuse);
        coerced.map_err(|error| Error::Mismatch(error.to_string()))?;
        canonical_numbers(&mut value);
        Ok(Decoded::new(value, Vec::new()))
    }

    /// Whether `status` as a whole has a default.
    pub fn has_default_status(&self) -> bool {
        self.schema.property("status").is_some_and(|status| status.default.is_some())
    }

    /// Applies the schema's defaults.
    pub fn set_defaults(&self, object: &mut Value) -> Result<(), Status> {
        defaulting::fill(object, &self.schema).map_err(|defaulting::TooLarge| {
            let why = "defaults of the schema make the object too large";
            Status::new(413, "RequestEntityTooLarge", why)
        })
    }

    /// Prunes and defaults a stored object of this version with the current schema.
    pub fn restore(&self, object: &mut Value) {
        // `Malformed::Drop` never fails. Defaults beyond the size limit are left out, because a
        // read must succeed.
        let _dropped = self.prune_and_coerce(object, Malformed::Drop);
        let _filled = defaulting::fill(object, &self.schema);
    }

    /// Converts an object of another version to this one (conversion strategy `None`).
    pub fn convert(&self, object: &mut Value) {
        if let Some(map) = object.as_object_mut() {
            map.insert("apiVersion".into(), self.api_version.as_str().into());
        }
        let _dropped = self.prune_and_coerce(object, Malformed::Drop);
    }

    /// Prunes unknown fields and coerces embedded metadata. Returns the paths of pruned fields.
    fn prune_and_coerce(
        &self,
        object: &mut Value,
        malformed: Malformed,
    ) -> Result<Vec<String>, Error> {
        let mut unknown = prune(object, &self.schema);
        let coerced = embedded::coerce(object, &self.schema, &Path::ROOT, malformed);
        unknown.extend(coerced.map_err(|error| Error::Mismatch(error.to_string()))?);
        Ok(unknown)
    }

    /// Error for a body without `kind`.
    fn without_kind(&self, body: &[u8], content: ContentType, value: &Value) -> Error {
        let wanted = Gvk { group: "", version: "", kind: &self.kind };
        if let Err(error) = codec::peek(body, content) {
            return Error::WrongKind(error.message(body, &TypeMeta::default(), wanted));
        }
        let text = match content {
            ContentType::Json => String::from_utf8_lossy(body).into_owned(),
            _ => value.to_string(),
        };
        let short: String = text.chars().take(MAX_QUOTED).collect();
        let more = if short.len() < text.len() { " ..." } else { "" };
        let why = format!("Object 'Kind' is missing in '{short}{more}'");
        // `Error::Protobuf` is the variant whose message has no prefix.
        Error::WrongKind(Error::Protobuf(why).message(body, &TypeMeta::default(), wanted))
    }
}

/// Converts whole floats to integers: `1.0`, `1e2`. As in Go, integers of more than 64 bits with their sign are floats: they
/// lose their last digits.
fn canonical_numbers(value: &mut Value) {
    match value {
        Value::Number(number) if number.as_i64().is_none() => {
            let whole = number.as_f64().filter(|number| number.fract() == 0.0);
            let digits = whole.map(|number| number.to_string()).unwrap_or_default();
            if let Ok(whole) = digits.parse::<i64>() {
                *value = whole.into();
            } else if let Ok(whole) = digits.parse::<u64>() {
                *value = whole.into();
            }
        }
        Value::Array(items) => items.iter_mut().for_each(canonical_numbers),
        Value::Object(map) => map.values_mut().for_each(canonical_numbers),
        _ => {}
    }
}
