//! The operating system of a Pod, user namespaces, and HostProcess containers of Windows.

use serde_json::Value;

use crate::{
    fields::{flag, get, has, list, text},
    shared::pod_spec::context::Context,
    status::{Errors, Path},
};

/// Fields with containers.
const CONTAINERS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// Validates the operating system, and the fields that it doesn't support.
pub(crate) fn os(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let os = get(ctx.spec, "os");
    if os.is_null() {
        return;
    }
    let under = path.child("os");
    match text(os, "name") {
        "" => errors.required(&under.child("name"), ""),
        "linux" => linux(ctx, path, errors),
        "windows" => windows(ctx.spec, path, errors),
        other => errors.not_supported(&under, other, &["linux", "windows"]),
    }
}

fn linux(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    let why = "windows options cannot be set for a linux pod";
    if !get(ctx.spec, "/securityContext/windowsOptions").is_null() {
        let under = path.child("securityContext");
        errors.forbidden(&under.child("windowsOptions"), why);
    }
    for key in CONTAINERS {
        let under = path.child(key);
        for (index, container) in list(ctx.spec, key).iter().enumerate() {
            if !get(container, "/securityContext/windowsOptions").is_null() {
                let under = under.index(index);
                let under = under.child("securityContext");
                errors.forbidden(&under.child("windowsOptions"), why);
            }
        }
    }
}

fn host_process(holder: &Value) -> Option<bool> {
    get(holder, "/securityContext/windowsOptions/hostProcess").as_bool()
}

/// Validates HostProcess containers: either all containers or none have to be, and they need the host's network.
pub(crate) fn windows_host_process(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let whole = host_process(spec);
    let (mut has_host_process, mut has_other) = (false, false);
    for key in CONTAINERS {
        let under = path.child(key);
        for (index, container) in list(spec, key).iter().enumerate() {
            let own = host_process(container);
            if let (Some(whole), Some(own)) = (whole, own)
                && whole != own
            {
                let under = under.index(index);
                let under = under.child("securityContext");
                let under = under.child("windowsOptions");
                let why = format!(
                    "pod hostProcess value must be identical if both are specified, was {whole}"
                );
                errors.invalid(&under.child("hostProcess"), own, &why);
            }
            match own.or(whole) {
                Some(true) => has_host_process = true,
                _ => has_other = true,
            }
        }
    }
    if has_host_process && has_other {
        let why = "If pod contains any hostProcess containers then all containers must be \
                   HostProcess containers";
        errors.invalid(path, "", why);
    }
    if has_host_process && !flag(spec, "hostNetwork") {
        let why = "hostNetwork must be true if pod contains any hostProcess containers";
        errors.invalid(&path.child("hostNetwork"), false, why);
    }
}

/// Validates a Pod with its own user namespace, which can't share other namespaces with the host.
pub(crate) fn host_users(ctx: &Context<'_>, path: &Path<'_>, errors: &mut Errors) {
    if get(ctx.spec, "hostUsers").as_bool() != Some(false) {
        return;
    }
    let why = "when `hostUsers` is false";
    for (key, shown) in
        [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")]
    {
        if flag(ctx.spec, key) {
            errors.forbidden(&path.child(shown), why);
        }
    }
    for key in CONTAINERS {
        let under = path.child(key);
        for (index, container) in list(ctx.spec, key).iter().enumerate() {
            if !list(container, "volumeDevices").is_empty() {
                errors.forbidden(&under.index(index).child("volumeDevices"), why);
            }
        }
    }
}

/// Fields of a Pod's security context that only Linux has.
const LINUX_POD: [&str; 11] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "fsGroup",
    "fsGroupChangePolicy",
    "sysctls",
    "runAsUser",
    "runAsGroup",
    "supplementalGroups",
    "supplementalGroupsPolicy",
    "seLinuxChangePolicy",
];

/// Fields of a container's security context that only Linux has.
const LINUX_CONTAINER: [&str; 10] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
    "runAsUser",
    "runAsGroup",
];

fn windows(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mut forbid = |holder: &Value, keys: &[&str], path: &Path<'_>| {
        for key in keys.iter().filter(|key| has(holder, key)) {
            errors.forbidden(&path.child(key), "cannot be set for a windows pod");
        }
    };
    forbid(spec, &["hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"], path);
    forbid(&spec["securityContext"], &LINUX_POD, &path.child("securityContext"));
    for key in CONTAINERS {
        for (at, container) in list(spec, key).iter().enumerate() {
            forbid(
                &container["securityContext"],
                &LINUX_CONTAINER,
                &path.child(key).index(at).child("securityContext"),
            );
        }
    }
}
