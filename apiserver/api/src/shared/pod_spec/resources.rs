//! Resource requests and limits, and device claims.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{entries, entry, get, has, list, text},
    meta,
    quantity::Quantity,
    shared::{pod_spec::context::Context, resource_list},
    status::{Errors, Path},
};

/// Validates the resources of a container.
pub(crate) fn requirements(
    ctx: &Context<'_>,
    resources: &Value,
    path: &Path<'_>,
    errors: &mut Errors,
) {
    amounts(resources, container_name, path, errors);
    container_claims(ctx, resources, path, errors);
}

fn amounts(
    resources: &Value,
    check_name: fn(&str, &Path<'_>, &mut Errors),
    path: &Path<'_>,
    errors: &mut Errors,
) {
    let (limits, requests) = (get(resources, "limits"), get(resources, "requests"));
    let (mut cpu_or_memory, mut huge) = (false, false);
    let under = path.child("limits");
    for (name, value) in entries(resources, "limits") {
        let path = under.key(name);
        check_name(name, &path, errors);
        resource_list::validate_quantity(name, value, &path, errors);
        if name.starts_with("hugepages-") {
            huge = true;
            resource_list::validate_huge_pages(name, value, &path, errors);
        }
        cpu_or_memory |= matches!(name.as_str(), "cpu" | "memory");
    }
    let under = path.child("requests");
    for (name, value) in entries(resources, "requests") {
        let path = under.key(name);
        check_name(name, &path, errors);
        resource_list::validate_quantity(name, value, &path, errors);
        within_limit(name, value, entry(limits, name), &under, errors);
        if name.starts_with("hugepages-") {
            huge = true;
            resource_list::validate_huge_pages(name, value, &path, errors);
        }
        cpu_or_memory |= matches!(name.as_str(), "cpu" | "memory");
    }
    // A limit without a request is also the request.
    missing_limits(limits, requests, &path.child("limits"), errors);
    if huge && !cpu_or_memory {
        errors.forbidden(path, "HugePages require cpu or memory");
    }
}

fn within_limit(name: &str, value: &Value, limit: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (Some(request), Some(limit)) =
        (resource_list::quantity(value), resource_list::quantity(limit))
    else {
        return;
    };
    let fixed = !resource_list::is_native(name) || name.starts_with("hugepages-");
    if fixed && request != limit {
        let why = format!("must be equal to {name} limit of {limit}");
        errors.invalid(path, value.clone(), &why);
    } else if !fixed && request > limit {
        let why = format!("must be less than or equal to {name} limit of {limit}");
        errors.invalid(path, value.clone(), &why);
    }
}

fn missing_limits(limits: &Value, requests: &Value, path: &Path<'_>, errors: &mut Errors) {
    let names = requests.as_object().into_iter().flat_map(serde_json::Map::keys);
    for name in names {
        let fixed = !resource_list::is_native(name) || name.starts_with("hugepages-");
        if fixed && entry(limits, name).is_null() {
            errors.required(path, "Limit must be set for non overcommitable resources");
        }
    }
}

fn container_claims(ctx: &Context<'_>, resources: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("claims");
    let mut seen = BTreeSet::new();
    for (at, claim) in list(resources, "claims").iter().enumerate() {
        let path = path.index(at);
        let (name, request) = (text(claim, "name"), text(claim, "request"));
        if name.is_empty() {
            errors.required(&path, "");
        } else {
            if !request.is_empty() {
                let messages = meta::dns1123_label(request);
                errors.invalid_each(&path.child("request"), request, messages);
            }
            // A claim and one of its requests can't be listed together.
            let part = format!("{name}/");
            let key = if request.is_empty() { name.to_owned() } else { format!("{part}{request}") };
            let overlaps = seen.iter().any(|other: &String| {
                *other == key || other == name || request.is_empty() && other.starts_with(&part)
            });
            if overlaps {
                errors.duplicate(&path, key.clone());
            }
            seen.insert(key);
            if !ctx.claims.contains(name) {
                let known: Vec<&str> = ctx.claims.iter().copied().collect();
                let why = if known.is_empty() {
                    "must be one of the names in pod.spec.resourceClaims which is empty".to_owned()
                } else {
                    let known = known.join(", ");
                    format!("must be one of the names in pod.spec.resourceClaims: {known}")
                };
                errors.not_found(&path, name, &why);
            }
        }
    }
}

/// Validates the device claims of a Pod.
pub(crate) fn claims(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    if ctx.is_mirror && !list(ctx.spec, "resourceClaims").is_empty() {
        return errors.forbidden(&Path::new("[]"), "static pods do not support resource claims");
    }
    let path = path.child("resourceClaims");
    let mut seen = BTreeSet::new();
    for (at, claim) in list(ctx.spec, "resourceClaims").iter().enumerate() {
        let path = path.index(at);
        let name = text(claim, "name");
        if name.is_empty() {
            errors.required(&path.child("name"), "");
        } else if !seen.insert(name) {
            errors.duplicate(&path.child("name"), name);
        } else {
            errors.invalid_each(&path.child("name"), name, meta::dns1123_label(name));
        }
        let (direct, template) =
            (has(claim, "resourceClaimName"), has(claim, "resourceClaimTemplateName"));
        if direct == template {
            let why = if direct {
                "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
            } else {
                "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`"
            };
            let go = |key: &str| get(claim, key).to_string();
            let value = format!(
                "{{\"Name\":{},\"ResourceClaimName\":{},\"ResourceClaimTemplateName\":{}}}",
                Value::from(name),
                go("resourceClaimName"),
                go("resourceClaimTemplateName")
            );
            errors.invalid_raw(&path, value, why);
        }
        for key in ["resourceClaimName", "resourceClaimTemplateName"] {
            if let Some(name) = get(claim, key).as_str() {
                errors.invalid_each(&path.child(key), name, meta::dns1123_subdomain(name));
            }
        }
    }
}

/// Validates pod-level resources.
pub(crate) fn pod_level(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let resources = get(ctx.spec, "resources");
    if resources.is_null() {
        return;
    }
    let path = path.child("resources");
    if text(ctx.spec, "/os/name") == "windows" {
        return errors.forbidden(&path, "may not be set for a windows pod");
    }
    if has(resources, "claims") {
        let why = "claims may not be set for Resources at pod-level";
        errors.forbidden(&path.child("claims"), why);
    }
    amounts(resources, pod_level_name, &path, errors);
    container_claims(ctx, resources, &path, errors);
    aggregate(ctx, resources, &path, errors);
}

/// Checks that pod-level requests cover those of the containers, and that no container has a higher limit than the Pod.
fn aggregate(ctx: &Context<'_>, resources: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in ["requests", "limits"] {
        for (name, value) in entries(resources, key)
            .filter(|(name, _)| key == "requests" || name.starts_with("hugepages-"))
        {
            if let Some(sum) = total(ctx.spec, key, name)
                && resource_list::quantity(value).is_some_and(|own| own < sum)
            {
                let why =
                    format!("must be greater than or equal to aggregate container {key} of {sum}");
                errors.invalid(&path.child(key).key(name), value.clone(), &why);
            }
        }
    }
    let under = path.child("containers");
    for (at, container) in list(ctx.spec, "containers").iter().enumerate() {
        let limits = get(get(container, "resources"), "limits");
        for (name, pod_limit) in entries(resources, "limits") {
            let (Some(limit), Some(pod_limit)) =
                (resource_list::quantity(entry(limits, name)), resource_list::quantity(pod_limit))
            else {
                continue;
            };
            if limit > pod_limit {
                let why = format!("must be less than or equal to pod limits of {pod_limit}");
                let value = entry(limits, name).clone();
                errors.invalid(&under.index(at).key(name).child("limits"), value, &why);
            }
        }
    }
}

fn pod_level_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    let messages = resource_list::name_errors(name);
    if messages.is_empty() && !matches!(name, "cpu" | "memory") && !name.starts_with("hugepages-") {
        errors.not_supported(path, name, &["cpu", "hugepages-", "memory"]);
    }
    errors.invalid_each(path, name, messages);
}

fn container_name(name: &str, path: &Path<'_>, errors: &mut Errors) {
    errors.invalid_each(path, name, resource_list::container_name_errors(name));
}

/// Validates the overhead of a Pod, by the rules for limits.
pub(crate) fn overhead(overhead: &Value, path: &Path<'_>, errors: &mut Errors) {
    if !overhead.is_null() {
        amounts(&serde_json::json!({"limits": overhead}), container_name, path, errors);
    }
}

/// The most that the containers of a Pod request or may use at one time; `None` if none names the resource.
pub(crate) fn total(spec: &Value, key: &str, name: &str) -> Option<Quantity> {
    let of = |container: &Value| resource_list::quantity(&container["resources"][key][name]);
    let (mut sidecars, mut peak) = (None, None);
    for container in list(spec, "initContainers") {
        let running = of(container).into_iter().chain(sidecars).reduce(Quantity::plus);
        peak = peak.max(running);
        if container["restartPolicy"] == "Always" {
            sidecars = running;
        }
    }
    peak.max(list(spec, "containers").iter().filter_map(of).chain(sidecars).reduce(Quantity::plus))
}
