//! Containers, init containers and ephemeral containers.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text},
    meta,
    shared::pod_spec::{
        context::Context, env, handlers, ports, probes, resources, security_context, volume_mounts,
    },
    status::{Errors, Path},
};

const HANDLERS: [&str; 4] = ["exec", "httpGet", "tcpSocket", "sleep"];

const NOT_EPHEMERAL: [&str; 9] = [
    "lifecycle",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "ports",
    "resources",
    "resizePolicy",
    "restartPolicy",
    "restartPolicyRules",
];

/// Validates regular containers.
pub(crate) fn containers(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("containers");
    let all = list(ctx.spec, "containers");
    if all.is_empty() {
        errors.required(&path, "");
        return;
    }
    let mut seen = BTreeSet::new();
    for (at, container) in all.iter().enumerate() {
        let path = path.index(at);
        common(ctx, container, &path, errors);
        let name = text(container, "name");
        if !seen.insert(name) {
            errors.duplicate(&path.child("name"), name);
        }
        lifecycle(ctx, container, &path, errors);
        probes::validate(container, &path, errors);
        restart(container, &path, errors);
    }
    ports::validate_host_ports(all, &path, errors);
}

/// Validates init containers, including sidecars.
pub(crate) fn init_containers(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let all = path.child("initContainers");
    let running = list(ctx.spec, "containers").iter().map(|c| text(c, "name"));
    let mut seen: BTreeSet<&str> = running.collect();
    for (at, container) in list(ctx.spec, "initContainers").iter().enumerate() {
        let path = all.index(at);
        common(ctx, container, &path, errors);
        let name = text(container, "name");
        if seen.contains(name) {
            errors.duplicate(&path.child("name"), name);
        } else if !name.is_empty() {
            seen.insert(name);
        }
        if has(container, "restartPolicy") {
            restart(container, &path, errors);
        } else {
            restart_policy(container, &path, errors);
        }
        if text(container, "restartPolicy") == "Always" {
            lifecycle(ctx, container, &path, errors);
            probes::validate(container, &path, errors);
        } else {
            for (at, policy) in list(container, "resizePolicy").iter().enumerate() {
                if policy["restartPolicy"] == "RestartContainer" {
                    let why =
                        "must not be set to 'RestartContainer' for non-sidecar initContainers";
                    errors.invalid(
                        &path.child("resizePolicy").index(at).child("restartPolicy"),
                        "RestartContainer",
                        why,
                    );
                }
            }
            for key in ["lifecycle", "livenessProbe", "readinessProbe", "startupProbe"] {
                if has(container, key) {
                    let why = "may not be set for init containers without restartPolicy=Always";
                    errors.forbidden(&path.child(key), why);
                }
            }
        }
        let alone = std::slice::from_ref(container);
        ports::validate_host_ports(alone, &all, errors);
    }
}

/// Validates ephemeral containers.
pub(crate) fn ephemeral_containers(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("ephemeralContainers");
    let others = ["containers", "initContainers"];
    let others = others.iter().flat_map(|key| list(ctx.spec, key)).map(|c| text(c, "name"));
    let mut seen: BTreeSet<&str> = others.collect();
    for (at, container) in list(ctx.spec, "ephemeralContainers").iter().enumerate() {
        let path = path.index(at);
        common(ctx, container, &path, errors);
        let name = text(container, "name");
        if !seen.insert(name) {
            errors.duplicate(&path.child("name"), name);
        }
        validate_image_blanks(container, &path, errors);
        let target = text(container, "targetContainerName");
        let exists = list(ctx.spec, "containers")
            .iter()
            .chain(list(ctx.spec, "initContainers"))
            .any(|c| text(c, "name") == target);
        if !target.is_empty() && !exists {
            errors.not_found(&path.child("targetContainerName"), target, "");
        }
        for key in NOT_EPHEMERAL {
            let value = get(container, key);
            let empty = value.is_null()
                || key == "resources" && value.as_object().is_some_and(serde_json::Map::is_empty)
                || value.as_array().is_some_and(Vec::is_empty);
            if !empty {
                let why = "cannot be set for an Ephemeral Container";
                errors.forbidden(&path.child(key), why);
            }
        }
        let mounts = path.child("volumeMounts");
        for (index, mount) in list(container, "volumeMounts").iter().enumerate() {
            for key in ["subPath", "subPathExpr"] {
                if !text(mount, key).is_empty() {
                    let path = mounts.index(index);
                    let why = "cannot be set for an Ephemeral Container";
                    errors.forbidden(&path.child(key), why);
                }
            }
        }
    }
}

/// Validates fields that all containers have.
fn common(ctx: &Context<'_>, container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let name = text(container, "name");
    if name.is_empty() {
        errors.required(&path.child("name"), "");
    } else {
        errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
    }
    // A space is valid: templates have it as a placeholder, which is replaced before Pods are created.
    if text(container, "image").is_empty() {
        errors.required(&path.child("image"), "");
    }
    let policy = path.child("terminationMessagePolicy");
    match text(container, "terminationMessagePolicy") {
        "" => errors.required(&policy, ""),
        other => errors.one_of(&policy, other, &["File", "FallbackToLogsOnError"]),
    }
    ports::validate(container, path, errors);
    env::env(ctx, container, path, errors);
    env::env_from(container, path, errors);
    volume_mounts::mounts(ctx, container, path, errors);
    volume_mounts::devices(ctx, container, path, errors);
    let policy = path.child("imagePullPolicy");
    match text(container, "imagePullPolicy") {
        "" => errors.required(&policy, ""),
        other => errors.one_of(&policy, other, &["Always", "IfNotPresent", "Never"]),
    }
    resources::requirements(ctx, get(container, "resources"), &path.child("resources"), errors);
    resize(ctx, container, path, errors);
    security_context::container(container, path, errors);
    if text(container, "/securityContext/procMount") == "Unmasked" && ctx.spec["hostUsers"] != false
    {
        errors.invalid(
            &path.child("securityContext.procMount"),
            "Unmasked",
            "`hostUsers` must be false to use `Unmasked`",
        );
    }
}

fn resize(ctx: &Context<'_>, container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let under = path.child("resizePolicy");
    let mut seen = BTreeSet::new();
    for (at, policy) in list(container, "resizePolicy").iter().enumerate() {
        let path = under.index(at);
        let resource = text(policy, "resourceName");
        if !seen.insert(resource) {
            errors.duplicate(&path, resource);
        }
        let restart = text(policy, "restartPolicy");
        if ctx.spec["restartPolicy"] == "Never" && restart != "NotRequired" {
            errors.invalid(
                &under,
                restart,
                "must be 'NotRequired' when pod `restartPolicy` is 'Never'",
            );
        }
        let known = ["NotRequired", "RestartContainer"];
        for (value, known) in
            [(resource, ["cpu", "memory"]), (text(policy, "restartPolicy"), known)]
        {
            match value {
                "" => errors.required(&under, ""),
                value => errors.one_of(&under, value, &known),
            }
        }
    }
}

fn restart_policy(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let at = path.child("restartPolicy");
    let rules = list(container, "restartPolicyRules");
    if has(container, "restartPolicy") {
        errors.one_of(&at, text(container, "restartPolicy"), &["Always", "Never", "OnFailure"]);
    } else if !rules.is_empty() {
        errors.required(&at, "must specify restartPolicy when restart rules are used");
    }
}

/// Validates the restart policy and its rules.
fn restart(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    restart_policy(container, path, errors);
    let rules = list(container, "restartPolicyRules");
    let path = path.child("restartPolicyRules");
    if rules.len() > 20 {
        errors.too_many(&path, rules.len(), 20);
    }
    for (at, rule) in rules.iter().enumerate() {
        let path = path.index(at);
        let known = ["Restart", "RestartAllContainers"];
        errors.one_of(&path.child("action"), text(rule, "action"), &known);
        let codes = get(rule, "exitCodes");
        let under = path.child("exitCodes");
        if codes.is_null() {
            errors.required(&under, "must be specified");
            continue;
        }
        errors.one_of(&under.child("operator"), text(codes, "operator"), &["In", "NotIn"]);
        if list(codes, "values").len() > 255 {
            errors.too_many(&under.child("values"), list(codes, "values").len(), 255);
        }
    }
}

fn lifecycle(ctx: &Context<'_>, container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let hooks = get(container, "lifecycle");
    let path = path.child("lifecycle");
    for key in ["postStart", "preStop"] {
        let hook = get(hooks, key);
        if hook.is_null() {
            continue;
        }
        let path = path.child(key);
        handlers::validate(hook, &HANDLERS, &path, errors);
        // Only the first of several handlers is validated.
        let is_first = HANDLERS.into_iter().find(|key| has(hook, key)) == Some("sleep");
        if let Some(seconds) = integer(get(hook, "sleep"), "seconds").filter(|_| is_first) {
            let grace = integer(ctx.spec, "terminationGracePeriodSeconds").unwrap_or(30);
            if seconds < 0 || seconds > grace {
                let why = format!(
                    "must be non-negative and less than terminationGracePeriodSeconds ({grace})"
                );
                errors.invalid(&path.child("sleep"), seconds, &why);
            }
        }
    }
}

/// Images of Pods, unlike those of templates, can't have spaces around them.
pub(crate) fn validate_image_blanks(container: &Value, path: &Path<'_>, errors: &mut Errors) {
    let image = text(container, "image");
    if image.trim() != image {
        errors.invalid(&path.child("image"), image, "must not have leading or trailing whitespace");
    }
}
