//! Annotations of Pods and Pod templates that have a meaning: mirror Pods, the cost of deletion, and predecessors of
//! the fields for tolerations, seccomp and AppArmor.

use serde_json::{Value, json};

use crate::{
    codec::{self, ContentType},
    fields::{entries, entry, get, has, list, text},
    shared::{taints, volume_files},
    status::{Errors, Path},
};

/// Prefix of the annotations with AppArmor profiles, before the name of a container.
const APP_ARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";
/// Prefix of the annotations with seccomp profiles, before the name of a container.
pub(crate) const SECCOMP_PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";
pub(crate) const POD_SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
const MIRROR: &str = "kubernetes.io/config.mirror";
const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
const TOLERATIONS: &str = "scheduler.alpha.kubernetes.io/tolerations";

const CONTAINERS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

pub(crate) fn is_mirror(pod: &Value) -> bool {
    !entry(get(pod, "/metadata/annotations"), MIRROR).is_null()
}

/// Validates the annotations of a Pod or template; `path` is that of their holder.
pub(crate) fn validate(pod: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("annotations");
    for (key, value) in entries(pod, "/metadata/annotations") {
        let value = value.as_str().unwrap_or_default();
        match key.as_str() {
            MIRROR if text(pod, "/spec/nodeName").is_empty() => {
                errors.invalid(
                    &path.key(key),
                    value,
                    "must set spec.nodeName if mirror pod annotation is set",
                );
            }
            DELETION_COST if !is_deletion_cost(value) => {
                errors.invalid(&path.key(key), value, "must be a 32bit integer");
            }
            TOLERATIONS if !value.is_empty() => tolerations(value, &path, errors),
            key if key == POD_SECCOMP || key.starts_with(SECCOMP_PREFIX) => {
                seccomp(value, &path.child(key), errors)
            }
            key => {
                if let Some(container) = key.strip_prefix(APP_ARMOR_PREFIX) {
                    app_armor(get(pod, "spec"), container, value, &path.key(key), errors);
                }
            }
        }
    }
}

/// Whether a text is a 32-bit integer without a plus sign or leading zeros.
fn is_deletion_cost(text: &str) -> bool {
    text == "0" || !text.starts_with(['+', '0']) && text.parse::<i32>().is_ok()
}

fn tolerations(json: &str, path: &Path<'_>, errors: &mut Errors) {
    match codec::parse(json.as_bytes(), ContentType::Json) {
        Ok((all, _)) => {
            taints::validate_tolerations(list(&all, ""), &path.child(TOLERATIONS), errors)
        }
        Err(codec::Error::Syntax(why)) => errors.invalid(path, TOLERATIONS, &why),
        Err(error) => errors.invalid(path, TOLERATIONS, &error.to_string()),
    }
}

fn seccomp(profile: &str, path: &Path<'_>, errors: &mut Errors) {
    match profile.strip_prefix("localhost/") {
        Some(file) => volume_files::validate_relative_path(file, path, errors),
        None if matches!(profile, "runtime/default" | "docker/default" | "unconfined") => {}
        None => errors.invalid(path, profile, "must be a valid seccomp profile"),
    }
}

fn app_armor(spec: &Value, container: &str, profile: &str, path: &Path<'_>, errors: &mut Errors) {
    if !CONTAINERS.iter().flat_map(|key| list(spec, key)).any(|one| one["name"] == container) {
        errors.invalid(path, container, "container not found");
    }
    if !matches!(profile, "" | "runtime/default" | "unconfined")
        && !profile.starts_with("localhost/")
    {
        errors.invalid(path, profile, &format!("invalid AppArmor profile name: {profile:?}"));
    }
}

/// Checks that the profiles in the annotations and in the fields of a new Pod or a template agree; `path` is that of
/// the spec.
pub(crate) fn validate_profiles_agree(pod: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (spec, annotations) = (get(pod, "spec"), get(pod, "/metadata/annotations"));
    let is_profile = |key: &String| {
        key == POD_SECCOMP || key.starts_with(SECCOMP_PREFIX) || key.starts_with(APP_ARMOR_PREFIX)
    };
    if !annotations.as_object().is_some_and(|all| all.keys().any(is_profile)) {
        return;
    }
    let (seccomp, app_armor) =
        ("/securityContext/seccompProfile", "/securityContext/appArmorProfile");
    let at = path.child("securityContext.seccompProfile");
    agree("seccomp", entry(annotations, POD_SECCOMP), get(spec, seccomp), &at, errors);
    for key in CONTAINERS {
        let path = path.child(key);
        for (index, container) in list(spec, key).iter().enumerate() {
            let path = path.index(index);
            let annotation =
                |prefix| entry(annotations, &format!("{prefix}{}", text(container, "name")));
            let at = path.child("securityContext.seccompProfile");
            agree("seccomp", annotation(SECCOMP_PREFIX), get(container, seccomp), &at, errors);
            if text(spec, "/os/name") != "windows" {
                let field = container.pointer(app_armor).unwrap_or(get(spec, app_armor));
                let at = path.child("securityContext.appArmorProfile");
                agree("apparmor", annotation(APP_ARMOR_PREFIX), field, &at, errors);
            }
        }
    }
}

fn agree(module: &str, annotation: &Value, field: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(annotation) = annotation.as_str() else { return };
    let (key, what) = match (text(field, "type"), annotation.strip_prefix("localhost/")) {
        ("Localhost", Some(name)) if field["localhostProfile"] != name => {
            ("localhostProfile", "profile")
        }
        ("RuntimeDefault", _) if module == "seccomp" && annotation == "docker/default" => return,
        ("RuntimeDefault", _) if annotation != "runtime/default" => ("type", "type"),
        ("Unconfined", _) if annotation != "unconfined" => ("type", "type"),
        ("Localhost", None) => ("type", "type"),
        _ => return,
    };
    errors.forbidden(
        &path.child(key),
        &format!("{module} {what} in annotation and field must match"),
    );
}

/// Validates the changed annotations of a Pod. Those of mirror Pods and AppArmor profiles are immutable.
pub(crate) fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "/metadata/annotations"), get(old, "/metadata/annotations"));
    if now == before {
        return;
    }
    let changed = entries(before, "").filter(|(key, value)| entry(now, key) != *value);
    let added = entries(now, "").filter(|(key, _)| entry(before, key).is_null());
    let changes =
        changed.map(|(key, _)| (key, "remove or update")).chain(added.map(|(key, _)| (key, "add")));
    for (key, verb) in changes {
        let what = match key.as_str() {
            MIRROR => "mirror pod annotation",
            key if key.starts_with(APP_ARMOR_PREFIX) => "AppArmor annotations",
            _ => continue,
        };
        errors.forbidden(
            &Path::new("metadata.annotations").key(key),
            &format!("may not {verb} {what}"),
        );
    }
    validate(new, &Path::new("metadata"), errors);
}

/// Converts an AppArmor annotation to the value of the field; `None` if it is invalid.
pub(crate) fn app_armor_field(annotation: &str) -> Option<Value> {
    match annotation {
        "runtime/default" => Some(json!({"type": "RuntimeDefault"})),
        "unconfined" => Some(json!({"type": "Unconfined"})),
        _ => {
            let name = annotation.strip_prefix("localhost/").filter(|name| !name.is_empty())?;
            Some(json!({"type": "Localhost", "localhostProfile": name}))
        }
    }
}

/// The AppArmor annotation of a container that has no profile of its own, unless the Pod's profile says the same.
pub(crate) fn sole_app_armor_annotation<'a>(
    metadata: &'a Value,
    spec: &Value,
    container: &Value,
) -> Option<&'a str> {
    let field = "/securityContext/appArmorProfile";
    let annotation = metadata
        .get("annotations")?
        .get([APP_ARMOR_PREFIX, text(container, "name")].concat())?
        .as_str()?;
    let is_redundant = has(container, field)
        || app_armor_field(annotation).is_some_and(|profile| profile == *get(spec, field));
    (!is_redundant).then_some(annotation)
}

/// Warns about an AppArmor annotation that decides the profile of a container; `path` is that of the metadata.
pub(crate) fn app_armor_warning(
    metadata: &Value,
    spec: &Value,
    container: &Value,
    path: &str,
) -> Option<String> {
    sole_app_armor_annotation(metadata, spec, container).map(|_| {
        let name = text(container, "name");
        format!("{path}.annotations[{APP_ARMOR_PREFIX}{name}]: deprecated since v1.30; use the \"appArmorProfile\" field instead")
    })
}
