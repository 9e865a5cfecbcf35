//! Validation of a Pod's status.

use std::collections::HashSet;

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text},
    go_text, meta,
    shared::addresses,
    status::{Errors, FieldError, Path},
};

pub(super) fn validate(new: &Value, old: &Value, errors: &mut Errors) {
    let (status, before, path) = (get(new, "status"), get(old, "status"), Path::new("status"));
    let under = path.child("conditions");
    for (at, condition) in list(status, "conditions").iter().enumerate() {
        generation(condition, &under.index(at), errors);
        let kind = text(condition, "type");
        errors.invalid_each(&under.index(at).child("Type"), kind, meta::qualified_name(kind));
    }
    let node = text(status, "nominatedNodeName");
    if !node.is_empty() && node != text(before, "nominatedNodeName") {
        let at = path.child("nominatedNodeName");
        errors.invalid_each(&at, node, meta::dns1123_subdomain(node));
        if has(old, "/spec/nodeName") {
            errors.forbidden(&at, "may not be set on pods that are already bound to a node");
        }
    }
    generation(status, &path, errors);
    if has(before, "qosClass") {
        errors.immutable(&path.child("qosClass"), &status["qosClass"], &before["qosClass"]);
    }
    super::container_statuses::validate(new, errors);
    claims(new, &path.child("resourceClaimStatuses"), errors);
    extended_claim(new, &path.child("extendedResourceClaimStatus"), errors);
    for key in ["podIPs", "hostIPs"] {
        if status[key] != before[key] {
            ips(list(status, key), &path.child(key), errors);
        }
    }
    if let Some(first) = list(status, "hostIPs").first().map(|one| text(one, "ip"))
        && first != text(status, "hostIP")
    {
        errors.invalid(&path.child("hostIPs[0].ip"), first, "must be equal to `hostIP`");
    }
}

fn generation(holder: &Value, path: &Path<'_>, errors: &mut Errors) {
    if let Some(number) = integer(holder, "observedGeneration").filter(|number| *number < 0) {
        errors.invalid(&path.child("observedGeneration"), number, "must be a non-negative integer");
    }
}

fn ips(all: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let ips: Vec<&str> = all.iter().map(|one| text(one, "ip")).collect();
    for (at, ip) in ips.iter().enumerate() {
        addresses::validate_ip(ip, &path.index(at), errors);
    }
    if ips.len() < 2 {
        return;
    }
    let invalid = ips.iter().position(|ip| !addresses::is_ip(ip));
    if let Some(at) = invalid {
        let why =
            format!("failed to check for dual stack with error:invalid IP[{at}]: {}", ips[at]);
        errors.push(FieldError::internal(&path.to_string(), &why));
    }
    if invalid.is_some() || ips.len() > 2 || ips[0].contains('.') == ips[1].contains('.') {
        errors.invalid_raw(
            path,
            go_text::shown_list("io.k8s.api.core.v1.PodIP", all),
            "may specify no more than one IP for each IP family",
        );
    }
}

fn claims(pod: &Value, path: &Path<'_>, errors: &mut Errors) {
    let known: HashSet<&str> =
        list(pod, "/spec/resourceClaims").iter().map(|claim| text(claim, "name")).collect();
    let mut seen = HashSet::new();
    for (at, claim) in list(pod, "/status/resourceClaimStatuses").iter().enumerate() {
        let (path, name) = (path.index(at), text(claim, "name"));
        if !known.contains(name) {
            errors.invalid(
                &path.child("name"),
                name,
                "must match the name of an entry in `spec.resourceClaims`",
            );
        }
        if !seen.insert(name) {
            errors.duplicate(&path.child("name"), name);
        }
        if let Some(name) = claim["resourceClaimName"].as_str() {
            errors.invalid_each(
                &path.child("resourceClaimName"),
                name,
                meta::dns1123_subdomain(name),
            );
        }
    }
}

fn extended_claim(pod: &Value, path: &Path<'_>, errors: &mut Errors) {
    let status = get(pod, "/status/extendedResourceClaimStatus");
    if status.is_null() {
        return;
    }
    let (mappings, under) = (list(status, "requestMappings"), path.child("requestMappings"));
    if mappings.is_empty() {
        errors.required(&under, "at least one request mapping is required");
    }
    let keys = ["containerName", "resourceName", "requestName"];
    let mut seen = HashSet::new();
    for (at, mapping) in mappings.iter().enumerate() {
        let at = under.index(at);
        let [name, resource, request] = keys.map(|key| text(mapping, key));
        let mut containers =
            list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers"));
        match containers.find(|container| container["name"] == name) {
            None => {
                let why = "must match the name of an entry in spec.initContainers.name or \
                           spec.containers.name";
                errors.invalid(&at.child("containerName"), name, why);
            }
            Some(container) if container["resources"]["requests"][resource].is_null() => {
                let why = "must match the extended resource name of an entry in \
                           spec.initContainers.resources.requests or \
                           spec.containers.resources.requests";
                errors.invalid(&at.child("resourceName"), resource, why);
            }
            Some(_) => {}
        }
        errors.invalid_each(&path.child("requestName"), request, meta::dns1123_label(request));
        if !seen.insert(mapping) {
            for key in keys {
                errors.duplicate(&at.child(key), text(mapping, key));
            }
        }
    }
    let at = path.child("resourceClaimName");
    match text(status, "resourceClaimName") {
        "" => errors.required(&at, ""),
        name => errors.invalid_each(&at, name, meta::dns1123_subdomain(name)),
    }
}
