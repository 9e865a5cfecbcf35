//! Validation of CustomResourceDefinitions on create and update.
//!
//! Field paths match upstream, which validates an internal type: if all versions have the same
//! schema, errors are at `spec.validation.openAPIV3Schema`, otherwise at
//! `spec.versions[0].schema.openAPIV3Schema`. The same applies to subresources, printer columns and
//! selectable fields.
//!
//! Defaulting of the spec and validation of metadata are in the tables of all kinds.

mod conversion;
mod cost;
mod defaults;
mod json_schema;
mod lists;
mod names;
mod parts;
mod rules;
mod schema;
mod spec;
mod structural;
#[cfg(test)]
mod tests;
mod warnings;

use serde_json::{Value, json};

use super::{
    approval::{self, Approval},
    report::Report,
    rules::Engine,
    validate::Findings,
};
use crate::{fields, meta, status::FieldError};

/// Condition of a definition that serves requests.
const ESTABLISHED: &str = "Established";

/// Validates a definition on create, or on update of `old`.
pub fn validate(definition: &Value, old: Option<&Value>, engine: &dyn Engine) -> Findings {
    let mut report = Report::default();
    let text = |path: &str| fields::text(definition, path);
    let name = format!("{}.{}", text("/spec/names/plural"), text("/spec/group"));
    if old.is_none() && !meta::name(definition).is_empty() && meta::name(definition) != name {
        let why = "must be spec.names.plural+\".\"+spec.group";
        report.add(|| FieldError::invalid("metadata.name", meta::name(definition), why));
    }
    spec::check(definition, old, engine, &mut report);
    if let Some(old) = old {
        immutable(definition, old, &mut report);
    }
    accepted_names(definition, &mut report);
    stored_versions(definition, &mut report);
    approved(definition, old, &mut report);
    if fields::flag(definition, "/spec/preserveUnknownFields") {
        let why = "cannot set to true, set x-kubernetes-preserve-unknown-fields to true in \
                   spec.versions[*].schema instead";
        report.add(|| FieldError::invalid("spec.preserveUnknownFields", true, why));
    }
    let errors = report.into_errors();
    let warnings = if errors.is_empty() { warnings::of(definition, old) } else { Vec::new() };
    Findings { errors, warnings }
}

/// Validates an update of the status subresource.
pub fn validate_status(definition: &Value) -> Vec<FieldError> {
    let mut report = Report::default();
    accepted_names(definition, &mut report);
    report.into_errors()
}

/// Resets the status of a new definition.
pub fn prepare_create(definition: &mut Value) {
    definition["status"] = json!({
        "acceptedNames": {"kind": "", "plural": ""},
        "conditions": null,
        "storedVersions": null,
    });
    record_storage_version(definition);
}

/// Restores the status on update and records the storage version.
pub fn prepare_update(definition: &mut Value, old: &Value) {
    fields::copy(definition, old, "/status");
    record_storage_version(definition);
}

/// Adds the storage version to `status.storedVersions`.
fn record_storage_version(definition: &mut Value) {
    let versions = fields::list(definition, "/spec/versions").iter();
    let Some(storage) = versions.into_iter().find(|version| fields::flag(version, "/storage"))
    else {
        return;
    };
    let name = fields::text(storage, "/name").to_owned();
    let mut stored = fields::list(definition, "/status/storedVersions").to_vec();
    if !stored.iter().any(|known| known == &name) {
        stored.push(name.into());
        fields::set(definition, "/status/storedVersions", stored);
    }
}

/// Returns whether a condition is true.
pub(super) fn is_true(definition: &Value, condition: &str) -> bool {
    fields::list(definition, "/status/conditions").iter().any(|known| {
        fields::text(known, "/type") == condition && fields::text(known, "/status") == "True"
    })
}

/// Validates immutable fields. Scope and kind are immutable once the definition is established.
fn immutable(definition: &Value, old: &Value, report: &mut Report) {
    let established = is_true(old, ESTABLISHED);
    for (path, always) in [
        ("/spec/scope", false),
        ("/spec/names/kind", false),
        ("/spec/group", true),
        ("/spec/names/plural", true),
    ] {
        let new = fields::text(definition, path);
        if (always || established) && new != fields::text(old, path) {
            let field = path[1..].replace('/', ".");
            report.add(|| FieldError::invalid(&field, new, "field is immutable"));
        }
    }
}

fn accepted_names(definition: &Value, report: &mut Report) {
    if let Some(accepted) = definition.pointer("/status/acceptedNames") {
        names::check(accepted, "status.acceptedNames", report);
    }
}

/// Validates `status.storedVersions`: objects may exist in any former storage version.
fn stored_versions(definition: &Value, report: &mut Report) {
    const FIELD: &str = "status.storedVersions";
    let stored = fields::texts(definition, "/status/storedVersions");
    let shown = || definition.pointer("/status/storedVersions").cloned().unwrap_or_default();
    if stored.is_empty() {
        report.add(|| FieldError::invalid(FIELD, shown(), "must have at least one stored version"));
        return;
    }
    let versions = fields::list(definition, "/spec/versions");
    let name = |version| -> &str { fields::text(version, "/name") };
    let mut unmatched = stored.clone();
    for version in versions {
        // A stored version matches only the first of several versions with its name.
        let is_stored = unmatched.contains(&name(version));
        unmatched.retain(|stored| *stored != name(version));
        if fields::flag(version, "/storage") && !is_stored {
            let why = format!("must have the storage version {}", name(version));
            report.add(|| FieldError::invalid(FIELD, shown(), &why));
        }
    }
    for (at, stored) in stored.into_iter().enumerate() {
        if !versions.iter().any(|version| name(version) == stored) {
            let why = format!(
                "missing from spec.versions; {stored} was previously a storage version, and must \
                 remain in spec.versions until a storage migration ensures no data remains \
                 persisted in {stored} and removes {stored} from status.storedVersions"
            );
            report.add(|| FieldError::invalid(&format!("{FIELD}[{at}]"), stored, &why));
        }
    }
}

/// Validates the API approval of protected groups, unless its state is unchanged.
fn approved(definition: &Value, old: Option<&Value>, report: &mut Report) {
    let (state, why) = approval::state(definition);
    let before = old.map(|old| approval::state(old).0);
    if !approval::is_protected(fields::text(definition, "/spec/group")) || before == Some(state) {
        return;
    }
    let field = format!("metadata.annotations[{}]", approval::ANNOTATION);
    let written = meta::annotation(definition, approval::ANNOTATION).unwrap_or_default();
    match state {
        Approval::Missing => report.add(|| FieldError::required(&field, &why)),
        Approval::Invalid => report.add(|| FieldError::invalid(&field, written, &why)),
        Approval::Bypassed | Approval::Approved => {}
    }
}
