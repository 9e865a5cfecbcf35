//! Field managers: tracks in `metadata.managedFields` which client owns which field.

use serde_json::Value;

use crate::conversion::Versions;
use crate::fields;
use crate::kind::Kind;
use crate::request_info::Subresource;
use crate::strategy::Ctx;

const PATH: &str = "/metadata/managedFields";

/// Assigns the fields that a create, update or patch has changed to its manager.
pub(crate) async fn updated(ctx: &Ctx<'_>, old: Option<&Value>, new: &mut Value, manager: &str) {
    match old {
        Some(old) if *ctx.subresource == Subresource::Scale => scaled(ctx, old, new, manager),
        old if ctx.kind.has_conversion_webhook() => {
            let sent = &*new;
            let recorded = Versions::run(ctx.kind, |versions| {
                let mut new = sent.clone();
                record_with(versions, ctx.kind, ctx.subresource, old, &mut new, manager);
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
                    record(ctx.kind, ctx.subresource, old, new, manager);
                }
            }
        }
        old => record(ctx.kind, ctx.subresource, old, new, manager),
    }
}

/// Assigns `spec.replicas` to the manager of a scale request, if the field has an owner. Such entries have no time.
fn scaled(ctx: &Ctx<'_>, old: &Value, new: &mut Value, manager: &str) {
    let replicas = "/fieldsV1/f:spec/f:replicas";
    let owned = fields::list(old, PATH).iter().any(|entry| fields::find(entry, replicas).is_some());
    if !owned {
        fields::copy(new, old, PATH);
        return;
    }
    record(ctx.kind, ctx.subresource, Some(old), new, manager);
    let none = fields::integer(new, "/spec/replicas").unwrap_or(0) == 0;
    let mut entries = fields::list(new, PATH).to_vec();
    entries.retain(|entry| !none || fields::text(entry, "/subresource") != "scale");
    for entry in &mut entries {
        if fields::text(entry, "/subresource") == "scale" {
            fields::remove(entry, "/time");
        }
    }
    fields::set(new, PATH, entries);
}

/// Assigns changed fields to a manager, for any kind and subresource.
pub(crate) fn record(
    kind: &Kind,
    subresource: &Subresource,
    old: Option<&Value>,
    new: &mut Value,
    manager: &str,
) {
    record_with(&Versions::new(kind), kind, subresource, old, new, manager);
}

fn record_with(
    versions: &Versions<'_>,
    kind: &Kind,
    subresource: &Subresource,
    old: Option<&Value>,
    new: &mut Value,
    manager: &str,
) {
    let wrote = api::patch::Update {
        manager,
        subresource: subresource.as_str(),
        time: &api::meta::now_rfc3339(),
        ty: kind.ty(),
        api_version: &kind.resource.api_version(),
        reset_fields: kind.reset_fields(subresource),
        convert: versions,
    };
    wrote.record(old, new);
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
