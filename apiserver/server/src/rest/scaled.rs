//! An object as `autoscaling/v1 Scale`, and back. Patches, field managers and admission work on the Scale, as in
//! upstream's `scaleUpdatedObjectInfo`.

mod owners;

use api::facts::Gvk;
use api::schema::ScalePaths;
use api::selector::Labels;
use api::status::{FieldError, Status};
use serde_json::{Map, Value, json};

use super::Call;
use crate::fields;

const GVK: Gvk<'static> = Gvk { group: "autoscaling", version: "v1", kind: "Scale" };
const MANAGED_FIELDS: &str = "/metadata/managedFields";

/// Scale of an object of the requested kind.
pub(super) fn shown(call: &Call, object: &Value) -> Result<Value, Status> {
    match paths(call) {
        Some(paths) => paths.get(object),
        None => Ok(view(object)),
    }
}

/// Paths to the scale of a custom resource.
fn paths(call: &Call) -> Option<&ScalePaths> {
    call.kind.custom.as_ref()?.version().scale.as_ref()
}

/// Scale of a built-in object.
fn view(object: &Value) -> Value {
    let mut metadata = Map::new();
    for key in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
        if let Some(value) = object.pointer(&format!("/metadata/{key}")) {
            metadata.insert(key.to_owned(), value.clone());
        }
    }
    let wanted = fields::integer(object, "/spec/replicas").unwrap_or(0);
    let spec = if wanted == 0 { json!({}) } else { json!({"replicas": wanted}) };
    let mut status = Map::new();
    let running = fields::integer(object, "/status/replicas").unwrap_or(0);
    status.insert("replicas".into(), running.into());
    let selector = selector(object);
    if !selector.is_empty() {
        status.insert("selector".into(), selector.into());
    }
    json!({"kind": GVK.kind, "apiVersion": GVK.api_version(), "metadata": metadata,
        "spec": spec, "status": status})
}

/// Label selector as text. ReplicationControllers have a map instead of a selector.
fn selector(object: &Value) -> String {
    let Some(selector) = object.pointer("/spec/selector") else { return String::new() };
    let labels = if fields::text(object, "/kind") == "ReplicationController" {
        let map = selector.as_object().into_iter().flatten();
        Labels::from_map(map.filter_map(|(key, value)| Some((key.as_str(), value.as_str()?))))
    } else {
        Labels::from_selector(selector).unwrap_or_else(|_| Labels::everything())
    };
    labels.to_string()
}

/// Scale that validating admission sees. A custom object may lack replicas.
pub(super) fn reviewed(call: &Call, object: &Value) -> Result<Value, Status> {
    shown(call, object).or_else(|_| {
        let mut scale = before_update(call, object)?;
        fields::remove(&mut scale, "/spec/replicas");
        Ok(scale)
    })
}

/// Scale that a write starts from, with the managers of its replicas.
pub(super) fn before_update(call: &Call, object: &Value) -> Result<Value, Status> {
    let mut scale = match paths(call) {
        Some(paths) => paths.before_update(object)?,
        None => view(object),
    };
    set_owners(&mut scale, owners::of_scale(object, &replicas(call), &GVK.api_version()));
    Ok(scale)
}

/// The object with the replicas, their managers and the resourceVersion of a written Scale.
pub(super) fn updated(call: &Call, object: &Value, scale: &Value) -> Result<Value, Status> {
    let mut new = object.clone();
    match paths(call) {
        Some(paths) => paths.set(&mut new, scale)?,
        None => fields::set(&mut new, "/spec/replicas", validate(call, object, scale)?),
    }
    let api_version = call.kind.resource.api_version();
    set_owners(&mut new, owners::of_object(object, &replicas(call), scale, &api_version));
    if !fields::text(scale, "/metadata/resourceVersion").is_empty() {
        fields::copy(&mut new, scale, "/metadata/resourceVersion");
    }
    Ok(new)
}

/// Validates the Scale of a built-in object; returns its replicas.
fn validate(call: &Call, object: &Value, scale: &Value) -> Result<i64, Status> {
    let (resource, name) = (&call.kind.resource, &call.info.name);
    let replicas = fields::integer(scale, "/spec/replicas").unwrap_or(0);
    if replicas < 0 {
        let error =
            FieldError::invalid("spec.replicas", replicas, "must be greater than or equal to 0");
        return Err(Status::invalid(GVK.group, GVK.kind, name, vec![error]));
    }
    let [given, own] = [scale, object].map(|one| fields::text(one, "/metadata/uid"));
    if !given.is_empty() && given != own {
        let why =
            format!("Precondition failed: UID in precondition: {given}, UID in object meta: {own}");
        return Err(Status::conflict(
            resource.group,
            &format!("{}/scale", resource.plural),
            name,
            &why,
        ));
    }
    Ok(replicas)
}

/// Place of the replicas in field sets of the object.
fn replicas(call: &Call) -> String {
    owners::field_set_path(paths(call).map_or(".spec.replicas", |paths| &paths.spec_replicas))
}

fn set_owners(object: &mut Value, entries: Vec<Value>) {
    if entries.is_empty() {
        fields::remove(object, MANAGED_FIELDS);
    } else {
        fields::set(object, MANAGED_FIELDS, entries);
    }
}
