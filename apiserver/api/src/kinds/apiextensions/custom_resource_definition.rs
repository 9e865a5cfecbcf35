//! CustomResourceDefinitions.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    fields::{ensure_object, list, object_mut, set_if_null, set_if_zero, text},
    kinds::definition::KindDef,
    table::row::Row,
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("apiextensions.k8s.io"),
    kind: Cow::Borrowed("CustomResourceDefinition"),
    defaults,
    cells,
    ..KindDef::DEFAULT
};

/// A CustomResourceDefinition: names follow from the kind.
fn defaults(object: &mut Value) {
    let storage = list(object, "/spec/versions").iter().find(|version| version["storage"] == true);
    if let Some(name) = storage.map(|version| version["name"].clone())
        && list(object, "/status/storedVersions").is_empty()
    {
        crate::fields::set(object, "/status/storedVersions", vec![name]);
    }
    let Some(spec) = object_mut(object, "spec") else { return };
    if let Some(names) = object_mut(spec, "names") {
        let kind = text(names, "kind").to_owned();
        if !kind.is_empty() {
            set_if_zero(names, "singular", kind.to_lowercase());
            set_if_zero(names, "listKind", format!("{kind}List"));
        }
    }
    set_if_null(spec, "conversion", serde_json::json!({"strategy": "None"}));
    let Some(conversion) = ensure_object(spec, "conversion") else { return };
    let hook = object_mut(conversion, "webhook").and_then(|hook| object_mut(hook, "clientConfig"));
    if let Some(service) = hook.and_then(|config| object_mut(config, "service")) {
        set_if_null(service, "port", 443);
    }
}

/// Cells of a CustomResourceDefinition.
fn cells(row: &Row<'_>) -> Vec<Value> {
    let version = |version: &Value| {
        let stored = version.get("storage") == Some(&Value::Bool(true));
        format!("{}{}", text(version, "name"), if stored { "(storage)" } else { "" })
    };
    let mut versions: Vec<String> = list(row.object, "/spec/versions")
        .iter()
        .filter(|one| one["served"] == true)
        .map(version)
        .collect();
    versions.sort();
    let short = row.list("/spec/names/shortNames").iter().filter_map(Value::as_str);
    let short: Vec<&str> = short.collect();
    vec![
        row.name(),
        row.text("/spec/scope").into(),
        versions.join(",").into(),
        row.text("/metadata/creationTimestamp").into(),
        row.text("/spec/group").into(),
        row.text("/spec/names/kind").into(),
        short.join(",").into(),
        row.is_true("Established").into(),
    ]
}
