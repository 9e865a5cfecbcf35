//! Validation of a whole Pod spec.

use serde_json::Value;

use crate::{
    fields::{flag, get, has, integer, list, text, texts},
    meta,
    shared::{
        addresses, metadata,
        pod_spec::{
            affinity, containers, context::Context, dns, gates, operating_system, resources,
            security_context, topology_spread, volumes,
        },
        taints,
    },
    status::{Errors, Path},
};

pub(crate) fn validate(spec: &Value, is_mirror: bool, path: &Path<'_>, errors: &mut Errors) {
    let claims = list(spec, "resourceClaims").iter().map(|claim| text(claim, "name"));
    let mut ctx = Context {
        spec,
        is_mirror,
        volumes: std::collections::BTreeMap::new(),
        claims: claims.filter(|name| !name.is_empty()).collect(),
    };
    volumes::validate(&mut ctx, path, errors);
    resources::claims(&ctx, path, errors);
    containers::containers(&ctx, path, errors);
    containers::init_containers(&ctx, path, errors);
    containers::ephemeral_containers(&ctx, path, errors);
    resources::pod_level(&ctx, path, errors);
    restart_policy(spec, path, errors);
    dns::policy(spec, path, errors);
    metadata::validate_labels(spec, "nodeSelector", path, errors);
    security_context::pod(&ctx, path, errors);
    pull_secrets(spec, path, errors);
    affinity::validate(get(spec, "affinity"), &path.child("affinity"), errors);
    dns::config(spec, path, errors);
    gates::readiness_gates(spec, path, errors);
    gates::scheduling_gates(spec, path, errors);
    topology_spread::validate(spec, path, errors);
    operating_system::windows_host_process(spec, path, errors);
    operating_system::host_users(&ctx, path, errors);
    names_and_deadline(spec, path, errors);
    taints::validate_tolerations(list(spec, "tolerations"), &path.child("tolerations"), errors);
    host_aliases(spec, path, errors);
    classes_and_overhead(spec, path, errors);
    operating_system::os(&ctx, path, errors);
    gates::scheduling_group(spec, path, errors);
}

fn restart_policy(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let at = path.child("restartPolicy");
    match text(spec, "restartPolicy") {
        "" => errors.required(&at, ""),
        policy => errors.one_of(&at, policy, &["Always", "OnFailure", "Never"]),
    }
}

fn pull_secrets(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("imagePullSecrets");
    for (at, secret) in list(spec, "imagePullSecrets").iter().enumerate() {
        let is_named = secret.as_object().is_some_and(|map| map.keys().all(|key| key == "name"));
        if !is_named {
            errors.invalid(&path.index(at), secret.clone(), "only name may be set");
        }
    }
}

fn names_and_deadline(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["serviceAccountName", "nodeName"] {
        let name = text(spec, key);
        if !name.is_empty() {
            errors.invalid_each(&path.child(key), name, meta::dns1123_subdomain(name));
        }
    }
    if let Some(seconds) = integer(spec, "activeDeadlineSeconds") {
        errors.in_range(&path.child("activeDeadlineSeconds"), seconds, 1, i64::from(i32::MAX));
    }
    for key in ["hostname", "subdomain"] {
        let name = text(spec, key);
        if !name.is_empty() {
            errors.invalid_each(&path.child(key), name, meta::dns1123_label(name));
        }
    }
    if has(spec, "hostnameOverride") {
        let name = text(spec, "hostnameOverride");
        let at = path.child("hostnameOverride");
        for key in ["setHostnameAsFQDN", "hostNetwork"].into_iter().filter(|key| flag(spec, key)) {
            errors.forbidden(&at, &format!("may not be specified when {key} is true"));
        }
        if name.len() > 64 {
            errors.too_long(&at, 64);
        }
        errors.invalid_each(&at, name, meta::dns1123_subdomain(name));
    }
}

fn host_aliases(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("hostAliases");
    for (at, alias) in list(spec, "hostAliases").iter().enumerate() {
        let path = path.index(at);
        addresses::validate_ip(text(alias, "ip"), &path.child("ip"), errors);
        for (at, host) in texts(alias, "hostnames").into_iter().enumerate() {
            errors.invalid_each(
                &path.child("hostnames").index(at),
                host,
                meta::dns1123_subdomain(host),
            );
        }
    }
}

fn classes_and_overhead(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["priorityClassName", "runtimeClassName"] {
        if let Some(name) = get(spec, key).as_str() {
            errors.invalid_each(&path.child(key), name, meta::dns1123_subdomain(name));
        }
    }
    if has(spec, "preemptionPolicy") {
        let known = ["PreemptLowerPriority", "Never"];
        errors.required_one_of(
            &path.child("preemptionPolicy"),
            text(spec, "preemptionPolicy"),
            &known,
        );
    }

    resources::overhead(get(spec, "overhead"), &path.child("overhead"), errors);
}
