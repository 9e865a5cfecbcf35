//! Events: they expire, and are also served in `events.k8s.io`, where some fields have other names.

use api::facts::Gvk;
use serde_json::{Map, Value};

use crate::fields;
use crate::strategy::{FieldSelectorError, Plain, Propagation, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Plain(RULES);

/// Rules in both groups.
pub(crate) const RULES: Rules = Rules {
    create_on_update: true,
    expires: true,
    propagation: Propagation::Ignored,
    selectable_fields: &[
        "involvedObject.kind",
        "involvedObject.namespace",
        "involvedObject.name",
        "involvedObject.uid",
        "involvedObject.apiVersion",
        "involvedObject.resourceVersion",
        "involvedObject.fieldPath",
        "reason",
        "reportingComponent",
        "source",
        "type",
    ],
    field_selector_error: FieldSelectorError::NotSupported,
    convert: Some(convert),
    field_value,
    ..Rules::DEFAULT
};

/// Names of an Event's fields in the core group and in `events.k8s.io`.
const EVENT_FIELDS: [(&str, &str); 8] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
    ("reportingComponent", "reportingController"),
    ("reportingInstance", "reportingInstance"),
];

/// Value of a selectable field, named as in the core group, of an Event of either group.
fn field_value(event: &Value, label: &str) -> Option<String> {
    let text = |label: &str| {
        let (field, rest) = label.split_at(label.find('.').unwrap_or(label.len()));
        let (old, new) = EVENT_FIELDS.iter().find(|(old, _)| *old == field)?;
        let value = event.get(old).or_else(|| event.get(new))?.pointer(&rest.replace('.', "/"))?;
        value.as_str().filter(|text| !text.is_empty()).map(str::to_owned)
    };
    match label {
        "source" => Some(
            text("source.component").or_else(|| text("reportingComponent")).unwrap_or_default(),
        ),
        _ => text(label),
    }
}

fn convert(object: Value, wanted: Gvk<'_>) -> Value {
    match fields::text(&object, "/apiVersion") {
        "v1" => rename_fields(object, wanted, |(old, new)| (old, new)),
        "events.k8s.io/v1" => rename_fields(object, wanted, |(old, new)| (new, old)),
        _ => object,
    }
}

fn rename_fields(
    mut object: Value,
    wanted: Gvk<'_>,
    direction: impl Fn((&'static str, &'static str)) -> (&'static str, &'static str),
) -> Value {
    if let Some(map) = object.as_object_mut() {
        let moved: Vec<(&str, Value)> = EVENT_FIELDS
            .iter()
            .map(|pair| direction(*pair))
            .filter_map(|(from, to)| map.remove(from).map(|value| (to, value)))
            .collect();
        map.extend(moved.into_iter().map(|(key, value)| (key.to_owned(), value)));
        reporting_fields(map, wanted.group.is_empty());
        map.insert("apiVersion".into(), wanted.api_version().into());
    }
    object
}

/// Converts `reportingComponent` and `reportingInstance`: core Events always have them, `events.k8s.io` omits empty
/// ones.
fn reporting_fields(map: &mut Map<String, Value>, old: bool) {
    if old {
        for key in ["reportingComponent", "reportingInstance"] {
            map.entry(key).or_insert_with(|| "".into());
        }
        return;
    }
    for key in ["reportingController", "reportingInstance"] {
        if map.get(key).and_then(Value::as_str) == Some("") {
            map.remove(key);
        }
    }
}
