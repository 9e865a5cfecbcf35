//! Conversion of objects between the versions in which their kind is served.

mod versions;

use api::facts::{Gvk, Ty, registry, split_api_version};

use api::status::Status;
use bytes::Bytes;
use serde_json::Value;

pub(crate) use self::versions::Versions;
use crate::document;
use crate::fields;
use crate::kind::Kind;
use crate::kinds::convert;

/// Converts stored objects, each with its revision, to the kind's version; skips those already in it.
pub(crate) async fn to_version(kind: &Kind, items: &mut [(Bytes, i64)]) -> Result<(), Status> {
    let Some(converter) = &kind.converter else { return Ok(()) };
    let outdated = |(value, revision): &(Bytes, i64)| !converter.is_current(kind, value, *revision);
    let places: Vec<usize> = (0..items.len()).filter(|at| outdated(&items[*at])).collect();
    if places.is_empty() {
        return Ok(());
    }
    let objects = places.iter().map(|at| document::decode(&items[*at].0, items[*at].1));
    let objects = objects.collect::<Result<Vec<Value>, _>>();
    let objects = objects.map_err(|error| Status::internal(&error.to_string()))?;
    let converted = converter.convert(kind, objects).await?;
    for (at, object) in places.into_iter().zip(converted) {
        items[at].0 = document::encode(&object);
    }
    Ok(())
}

/// Converts objects to a version of their kind.
pub(crate) async fn objects_to(kind: &Kind, objects: Vec<Value>) -> Result<Vec<Value>, Status> {
    match &kind.converter {
        Some(converter) => converter.convert(kind, objects).await,
        None => Ok(objects),
    }
}

/// Converts one object to a version of its kind.
pub(crate) async fn object_to(kind: &Kind, object: Value) -> Result<Value, Status> {
    let Some(converter) = &kind.converter else { return Ok(object) };
    let mut converted = converter.convert(kind, vec![object]).await?;
    converted.pop().ok_or_else(|| Status::internal("conversion returned no object"))
}

/// Converts an object to the version of a managed fields entry and returns its type there; `None` if it can't be
/// converted. Events of the core group and of `events.k8s.io` don't count as versions of each other.
pub(crate) fn in_version(object: &Value, api_version: &str) -> Option<(Value, Ty<'static>)> {
    let kind = fields::text(object, "/kind");
    let (group, version) = split_api_version(api_version);
    let (own, _) = split_api_version(fields::text(object, "/apiVersion"));
    let ty = registry().kind(group, version, kind).filter(|_| own == group)?;
    let converted = convert(object.clone(), Gvk { group, version, kind });
    (fields::text(&converted, "/apiVersion") == api_version).then_some((converted, ty))
}

/// Annotations that hold fields which `autoscaling/v1` lacks; upstream's internal version doesn't have them.
const VERSION_ANNOTATIONS: [&str; 2] =
    ["autoscaling.alpha.kubernetes.io/", "deprecated.daemonset.template.generation"];

/// Whether JSON may have an annotation that [`without_stand_ins`] removes.
pub(crate) fn may_have_stand_ins(json: &[u8]) -> bool {
    VERSION_ANNOTATIONS.iter().any(|start| memchr::memmem::find(json, start.as_bytes()).is_some())
}

/// Removes the annotations that hold fields of another version.
pub(crate) fn without_stand_ins(mut object: Value) -> Value {
    let path = "/metadata/annotations";
    let annotations = object.pointer_mut(path).and_then(Value::as_object_mut);
    if let Some(annotations) = annotations {
        annotations
            .retain(|key, _| !VERSION_ANNOTATIONS.iter().any(|start| key.starts_with(start)));
        if annotations.is_empty() {
            fields::remove(&mut object, path);
        }
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn events_are_converted_between_both_groups() {
        let core = json!({"apiVersion": "v1", "kind": "Event", "message": "m", "count": 2,
            "involvedObject": {"name": "p"}, "reason": "r"});
        let new = Gvk { group: "events.k8s.io", version: "v1", kind: "Event" };
        let old = Gvk { group: "", version: "v1", kind: "Event" };
        let there = convert(core.clone(), new);
        assert_eq!((&there["note"], &there["deprecatedCount"]), (&json!("m"), &json!(2)));
        let mut back = convert(there, old);
        for key in ["reportingComponent", "reportingInstance"] {
            assert_eq!(fields::remove(&mut back, &format!("/{key}")), Some(json!("")));
        }
        assert_eq!(back, core);
    }

    /// Applies a HorizontalPodAutoscaler configuration in the version that it is written in.
    fn applied(live: Option<&Value>, manager: &str, config: &Value) -> Result<Value, String> {
        let api_version = fields::text(config, "/apiVersion");
        let (group, version) = split_api_version(api_version);
        let kind = "HorizontalPodAutoscaler";
        let live = live.map(|live| convert(live.clone(), Gvk { group, version, kind }));
        let apply = api::patch::Apply {
            manager,
            subresource: "",
            time: "2026-01-01T00:00:00Z",
            ty: registry().kind(group, version, kind).expect("a known kind"),
            api_version,
            reset_fields: api::patch::ResetFields::Status,
            force: false,
            convert: &in_version,
        };
        apply.apply(live.as_ref(), config).map_err(|error| error.to_string())
    }

    #[test]
    fn event_groups_do_not_count_as_versions_of_each_other() {
        let event = json!({"apiVersion": "v1", "kind": "Event"});
        assert!(in_version(&event, "events.k8s.io/v1").is_none());
        assert!(in_version(&event, "v1").is_some());
    }

    #[test]
    fn apply_conflicts_are_detected_across_versions() {
        let config = |version: &str, spec: Value| {
            json!({"apiVersion": format!("autoscaling/{version}"),
                "kind": "HorizontalPodAutoscaler", "metadata": {"name": "h"}, "spec": spec})
        };
        let metric = json!({"type": "Resource", "resource": {"name": "cpu",
            "target": {"type": "Utilization", "averageUtilization": 50}}});
        let two = config("v2", json!({"maxReplicas": 3, "metrics": [metric]}));
        let live = applied(None, "two", &two).expect("applied");
        let other = config("v1", json!({"targetCPUUtilizationPercentage": 60}));
        let refused = "Apply failed with 1 conflict: conflict with \"two\": .spec.metrics";
        assert_eq!(applied(Some(&live), "one", &other), Err(refused.to_owned()));
        let same = config("v1", json!({"targetCPUUtilizationPercentage": 50}));
        assert!(applied(Some(&live), "one", &same).is_ok());
    }
}
