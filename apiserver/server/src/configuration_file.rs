//! Configuration files with an apiVersion and a kind, in YAML or JSON: audit policy, encryption at rest, authentication
//! and authorization.

use api::codec::{self, ContentType};
use serde::de::DeserializeOwned;
use serde_ignored::Path;
use serde_json::Value;

/// API group of configuration files other than audit policies.
pub(crate) const GROUP: &str = "apiserver.config.k8s.io";

/// Kind of a file and its accepted versions, whose fields are the same.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Kind {
    pub group: &'static str,
    pub versions: &'static [&'static str],
    pub kind: &'static str,
}

/// Decodes a file; unknown and duplicate fields are errors.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8], kind: Kind) -> Result<T, String> {
    let (decoded, problems) = decode_lenient(bytes, kind)?;
    if problems.is_empty() { Ok(decoded) } else { Err(strict_error(&problems)) }
}

/// Decodes a file. Also returns errors about unknown and duplicate fields.
pub(crate) fn decode_lenient<T: DeserializeOwned>(
    bytes: &[u8],
    kind: Kind,
) -> Result<(T, Vec<String>), String> {
    let (mut value, mut problems) =
        codec::parse(bytes, ContentType::Yaml).map_err(|error| error.to_string())?;
    check_kind(&value, kind)?;
    remove_nulls(&mut value);
    if let Some(object) = value.as_object_mut() {
        object.retain(|key, _| key != "apiVersion" && key != "kind");
    }
    let unknown = |path: Path<'_>| problems.push(format!("unknown field {:?}", field(&path)));
    let decoded = serde_ignored::deserialize(value, unknown).map_err(|error| error.to_string())?;
    Ok((decoded, problems))
}

/// Error text for unknown and duplicate fields.
pub(crate) fn strict_error(problems: &[String]) -> String {
    format!("strict decoding error: {}", problems.join(", "))
}

fn check_kind(value: &Value, wanted: Kind) -> Result<(), String> {
    let meta = codec::type_meta(value).map_err(|error| error.to_string())?;
    let Kind { group, versions, kind } = wanted;
    // The content is not quoted, because it may have keys.
    for (name, text) in [("Kind", &meta.kind), ("apiVersion", &meta.api_version)] {
        if text.is_empty() {
            return Err(format!("Object '{name}' is missing in the file"));
        }
    }
    let version = meta.api_version.strip_prefix(group).and_then(|rest| rest.strip_prefix('/'));
    if meta.kind == kind && version.is_some_and(|version| versions.contains(&version)) {
        return Ok(());
    }
    let newest = versions.first().copied().unwrap_or_default();
    Err(format!(
        "no kind {:?} is registered for version {:?}: expected {kind} of {group}/{newest}",
        meta.kind, meta.api_version
    ))
}

/// Removes fields that are null, which Go treats as missing.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.retain(|_, value| !value.is_null());
            map.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// Path of a field, such as `jwt[0].issuer`.
fn field(path: &Path<'_>) -> String {
    match path {
        Path::Root => String::new(),
        Path::Seq { parent, index } => format!("{}[{index}]", field(parent)),
        Path::Map { parent, key } => match field(parent) {
            parent if parent.is_empty() => key.clone(),
            parent => format!("{parent}.{key}"),
        },
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => field(parent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    const KIND: Kind = Kind { group: GROUP, versions: &["v1", "v1beta1"], kind: "Sample" };

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Sample {
        items: Vec<Item>,
    }

    #[derive(Debug, Clone, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct Item {
        name: Option<String>,
    }

    #[test]
    fn yaml_and_json_are_decoded_alike() {
        let yaml = "apiVersion: apiserver.config.k8s.io/v1beta1\nkind: Sample\nitems: [{name: a}, {name: null}]\n";
        let json = r#"{"apiVersion": "apiserver.config.k8s.io/v1", "kind": "Sample",
            "items": [{"name": "a"}, {}]}"#;
        let items = vec![Item { name: Some("a".to_owned()) }, Item::default()];
        for text in [yaml, json] {
            assert_eq!(
                decode::<Sample>(text.as_bytes(), KIND),
                Ok(Sample { items: items.clone() })
            );
        }
    }

    #[test]
    fn other_kinds_and_unknown_fields_are_rejected() {
        let error = |text: &str| decode::<Sample>(text.as_bytes(), KIND).expect_err("invalid");
        let head = "apiVersion: apiserver.config.k8s.io/v1\nkind: Sample\n";
        assert_eq!(
            error(&format!("{head}items: [{{name: a, nam: b}}]\nitem: 1\nitem: 2\n")),
            "strict decoding error: yaml: unmarshal errors:\n  line 5: key \"item\" already set in map, \
             unknown field \"item\", unknown field \"items[0].nam\""
        );
        assert_eq!(error("items: []"), "Object 'Kind' is missing in the file");
        assert!(error("apiVersion: v1\nkind: Pod").starts_with("no kind \"Pod\" is registered"));
        let other = head.replace("v1", "v2");
        assert!(error(&other).ends_with("expected Sample of apiserver.config.k8s.io/v1"));
    }
}
