//! Preparation of objects for storage: metadata that the server owns, the kind's strategy, generation, validation.

use api::codec;
use api::status::{FieldError, Status};
use rand::RngExt;
use serde_json::Value;

use super::Call;
use super::admission;
use crate::disabled_fields;
use crate::fields;
use crate::kind::Kind;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, Generation};

/// Characters of generated names: no vowels and no look-alikes.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
/// Length of the generated suffix.
const SUFFIX: usize = 5;
/// Maximum length of `generateName` that is kept.
const LONGEST_BASE: usize = 63 - SUFFIX;

/// Metadata fields that only the server writes.
const SERVER_OWNED: [&str; 5] = [
    "/metadata/creationTimestamp",
    "/metadata/uid",
    "/metadata/deletionTimestamp",
    "/metadata/deletionGracePeriodSeconds",
    "/metadata/selfLink",
];

/// Removes metadata that only the server writes.
pub(crate) fn drop_system_metadata(object: &mut Value) {
    for path in SERVER_OWNED {
        fields::remove(object, path);
    }
}

/// Sets uid and creation time, and removes fields that only the server writes.
pub(crate) fn fill_metadata(object: &mut Value) {
    drop_system_metadata(object);
    fields::set(object, "/metadata/creationTimestamp", api::meta::now_rfc3339());
    fields::set(object, "/metadata/uid", uuid::Uuid::new_v4().to_string());
}

/// Removes duplicate owner references, with a warning whose wording differs for patches.
pub(crate) fn unique_owners(call: &Call, object: &mut Value, patched: bool) {
    let path = "/metadata/ownerReferences";
    let mut twice: Vec<String> = Vec::new();
    let mut kept: Vec<Value> = Vec::new();
    for owner in fields::list(object, path) {
        let uid = fields::text(owner, "/uid").to_owned();
        if !kept.contains(owner) {
            kept.push(owner.clone());
        } else {
            twice.push(uid);
        }
    }
    if twice.is_empty() {
        return;
    }
    let when = if patched { " after mutating admission happens" } else { "" };
    call.warn(format!(
        ".metadata.ownerReferences contains duplicate entries{when}; API server dedups owner references \
         in 1.20+, and may reject such requests as early as 1.24; please fix your requests; duplicate \
         UID(s) observed: {}",
        twice.join(", ")
    ));
    fields::set(object, path, kept);
}

/// Generates a name from `generateName` if the object has none. Returns whether it did.
pub(crate) fn generate_name(object: &mut Value) -> bool {
    let base = fields::text(object, "/metadata/generateName");
    if base.is_empty() || !fields::text(object, "/metadata/name").is_empty() {
        return false;
    }
    let mut end = base.len().min(LONGEST_BASE);
    while !base.is_char_boundary(end) {
        end -= 1;
    }
    let mut rng = rand::rng();
    let suffix = (0..SUFFIX).map(|_| char::from(ALPHABET[rng.random_range(0..ALPHABET.len())]));
    let name: String = base[..end].chars().chain(suffix).collect();
    fields::set(object, "/metadata/name", name);
    true
}

/// Prepares a new object by the rules of its kind.
pub(crate) fn create(kind: &Kind, ctx: &Ctx<'_>, object: &mut Value) -> Result<(), Status> {
    let rules = kind.strategy.rules();
    if kind.has_status() && !rules.keeps_status {
        fields::remove(object, "/status");
    }
    if !matches!(rules.generation, Generation::Never | Generation::SpecLater) {
        fields::set(object, "/metadata/generation", 1);
    }
    disabled_fields::remove(rules.disabled_fields, object);
    if !rules.pod_spec.is_empty() {
        disabled_fields::remove_from_pod(object, rules.pod_spec);
    }
    kind.strategy.prepare_create(ctx, object);
    canonical(kind, object)
}

/// Prepares a changed object by the rules of its kind.
pub(crate) fn update(
    kind: &Kind,
    ctx: &Ctx<'_>,
    object: &mut Value,
    old: &Value,
) -> Result<(), Status> {
    let rules = kind.strategy.rules();
    for path in ["/metadata/creationTimestamp", "/metadata/namespace"] {
        fields::copy(object, old, path);
    }
    keep_deletion(object, old);
    fields::copy(object, old, "/metadata/generation");
    if fields::text(object, "/metadata/uid").is_empty() {
        fields::copy(object, old, "/metadata/uid");
    }
    reset(kind, ctx, object, old);
    let mut is_counted = false;
    if rules.counts_disabled_fields {
        let mut whole = object.clone();
        canonical(kind, &mut whole)?;
        is_counted = counts(rules.generation, &whole, old);
    }
    disabled_fields::remove(rules.disabled_fields, object);
    if !rules.pod_spec.is_empty() {
        disabled_fields::remove_from_pod(object, rules.pod_spec);
    }
    kind.strategy.prepare_update(ctx, object, old);
    canonical(kind, object)?;
    if *ctx.subresource == Subresource::Status {
        return Ok(());
    }
    let form = |object| kind.strategy.validated_form(object);
    is_counted |= match form(&*object).zip(form(old)) {
        Some(((_, new), (_, old))) => counts(rules.generation, &new, &old),
        None => counts(rules.generation, object, old),
    };
    if is_counted {
        let generation = fields::integer(old, "/metadata/generation").unwrap_or(0);
        fields::set(object, "/metadata/generation", generation + 1);
    }
    Ok(())
}

/// Keeps the deletion fields of the stored object if an update omits them. Validation rejects other values.
fn keep_deletion(object: &mut Value, old: &Value) {
    let (ends, grace) = ("/metadata/deletionTimestamp", "/metadata/deletionGracePeriodSeconds");
    if fields::has(old, ends) {
        fields::copy(object, old, ends);
    }
    if !fields::has(object, grace) {
        fields::copy(object, old, grace);
    }
}

/// Restores the fields that the written subresource does not cover.
fn reset(kind: &Kind, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
    if !kind.has_status() {
        return;
    }
    if *ctx.subresource != Subresource::Status {
        if *ctx.subresource != Subresource::Approval {
            fields::copy(object, old, "/status");
        }
        return;
    }
    if let (Some(new), Some(old)) = (object.as_object_mut(), old.as_object()) {
        let is_written = |key: &str| matches!(key, "status" | "metadata");
        new.retain(|key, value| is_written(key) || old.get(key) == Some(value));
        for (key, value) in old.iter().filter(|(key, _)| *key != "status") {
            new.entry(key).or_insert_with(|| value.clone());
        }
    }
    let rules = kind.strategy.rules();
    if rules.status_reset_fields == api::patch::ResetFields::AllButStatus {
        for key in rules.status_kept_metadata {
            fields::copy(object, old, &format!("/metadata/{key}"));
        }
    }
}

/// Whether a change increments `metadata.generation`.
fn counts(generation: Generation, new: &Value, old: &Value) -> bool {
    if matches!(generation, Generation::Never | Generation::Fixed) {
        return false;
    }
    let also = match generation {
        Generation::SpecAndAnnotations => "/metadata/annotations",
        Generation::SpecAndLabels => "/metadata/labels",
        _ => "/spec",
    };
    if fields::find(new, also) != fields::find(old, also) {
        return true;
    }
    let (Some(new), Some(old)) = (new.as_object(), old.as_object()) else { return false };
    let counted = |key: &str| match key {
        "metadata" | "apiVersion" | "kind" => false,
        "status" => generation == Generation::AllButMetadata,
        _ => true,
    };
    let keys = new.keys().chain(old.keys()).filter(|key| counted(key));
    let mut keys = keys;
    keys.any(|key| new.get(key) != old.get(key))
}

/// Converts an object to its canonical stored form.
pub(crate) fn canonical(kind: &Kind, object: &mut Value) -> Result<(), Status> {
    if kind.custom.is_some() {
        return Ok(());
    }
    let value = codec::canonicalize(kind.ty(), object.take());
    *object = value.map_err(|error| Status::internal(&error.to_string()))?;
    if let Some(map) = object.as_object_mut() {
        let gvk = kind.gvk();
        map.insert("apiVersion".into(), gvk.api_version().into());
        map.insert("kind".into(), gvk.kind.into());
    }
    Ok(())
}

/// Validates an object; 422 with all errors.
pub(crate) async fn validate(
    call: &Call,
    ctx: &Ctx<'_>,
    new: &Value,
    old: Option<&Value>,
) -> Result<(), Status> {
    let forbidden = call.kind.strategy.validate_in_cluster(ctx, new, old).await?;
    let form = |object: &Value| call.kind.strategy.validated_form(object);
    let namespaced = call.kind.resource.namespaced;
    let is_status = *ctx.subresource == Subresource::Status;
    let mut errors: Vec<FieldError> = match (old, form(new)) {
        (None, Some((gvk, new))) => api::validation::object_create(gvk, namespaced, &new),
        (None, None) => api::validation::object_create(ctx.gvk(), namespaced, new),
        (Some(old), Some((gvk, new))) => {
            let old = form(old).map_or_else(|| old.clone(), |(_, old)| old);
            api::validation::object_update(gvk, &new, &old, is_status)
        }
        (Some(old), None) => api::validation::object_update(ctx.gvk(), new, old, is_status),
    };
    if let Some(custom) = &call.kind.custom {
        if old.is_some() {
            // Upstream validates changes of metadata twice.
            errors.extend(errors.clone());
        }
        let write = match old {
            None => api::schema::Write::Create,
            Some(old) if *ctx.subresource == Subresource::Status => api::schema::Write::Status(old),
            Some(old) => api::schema::Write::Update(old),
        };
        let findings = custom.version().validate(new, write, errors, &api::schema::rules::Compiler);
        errors = findings.errors;
        findings.warnings.into_iter().for_each(|warning| call.warn(warning));
    }
    errors.extend(super::empty_lists::validate(call, ctx, new));
    errors.extend(call.kind.strategy.validate(ctx, new, old));
    errors.splice(..0, forbidden);
    if errors.is_empty() {
        let advice = match ctx.subresource {
            Subresource::None | Subresource::Scale => {
                let mut advice = api::warnings::object(ctx.gvk(), new, old);
                advice.extend(call.kind.strategy.warnings(ctx, new, old));
                // Operators copy annotations of custom resources to Pods.
                if call.kind.custom.is_none() {
                    let pod_spec = call.kind.strategy.rules().pod_spec;
                    advice.extend(api::placement::warnings(ctx.gvk().kind, pod_spec, new));
                }
                advice
            }
            Subresource::Status => api::warnings::status(ctx.gvk(), new),
            _ => Vec::new(),
        };
        advice.into_iter().for_each(|warning| call.warn(warning));
        if *ctx.subresource != Subresource::Status {
            let unapplied =
                crate::pod_fields::warnings(call.kind.strategy.rules().pod_spec, new, old);
            unapplied.into_iter().for_each(|warning| call.warn(warning));
        }
        return Ok(());
    }
    super::empty_lists::show(call, &mut errors);
    let resource = &call.kind.resource;
    let name = fields::text(new, "/metadata/name");
    let group = call.kind.strategy.rules().group_in_errors.unwrap_or(resource.group);
    Err(Status::invalid(group, resource.kind, name, errors))
}

/// Whether a write may keep its managed fields [apart](crate::managers), unless the client has sent some.
pub(crate) fn may_be_apart(call: &Call, dry_run: bool) -> bool {
    !dry_run && call.kind.converter.is_none() && !admission::has_extensions(call)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_generated_name_has_a_random_end() {
        let mut object = json!({"metadata": {"generateName": "web-"}});
        assert!(generate_name(&mut object));
        let name = fields::text(&object, "/metadata/name");
        assert!(name.starts_with("web-") && name.len() == 9, "{name}");
        let mut named = json!({"metadata": {"generateName": "web-", "name": "x"}});
        assert!(!generate_name(&mut named));
    }

    #[test]
    fn only_a_changed_spec_counts() {
        let old = json!({"metadata": {"labels": {}}, "spec": {"a": 1}, "status": {}});
        let labelled = json!({"metadata": {"labels": {"x": "y"}}, "spec": {"a": 1}, "status": {}});
        let changed = json!({"metadata": {"labels": {}}, "spec": {"a": 2}, "status": {}});
        assert!(!counts(Generation::Spec, &labelled, &old));
        assert!(counts(Generation::Spec, &changed, &old));
        assert!(!counts(Generation::Never, &changed, &old));
    }
}
