//! Request bodies: decoding, defaulting, and checks against the path.

use api::codec::{self, ContentType, Strictness, TypeMeta};
use api::facts::{Gvk, Ty};
use api::schema::Version;
use api::status::{Details, Status};
use serde_json::Value;

use super::Call;
use crate::audit;
use crate::fields;
use crate::kind::{Kind, settle};
use crate::negotiate::content_type;
use crate::request_info::Subresource;

/// Kind of the document that a PUT or PATCH changes: that of the path, or its Scale.
pub(crate) fn kind(call: &Call) -> &Kind {
    if call.info.subresource == Subresource::Scale { Kind::scale() } else { &call.kind }
}

/// Decodes the body as an object of its [`kind`] and sets defaults.
pub(crate) fn object(call: &Call, strictness: Strictness) -> Result<Value, Status> {
    let kind = kind(call);
    let mut object = match &kind.custom {
        Some(custom) => decode_custom(call, custom.version(), strictness)?,
        None => decode(call, kind.ty(), kind.gvk(), strictness)?,
    };
    settle(&mut object, kind)?;
    audit::request(&object);
    Ok(object)
}

/// Decodes the body as a custom object.
fn decode_custom(call: &Call, version: &Version, strictness: Strictness) -> Result<Value, Status> {
    let content = encoding(call)?;
    let decoded = version.decode(&call.body, content, strictness).map_err(|error| {
        Status::bad_request(&error.message(&call.body, &TypeMeta::default(), call.kind.gvk()))
    })?;
    Ok(call.keep_findings(decoded))
}

/// Decodes the body as the given type.
pub(crate) fn decode(
    call: &Call,
    ty: Ty<'_>,
    gvk: Gvk<'_>,
    strictness: Strictness,
) -> Result<Value, Status> {
    decode_bytes(call, ty, gvk, encoding(call)?, strictness)
}

/// The encoding of the body, if its kind has it.
pub(crate) fn encoding(call: &Call) -> Result<ContentType, Status> {
    let media = content_type(&call.headers);
    let content = ContentType::from_media_type(&media);
    let built_in = call.kind.is_built_in();
    let content = content.filter(|content| built_in || *content != ContentType::Protobuf);
    content.ok_or_else(unsupported)
}

pub(crate) fn decode_bytes(
    call: &Call,
    ty: Ty<'_>,
    gvk: Gvk<'_>,
    content: ContentType,
    strictness: Strictness,
) -> Result<Value, Status> {
    let body = &call.body;
    let decoded =
        codec::decode_kind((ty, gvk), body, content, strictness).map_err(|(error, meta)| {
            let own = match error {
                codec::Error::WrongKind(_) => {
                    error_of_named_type(call, &meta, gvk, content, strictness)
                }
                _ => None,
            };
            Status::bad_request(&own.unwrap_or(error).message(body, &meta, gvk))
        })?;
    Ok(call.keep_findings(decoded))
}

/// Decodes a body of another kind or version as the type that it names, as upstream does before it rejects it.
fn error_of_named_type(
    call: &Call,
    meta: &TypeMeta,
    expected: Gvk<'_>,
    content: ContentType,
    strictness: Strictness,
) -> Option<codec::Error> {
    let kind = if meta.kind.is_empty() { expected.kind } else { &meta.kind };
    let (group, version) = match meta.api_version.as_str() {
        "" => (expected.group, expected.version),
        named => api::facts::split_api_version(named),
    };
    let ty =
        api::facts::registry().kind(group, version, kind).filter(|_| group != "meta.k8s.io")?;
    // The failed conversion to another kind hides unknown fields.
    let strictness = if kind == expected.kind { strictness } else { Strictness::Ignore };
    codec::decode(ty, &call.body, content, strictness)
        .map(|decoded| call.keep_findings(decoded))
        .err()
}

/// 415 with the media types that upstream names, also for custom resources, which have no protobuf.
pub(crate) fn unsupported() -> Status {
    unknown_format("application/json, application/yaml, application/vnd.kubernetes.protobuf")
}

/// 415 for a patch. Upstream's router rejects those of built-in kinds, in fewer words.
pub(crate) fn unsupported_patch(kind: &Kind) -> Status {
    if !kind.is_built_in() {
        return unknown_format(
            "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml",
        );
    }
    let mut status = Status::new(415, "UnsupportedMediaType", "415: Unsupported Media Type");
    status.details = Some(Details::default());
    status
}

fn unknown_format(known: &str) -> Status {
    let message = format!(
        "the body of the request was in an unknown format - accepted media types include: {known}"
    );
    Status::new(415, "UnsupportedMediaType", &message)
}

/// Sets the namespace of the path; rejects another one.
pub(crate) fn check_namespace(call: &Call, object: &mut Value) -> Result<(), Status> {
    let given = fields::text(object, "/metadata/namespace").to_owned();
    let wanted = call.namespace();
    if given.is_empty() || given == wanted {
        if wanted.is_empty() {
            fields::remove(object, "/metadata/namespace");
        } else {
            fields::set(object, "/metadata/namespace", wanted);
        }
        return Ok(());
    }
    if !call.kind.resource.namespaced {
        fields::remove(object, "/metadata/namespace");
        return Ok(());
    }
    let text =
        "the namespace of the provided object does not match the namespace sent on the request";
    Err(Status::bad_request(text))
}

/// Rejects a replacement without a name.
pub(crate) fn check_given_name(call: &Call, object: &Value) -> Result<(), Status> {
    if !fields::text(object, "/metadata/name").is_empty() {
        return Ok(());
    }
    let wanted = &call.info.name;
    Err(Status::bad_request(&format!(
        "the name of the object ({wanted} based on URL) was undeterminable: name must be provided"
    )))
}

/// Sets the name of the path; rejects another one.
pub(crate) fn check_name(call: &Call, object: &mut Value) -> Result<(), Status> {
    let given = fields::text(object, "/metadata/name").to_owned();
    let wanted = &call.info.name;
    if given.is_empty() {
        fields::set(object, "/metadata/name", wanted.as_str());
        return Ok(());
    }
    if given == *wanted {
        return Ok(());
    }
    Err(Status::bad_request(&format!(
        "the name of the object ({given}) does not match the name on the URL ({wanted})"
    )))
}
