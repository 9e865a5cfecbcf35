//! Pod Security Standard `baseline`: rejects known privilege escalations.

use std::collections::BTreeSet;

use serde_json::Value;

use super::policy::{Level, Policy};
use super::violation::{Violation, containers, list, named, quoted};
use crate::fields;

/// Capabilities that can be added; the runtime grants them by default.
const CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];
/// Safe sysctls, which affect only the Pod, with the first version that allows them.
const SYSCTLS: [(&str, u64); 14] = [
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_wmem", 32),
    ("net.ipv4.tcp_notsent_lowat", 37),
    ("net.ipv4.tcp_slow_start_after_idle", 37),
];
/// SELinux types, with the first version that allows them.
const SELINUX: [(&str, u64); 5] = [
    ("", 0),
    ("container_t", 0),
    ("container_init_t", 0),
    ("container_kvm_t", 0),
    ("container_engine_t", 31),
];
/// Prefix of the legacy AppArmor annotations.
const APPARMOR: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Checks a Pod. With `restricted`, checks that the stricter level repeats are left out.
pub(super) fn check(spec: &Value, annotations: &Value, policy: &Policy) -> Vec<Violation> {
    let (restricted, version) = (policy.level == Level::Restricted, policy.version);
    let mut found = Vec::new();
    found.extend(app_armor(spec, annotations));
    if !restricted || version < 22 {
        found.extend(capabilities(spec));
    }
    found.extend(namespaces(spec));
    if !restricted {
        found.extend(host_paths(spec));
    }
    found.extend(host_ports(spec));
    if version >= 34 {
        found.extend(probe_hosts(spec));
    }
    found.extend(privileged(spec));
    if version < 35 || !(restricted || spec["hostUsers"] == false) {
        found.extend(proc_mount(spec));
    }
    found.extend(selinux(spec, version));
    if version < 19 {
        found.extend(seccomp_annotations(spec, annotations));
    } else if !restricted {
        found.extend(seccomp(spec));
    }
    found.extend(sysctls(spec, version));
    found.extend(windows(spec));
    found
}

fn is_allowed(values: &[(&str, u64)], value: &str, version: u64) -> bool {
    values.iter().any(|(known, since)| *known == value && *since <= version)
}

fn app_armor(spec: &Value, annotations: &Value) -> Option<Violation> {
    let unconfined = |value: &Value| {
        fields::text(value, "/securityContext/appArmorProfile/type") == "Unconfined"
    };
    let (pod, names) = (unconfined(spec), named(spec, unconfined));
    let old = annotations.as_object().into_iter().flatten();
    let old: Vec<String> = old
        .filter(|(key, value)| {
            let value = value.as_str().unwrap_or_default();
            let confined =
                value.is_empty() || value == "runtime/default" || value.starts_with("localhost/");
            key.starts_with(APPARMOR) && !confined
        })
        .map(|(key, value)| format!("{key}=\"{}\"", value.as_str().unwrap_or_default()))
        .collect();
    let mut who = Vec::new();
    if pod {
        who.push("pod".to_owned());
    }
    if !names.is_empty() {
        who.push(list("container", &names));
    }
    if !old.is_empty() {
        who.push(if old.len() == 1 { "annotation" } else { "annotations" }.to_owned());
    }
    if who.is_empty() {
        return None;
    }
    let mut values: Vec<&str> = Vec::new();
    if pod || !names.is_empty() {
        values.push("Unconfined");
    }
    values.extend(old.iter().map(String::as_str));
    let reason = match values.len() {
        1 => "forbidden AppArmor profile",
        _ => "forbidden AppArmor profiles",
    };
    let detail =
        format!("{} must not set AppArmor profile type to {}", who.join(" and "), quoted(&values));
    Some(Violation::new(reason, detail))
}

fn capabilities(spec: &Value) -> Option<Violation> {
    let added = |container: &Value| -> Vec<String> {
        let added = fields::texts(container, "/securityContext/capabilities/add");
        added.into_iter().filter(|cap| !CAPABILITIES.contains(cap)).map(str::to_owned).collect()
    };
    let names = named(spec, |container| !added(container).is_empty());
    let caps: BTreeSet<String> = containers(spec).flat_map(added).collect();
    let caps: Vec<&str> = caps.iter().map(String::as_str).collect();
    let detail = format!(
        "{} must not include {} in securityContext.capabilities.add",
        list("container", &names),
        quoted(&caps)
    );
    (!names.is_empty()).then(|| Violation::new("non-default capabilities", detail))
}

fn namespaces(spec: &Value) -> Option<Violation> {
    let keys = ["hostNetwork", "hostPID", "hostIPC"];
    let set: Vec<String> = keys
        .into_iter()
        .filter(|key| fields::flag(spec, &format!("/{key}")))
        .map(|key| format!("{key}=true"))
        .collect();
    (!set.is_empty()).then(|| Violation::new("host namespaces", set.join(", ")))
}

fn host_paths(spec: &Value) -> Option<Violation> {
    let volumes = fields::list(spec, "/volumes").iter();
    let names: Vec<&str> = volumes
        .filter(|volume| fields::has(volume, "/hostPath"))
        .map(|volume| fields::text(volume, "/name"))
        .collect();
    (!names.is_empty()).then(|| Violation::new("hostPath volumes", list("volume", &names)))
}

fn host_ports(spec: &Value) -> Option<Violation> {
    let ports = |container: &Value| -> Vec<i64> {
        let ports = fields::list(container, "/ports").iter();
        ports.filter_map(|port| fields::integer(port, "/hostPort")).filter(|n| *n != 0).collect()
    };
    let names = named(spec, |container| !ports(container).is_empty());
    let all: BTreeSet<String> = containers(spec).flat_map(ports).map(|n| n.to_string()).collect();
    let verb = if names.len() == 1 { "uses" } else { "use" };
    let noun = if all.len() == 1 { "hostPort" } else { "hostPorts" };
    let all: Vec<String> = all.into_iter().collect();
    let detail = format!("{} {verb} {noun} {}", list("container", &names), all.join(", "));
    (!names.is_empty()).then(|| Violation::new("hostPort", detail))
}

fn probe_hosts(spec: &Value) -> Option<Violation> {
    let handlers = [
        "/livenessProbe",
        "/readinessProbe",
        "/startupProbe",
        "/lifecycle/postStart",
        "/lifecycle/preStop",
    ];
    let hosts = |container: &Value| -> Vec<String> {
        let paths = handlers.iter().flat_map(|handler| {
            [format!("{handler}/httpGet/host"), format!("{handler}/tcpSocket/host")]
        });
        let hosts = paths.map(|path| fields::text(container, &path).to_owned());
        hosts.filter(|host| !host.is_empty()).collect()
    };
    let names = named(spec, |container| !hosts(container).is_empty());
    let all: BTreeSet<String> = containers(spec).flat_map(hosts).collect();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    let verb = if names.len() == 1 { "uses" } else { "use" };
    let noun = if all.len() == 1 { "host" } else { "hosts" };
    let detail =
        format!("{} {verb} probe or lifecycle {noun} {}", list("container", &names), quoted(&all));
    (!names.is_empty()).then(|| Violation::new("probe or lifecycle host", detail))
}

fn privileged(spec: &Value) -> Option<Violation> {
    let names = named(spec, |container| fields::flag(container, "/securityContext/privileged"));
    let who = list("container", &names);
    let detail = format!("{who} must not set securityContext.privileged=true");
    (!names.is_empty()).then(|| Violation::new("privileged", detail))
}

pub(super) fn proc_mount(spec: &Value) -> Option<Violation> {
    let mount =
        |container: &Value| fields::text(container, "/securityContext/procMount").to_owned();
    let bad = |container: &Value| !matches!(mount(container).as_str(), "" | "Default");
    let names = named(spec, bad);
    let all: BTreeSet<String> = containers(spec).filter(|c| bad(c)).map(mount).collect();
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    let detail = format!(
        "{} must not set securityContext.procMount to {}",
        list("container", &names),
        quoted(&all)
    );
    (!names.is_empty()).then(|| Violation::new("procMount", detail))
}

fn selinux(spec: &Value, version: u64) -> Option<Violation> {
    let option = |value: &Value, key: &str| {
        fields::text(value, &format!("/securityContext/seLinuxOptions/{key}")).to_owned()
    };
    let bad = |value: &Value| {
        !is_allowed(&SELINUX, &option(value, "type"), version)
            || !option(value, "user").is_empty()
            || !option(value, "role").is_empty()
    };
    let names = named(spec, bad);
    let pod = bad(spec);
    if !pod && names.is_empty() {
        return None;
    }
    let who = match (pod, names.is_empty()) {
        (true, true) => "pod".to_owned(),
        (true, false) => format!("pod and {}", list("container", &names)),
        (false, _) => list("container", &names),
    };
    let holders: Vec<&Value> = std::iter::once(spec).chain(containers(spec)).collect();
    let types: BTreeSet<String> = holders
        .iter()
        .map(|value| option(value, "type"))
        .filter(|kind| !is_allowed(&SELINUX, kind, version))
        .collect();
    let types: Vec<&str> = types.iter().map(String::as_str).collect();
    let mut what = Vec::new();
    if !types.is_empty() {
        let noun = if types.len() == 1 { "type" } else { "types" };
        what.push(format!("{noun} {}", quoted(&types)));
    }
    for key in ["user", "role"] {
        if holders.iter().any(|value| !option(value, key).is_empty()) {
            what.push(format!("{key} may not be set"));
        }
    }
    let detail = format!("{who} set forbidden securityContext.seLinuxOptions: {}", what.join("; "));
    Some(Violation::new("seLinuxOptions", detail))
}

fn seccomp(spec: &Value) -> Option<Violation> {
    let unconfined =
        |value: &Value| fields::text(value, "/securityContext/seccompProfile/type") == "Unconfined";
    let (pod, names) = (unconfined(spec), named(spec, unconfined));
    let who = match (pod, names.is_empty()) {
        (false, true) => return None,
        (true, true) => "pod".to_owned(),
        (true, false) => format!("pod and {}", list("container", &names)),
        (false, false) => list("container", &names),
    };
    let detail =
        format!("{who} must not set securityContext.seccompProfile.type to \"Unconfined\"");
    Some(Violation::new("seccompProfile", detail))
}

/// Checks the annotations that preceded `seccompProfile`.
fn seccomp_annotations(spec: &Value, annotations: &Value) -> Option<Violation> {
    let domain = "seccomp.security.alpha.kubernetes.io";
    let keys = containers(spec).map(|c| format!("container.{domain}/{}", fields::text(c, "/name")));
    let forbidden = keys.chain([format!("{domain}/pod")]).filter_map(|key| {
        let value = annotations.get(&key)?.as_str()?;
        let is_confined = matches!(value, "runtime/default" | "docker/default")
            || value.starts_with("localhost/");
        (!is_confined).then(|| format!("{key}={value:?}"))
    });
    let mut forbidden: Vec<String> = forbidden.collect();
    forbidden.sort();
    let noun = if forbidden.len() == 1 { "annotation" } else { "annotations" };
    let detail = format!("forbidden {noun} {}", forbidden.join(", "));
    (!forbidden.is_empty()).then(|| Violation::new("seccompProfile", detail))
}

fn sysctls(spec: &Value, version: u64) -> Option<Violation> {
    let all = fields::list(spec, "/securityContext/sysctls").iter();
    let names: Vec<&str> = all
        .map(|sysctl| fields::text(sysctl, "/name"))
        .filter(|name| !is_allowed(&SYSCTLS, name, version))
        .collect();
    (!names.is_empty()).then(|| Violation::new("forbidden sysctls", names.join(", ")))
}

fn windows(spec: &Value) -> Option<Violation> {
    let host = |value: &Value| fields::flag(value, "/securityContext/windowsOptions/hostProcess");
    let (pod, names) = (host(spec), named(spec, host));
    let who = match (pod, names.is_empty()) {
        (false, true) => return None,
        (true, true) => "pod".to_owned(),
        (true, false) => format!("pod and {}", list("container", &names)),
        (false, false) => list("container", &names),
    };
    let detail = format!("{who} must not set securityContext.windowsOptions.hostProcess=true");
    Some(Violation::new("hostProcess", detail))
}
