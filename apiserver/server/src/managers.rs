//! Field managers: tracks in `metadata.managedFields` which client owns which field.
//!
//! The managed fields are about half of an object, and only extensions read them: admission webhooks and policies, and
//! conversions. A write that none of these sees keeps them *apart* from its object, as JSON text.

use api::patch::Update;
use serde_json::Value;

use crate::conversion::Versions;
use crate::fields;
use crate::kind::Kind;
use crate::request_info::Subresource;

const PATH: &str = "/metadata/managedFields";

/// Whether an object has managed fields.
pub(crate) fn has_managed_fields(object: &Value) -> bool {
    fields::has(object, PATH)
}

/// Puts managed fields that were apart into their object.
pub(crate) fn attach(object: &mut Value, entries: Option<&str>) {
    if let Some(entries) = entries.and_then(|text| serde_json::from_str::<Value>(text).ok()) {
        fields::set(object, PATH, entries);
    }
}

/// The managed fields of a new object, to be kept apart.
pub(crate) fn of_created(
    kind: &Kind,
    subresource: &Subresource,
    new: &Value,
    manager: &str,
) -> Option<String> {
    let versions = Versions::new(kind);
    with_update(&versions, kind, subresource, manager, |update| update.of_created(new))
}

/// The managed fields of a changed object, to be kept apart. Those in the object are ignored and removed.
pub(crate) fn of_changed(
    kind: &Kind,
    subresource: &Subresource,
    (old, entries): (&Value, Option<&str>),
    new: &mut Value,
    manager: &str,
) -> Option<String> {
    fields::remove(new, PATH);
    let (old, versions) = ((old, entries?), Versions::new(kind));
    with_update(&versions, kind, subresource, manager, |update| update.of_changed(old, new))
}

/// Assigns the fields that a create, update or patch has changed to its manager.
pub(crate) async fn updated(
    kind: &Kind,
    subresource: &Subresource,
    old: Option<&Value>,
    new: &mut Value,
    manager: &str,
) {
    match old {
        old if kind.has_conversion_webhook() => {
            let sent = &*new;
            let recorded = Versions::run(kind, |versions| {
                let mut new = sent.clone();
                let record = |update: Update<'_>| update.record(old, &mut new);
                with_update(versions, kind, subresource, manager, record);
                new
            })
            .await;
            match recorded {
                Ok(recorded) => *new = recorded,
                // As upstream, an update doesn't fail for its managed fields.
                Err(status) => {
                    tracing::warn!(
                        error = status.message,
                        "managed fields compared without conversion"
                    );
                    record(kind, subresource, old, new, manager);
                }
            }
        }
        old => record(kind, subresource, old, new, manager),
    }
}

/// Assigns changed fields to a manager, for any kind and subresource.
pub(crate) fn record(
    kind: &Kind,
    subresource: &Subresource,
    old: Option<&Value>,
    new: &mut Value,
    manager: &str,
) {
    with_update(&Versions::new(kind), kind, subresource, manager, |update| update.record(old, new));
}

fn with_update<T>(
    versions: &Versions<'_>,
    kind: &Kind,
    subresource: &Subresource,
    manager: &str,
    record: impl FnOnce(Update<'_>) -> T,
) -> T {
    record(Update {
        manager,
        subresource: subresource.as_str(),
        time: &api::meta::now_rfc3339(),
        ty: kind.ty(),
        api_version: &kind.resource.api_version(),
        reset_fields: kind.reset_fields(subresource),
        convert: versions,
    })
}

/// Keeps the times of unchanged entries after a server-side apply.
pub(crate) fn keep_times(new: &mut Value, old: &Value) {
    let before = fields::list(old, PATH);
    for entry in fields::list_mut(new, PATH) {
        let same = before.iter().find(|old| {
            ["/manager", "/operation", "/subresource", "/apiVersion", "/fieldsV1"]
                .iter()
                .all(|path| fields::find(old, path) == fields::find(entry, path))
        });
        if let Some(time) = same.and_then(|old| old.get("time")) {
            fields::set(entry, "/time", time.clone());
        }
    }
}
