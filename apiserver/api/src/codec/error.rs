//! Errors of decoding, with upstream's messages.
//!
//! The message depends on the stage that failed: parsing, finding the kind, decoding a field, or field validation.

use super::type_meta::TypeMeta;
use crate::{
    facts::{Gvk, registry, split_api_version},
    go_text::quoted,
};

/// Bytes of the body that an error quotes.
const SNIPPET_BYTES: usize = 30;

/// An error of decoding a body.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The body isn't JSON, or not an object.
    #[error("couldn't get version/kind; json parse error: {0}")]
    Syntax(String),
    /// The body isn't YAML.
    #[error("yaml: {0}")]
    Yaml(String),
    /// A value has the wrong type for its field.
    #[error("{0}")]
    Mismatch(String),
    /// The body has unknown or duplicate fields, with `Strictness::Strict`.
    #[error("strict decoding error: {}", .0.join(", "))]
    Strict(Vec<String>),
    /// The body isn't a protobuf message of the type.
    #[error("{0}")]
    Protobuf(String),
    /// The apiVersion has more than one slash.
    #[error("unexpected GroupVersion string: {0}")]
    GroupVersion(String),
    /// The object has another kind than expected. This is the whole message.
    #[error("{0}")]
    WrongKind(String),
    /// A protobuf body can't be decoded without a type.
    #[error("protobuf is not supported for this kind")]
    Untyped,
}

impl Error {
    /// Message of the response (400) to a request that expected an object of the kind `expected`.
    pub fn message(&self, body: &[u8], meta: &TypeMeta, expected: Gvk<'_>) -> String {
        match self {
            Error::Mismatch(_) | Error::Strict(_) => {
                cannot_be_handled(meta, expected, &self.to_string())
            }
            Error::WrongKind(text) => text.clone(),
            Error::Syntax(_)
            | Error::Yaml(_)
            | Error::Protobuf(_)
            | Error::GroupVersion(_)
            | Error::Untyped => {
                let kind = expected.kind;
                let snippet = snippet(body);
                format!(
                    "the object provided is unrecognized (must be of type {kind}): {self} \
                         ({snippet})"
                )
            }
        }
    }
}

/// `X in version "v" cannot be handled as a Y: why`. The body's kind and version default to the expected ones.
fn cannot_be_handled(meta: &TypeMeta, expected: Gvk<'_>, why: &str) -> String {
    let kind = if meta.kind.is_empty() { expected.kind } else { &meta.kind };
    let version = match split_api_version(&meta.api_version).1 {
        "" => expected.version,
        version => version,
    };
    let version = quoted(version);
    format!("{kind} in version {version} cannot be handled as a {}: {why}", expected.kind)
}

fn snippet(body: &[u8]) -> String {
    if body.is_empty() {
        return "<empty>".to_owned();
    }
    let head = &body[..body.len().min(SNIPPET_BYTES)];
    let more = if body.len() > SNIPPET_BYTES { " ..." } else { "" };
    if body[0] == b'{' {
        return format!("{}{more}", String::from_utf8_lossy(head));
    }
    let hex: String = head.iter().map(|b| format!("{b:02x}")).collect();
    format!("{hex}{more}")
}

/// Checks that an object has the expected kind and version. They may be missing.
pub fn wrong_kind(meta: &TypeMeta, expected: Gvk<'_>) -> Option<Error> {
    let kind = if meta.kind.is_empty() { expected.kind } else { &meta.kind };
    let expected_version = expected.api_version();
    let api_version =
        if meta.api_version.is_empty() { &expected_version } else { &meta.api_version };
    let (group, version) = split_api_version(api_version);
    if kind == expected.kind && *api_version == expected_version {
        return None;
    }
    let is_built_in = registry().kind(expected.group, expected.version, expected.kind).is_some();
    let is_known = group != "meta.k8s.io" && registry().kind(group, version, kind).is_some();
    if kind == expected.kind
        && (is_known || !is_built_in || was_served(group, version, expected.group))
    {
        return Some(Error::WrongKind(format!(
            "the API version in the data ({api_version}) does not match the expected API version \
             ({expected_version})"
        )));
    }
    let registered = if group.is_empty() { version } else { api_version };
    let why = if is_known {
        unknown_conversion(version, kind, expected)
    } else {
        format!(
            "no kind {} is registered for version {} in scheme \"pkg/runtime/scheme.go:111\"",
            quoted(kind),
            quoted(registered)
        )
    };
    Some(Error::WrongKind(cannot_be_handled(meta, expected, &why)))
}

/// Whether upstream can decode a version that it no longer serves.
fn was_served(group: &str, version: &str, expected_group: &str) -> bool {
    let is_pre_release = version.contains("alpha") || version.contains("beta");
    is_pre_release && (group == expected_group && !group.is_empty() || group == "extensions")
}

/// Name of upstream's internal Go package for a group.
fn internal_package(group: &str) -> &str {
    match group.split('.').next().unwrap_or_default() {
        "" | "events" => "core",
        first => first,
    }
}

/// Message about an object of a known kind where another one is expected.
pub fn unknown_conversion(version: &str, kind: &str, expected: Gvk<'_>) -> String {
    format!(
        "converting ({version}.{kind}) to ({}.{}): unknown conversion",
        internal_package(expected.group),
        expected.kind
    )
}
