//! Validation of the statuses of a Pod's containers: their users, and the health of their devices.

use std::collections::HashSet;

use serde_json::Value;

use crate::{
    fields::{entry, get, has, integer, list, text},
    status::{Errors, Path},
};

/// Bytes of the message about the health of a device.
const MAX_MESSAGE: usize = 1024;

pub(super) fn validate(pod: &Value, errors: &mut Errors) {
    let path = Path::new("status");
    for (key, containers) in [
        ("containerStatuses", Some("/spec/containers")),
        ("initContainerStatuses", Some("/spec/initContainers")),
        ("ephemeralContainerStatuses", None),
    ] {
        let path = path.child(key);
        for (at, status) in list(get(pod, "status"), key).iter().enumerate() {
            let path = path.index(at);
            user(
                get(status, "/user/linux"),
                text(pod, "/spec/os/name"),
                &path.child("user.linux"),
                errors,
            );
            let (allocated, path) =
                (list(status, "allocatedResourcesStatus"), path.child("allocatedResourcesStatus"));
            let Some(containers) = containers else {
                if !allocated.is_empty() {
                    errors.forbidden(&path, "must not be specified in container status");
                }
                continue;
            };
            let container = list(pod, containers).iter().find(|one| one["name"] == status["name"]);
            for (at, resource) in allocated.iter().enumerate() {
                if let Some(container) = container {
                    resource_name(
                        pod,
                        container,
                        text(resource, "name"),
                        &path.index(at).child("name"),
                        errors,
                    );
                }
                health(list(resource, "resources"), &path.index(at).child("resources"), errors);
            }
        }
    }
}

fn user(linux: &Value, os: &str, path: &Path<'_>, errors: &mut Errors) {
    if linux.is_null() {
        return;
    }
    if os == "windows" {
        return errors.forbidden(path, "cannot be set for a windows pod");
    }
    let max_group = i64::from(i32::MAX);
    errors.in_range(&path.child("uid"), integer(linux, "uid").unwrap_or(0), 0, u32::MAX.into());
    errors.in_range(&path.child("gid"), integer(linux, "gid").unwrap_or(0), 0, max_group);
    for (at, group) in list(linux, "supplementalGroups").iter().enumerate() {
        errors.in_range(
            &path.child("supplementalGroups").index(at),
            group.as_i64().unwrap_or(0),
            0,
            max_group,
        );
    }
}

/// Checks that the container requests the resource, or the devices of the claim.
fn resource_name(pod: &Value, container: &Value, name: &str, path: &Path<'_>, errors: &mut Errors) {
    let is_requested = |name| !entry(get(container, "/resources/requests"), name).is_null();
    let Some(reference) = name.strip_prefix("claim:") else {
        if !is_requested(name) {
            errors.invalid(path, name, "must match one of the container's resource requests");
        }
        return;
    };
    let (claim, request) = reference.split_once('/').unwrap_or((reference, ""));
    let is_claimed = list(container, "/resources/claims")
        .iter()
        .any(|one| text(one, "name") == claim && text(one, "request") == request);
    let extended = get(pod, "/status/extendedResourceClaimStatus");
    let is_mapped = extended["resourceClaimName"] == claim
        && list(extended, "requestMappings").iter().any(|one| {
            one["containerName"] == container["name"]
                && one["requestName"] == request
                && is_requested(text(one, "resourceName"))
        });
    if !is_claimed && !is_mapped {
        let why = "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' \
                   when container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty";
        errors.invalid(path, name, why);
    }
}

fn health(devices: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for (at, device) in devices.iter().enumerate() {
        let path = path.index(at);
        errors.one_of(
            &path.child("health"),
            text(device, "health"),
            &["Healthy", "Unhealthy", "Unknown"],
        );
        if has(device, "message") && text(device, "message").is_empty() {
            errors.required(&path.child("message"), "must be non-empty if specified");
        } else if text(device, "message").len() > MAX_MESSAGE {
            errors.too_long(&path.child("message"), MAX_MESSAGE);
        }
        if !seen.insert(text(device, "resourceID")) {
            errors.duplicate(&path.child("resourceID"), text(device, "resourceID"));
        }
    }
}
