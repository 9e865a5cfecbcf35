//! Warnings about a Pod spec and the annotations beside it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_json::Value;

use crate::{
    fields::{entries, get, integer, list, text},
    shared::{
        addresses, deprecated_labels, node_selector,
        pod_spec::{
            affinity::{PREFERRED, REQUIRED},
            annotations::{POD_SECCOMP, SECCOMP_PREFIX, app_armor_warning},
            volumes,
        },
        resource_list,
    },
};

/// Annotations that were replaced by fields, and what to do about them.
const OUTDATED: [(&str, &str); 3] = [
    (
        "scheduler.alpha.kubernetes.io/critical-pod",
        "non-functional in v1.16+; use the \"priorityClassName\" field instead",
    ),
    (
        "security.alpha.kubernetes.io/sysctls",
        "non-functional in v1.11+; use the \"sysctls\" field instead",
    ),
    (
        "security.alpha.kubernetes.io/unsafe-sysctls",
        "non-functional in v1.11+; use the \"sysctls\" field instead",
    ),
];

pub(crate) fn warnings(
    metadata: &Value,
    spec: &Value,
    meta_path: &str,
    path: &str,
    out: &mut Vec<String>,
) {
    annotations(metadata, spec, meta_path, out);
    self::spec(spec, path, out);
}

fn annotations(metadata: &Value, spec: &Value, path: &str, out: &mut Vec<String>) {
    let annotations = get(metadata, "annotations");
    if !entries(annotations, "").any(|(key, _)| key.contains(".kubernetes.io/")) {
        return;
    }
    let mut warn = |key: &str, what: &str| {
        if annotations.get(key).is_some() {
            out.push(format!("{path}.annotations[{key}]: {what}"));
        }
    };
    for (key, what) in OUTDATED {
        warn(key, what);
    }
    let seccomp = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
    if get(spec, "/securityContext/seccompProfile").is_null() {
        warn(POD_SECCOMP, seccomp);
    }
    for (_, _, container) in containers(spec) {
        let name = text(container, "name");
        if get(container, "/securityContext/seccompProfile").is_null() {
            warn(&format!("{SECCOMP_PREFIX}{name}"), seccomp);
        }
    }
    out.extend(
        containers(spec).filter_map(|(_, _, one)| app_armor_warning(metadata, spec, one, path)),
    );
}

/// The containers of all kinds, with the name of their list and their index.
fn containers(spec: &Value) -> impl Iterator<Item = (&'static str, usize, &Value)> {
    let keys = ["initContainers", "containers", "ephemeralContainers"];
    let of = |key| list(spec, key).iter().enumerate().map(move |(at, one)| (key, at, one));
    keys.into_iter().flat_map(of)
}

fn spec(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (key, _) in entries(spec, "nodeSelector") {
        if let Some(why) = deprecated_labels::warning(key) {
            out.push(format!("{path}.nodeSelector[{key}]: {why}"));
        }
    }
    if let Some(given) = spec.get("affinity") {
        affinity(given, &format!("{path}.affinity"), out);
    }
    spread(spec, path, out);
    repeated(spec, path, out);
    addresses(spec, path, out);
    volumes::warnings(spec, path, out);
    for (key, index, container) in containers(spec) {
        self::container(container, format_args!("{path}.{key}[{index}]"), out);
    }
    ports(spec, path, out);
    for (name, value) in entries(spec, "overhead").filter(|(name, _)| resource_list::is_bytes(name))
    {
        out.extend(resource_list::fractional_bytes_warning(
            format_args!("{path}.overhead[{name}]"),
            value,
        ));
    }
    if get(spec, "terminationGracePeriodSeconds").as_i64().is_some_and(|seconds| seconds < 0) {
        let what = "must be >= 0; negative values are invalid and will be treated as 1";
        out.push(format!("{path}.terminationGracePeriodSeconds: {what}"));
    }
}

fn affinity(affinity: &Value, path: &str, out: &mut Vec<String>) {
    let node = get(affinity, "nodeAffinity");
    let under = format!("{path}.nodeAffinity");
    node_selector::warnings(
        get(node, &format!("/{REQUIRED}")),
        &format!("{under}.{REQUIRED}"),
        out,
    );
    for (index, one) in list(node, &format!("/{PREFERRED}")).iter().enumerate() {
        let path = format!("{under}.{PREFERRED}[{index}].preference");
        node_selector::term_warnings(get(one, "preference"), &path, out);
    }
    for key in ["podAffinity", "podAntiAffinity"] {
        let pod = get(affinity, &format!("/{key}"));
        for (index, term) in list(pod, &format!("/{REQUIRED}")).iter().enumerate() {
            null_selector(term, &format!("{path}.{key}.{REQUIRED}[{index}]"), out);
        }
        for (index, one) in list(pod, &format!("/{PREFERRED}")).iter().enumerate() {
            let path = format!("{path}.{key}.{PREFERRED}[{index}].podAffinityTerm");
            null_selector(get(one, "podAffinityTerm"), &path, out);
        }
    }
}

fn null_selector(holder: &Value, path: &str, out: &mut Vec<String>) {
    if get(holder, "labelSelector").is_null() {
        let what = "a null labelSelector results in matching no pod";
        out.push(format!("{path}.labelSelector: {what}"));
    }
}

fn spread(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (index, one) in list(spec, "topologySpreadConstraints").iter().enumerate() {
        let path = format!("{path}.topologySpreadConstraints[{index}]");
        if let Some(why) = deprecated_labels::warning(text(one, "topologyKey")) {
            let key = text(one, "topologyKey");
            out.push(format!("{path}.topologyKey: {key} is {why}"));
        }
        null_selector(one, &path, out);
    }
}

/// Warns about repeated host aliases and pull secrets, and pull secrets without a name.
fn repeated(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (key, field) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut seen = BTreeSet::new();
        for (index, value) in list(spec, key).iter().map(|one| text(one, field)).enumerate() {
            if !seen.insert(value) {
                out.push(format!("{path}.{key}[{index}].{field}: duplicate {field} {value:?}"));
            }
        }
    }
    for (index, secret) in list(spec, "imagePullSecrets").iter().enumerate() {
        if text(secret, "name").is_empty() {
            out.push(format!("{path}.imagePullSecrets[{index}].name: invalid empty name \"\""));
        }
    }
}

fn addresses(spec: &Value, path: &str, out: &mut Vec<String>) {
    for (index, server) in list(spec, "/dnsConfig/nameservers").iter().enumerate() {
        let path = format!("{path}.dnsConfig.nameservers[{index}]");
        out.extend(addresses::ip_warning(&path, server.as_str().unwrap_or_default()));
    }
    for (index, alias) in list(spec, "hostAliases").iter().enumerate() {
        out.extend(addresses::ip_warning(
            &format!("{path}.hostAliases[{index}].ip"),
            text(alias, "ip"),
        ));
    }
}

fn container(container: &Value, path: fmt::Arguments<'_>, out: &mut Vec<String>) {
    for key in ["limits", "requests"] {
        let amounts = get(get(container, "resources"), key).as_object();
        for (name, value) in
            amounts.into_iter().flatten().filter(|(name, _)| resource_list::is_bytes(name))
        {
            out.extend(resource_list::fractional_bytes_warning(
                format_args!("{path}.resources.{key}[{name}]"),
                value,
            ));
        }
    }
    let mut seen: Vec<&str> = Vec::new();
    for (index, variable) in list(container, "env").iter().enumerate() {
        let name = text(variable, "name");
        // A variable can extend the previous one.
        let extends = || {
            let (reference, value) = (format!("$({name})"), text(variable, "value"));
            get(variable, "valueFrom").is_null() && value != reference && value.contains(&reference)
        };
        if seen.contains(&name) && !extends() {
            out.push(format!(
                "{path}.env[{index}]: hides previous definition of {name:?}, which may be dropped \
                 when using apply"
            ));
        }
        seen.push(name);
    }
}

/// Warns about ports that are defined twice in all containers, or whose names are.
fn ports(spec: &Value, path: &str, out: &mut Vec<String>) {
    let mut all = Vec::new();
    for (key, index, container) in containers(spec) {
        for (at, port) in list(container, "ports").iter().enumerate() {
            all.push((fmt::from_fn(move |f| write!(f, "{path}.{key}[{index}].ports[{at}]")), port));
        }
    }
    for (at, (here, port)) in all.iter().enumerate() {
        let (ip, host_port) = (text(port, "hostIP"), integer(port, "hostPort").unwrap_or(0));
        let (name, protocol) = (text(port, "name"), text(port, "protocol"));
        let number = integer(port, "containerPort").unwrap_or(0);
        if !ip.is_empty() && host_port == 0 {
            out.push(format!(
                "{here}: hostIP set without hostPort: {{Name:{name} HostPort:0 \
                 ContainerPort:{number} Protocol:{protocol} HostIP:{ip}}}"
            ));
        }
        for (there, other) in &all[..at] {
            let same = integer(other, "containerPort") == Some(number)
                && text(other, "protocol") == protocol;
            let (other_ip, other_port) =
                (text(other, "hostIP"), integer(other, "hostPort").unwrap_or(0));
            let how = if !same {
                continue;
            } else if (other_ip, other_port) == (ip, host_port) {
                "duplicate"
            } else if host_port == 0 || other_port == 0 {
                "overlapping"
            } else if host_port == other_port && ip.is_empty() != other_ip.is_empty() {
                "dangerously ambiguous"
            } else {
                continue;
            };
            out.push(format!("{here}: {how} port definition with {there}"));
        }
    }
    let mut names = BTreeMap::new();
    for (here, port) in &all {
        match text(port, "name") {
            "" => {}
            name => match names.get(name) {
                Some(there) => out.push(format!(
                    "{here}: duplicate port name {name:?} with {there}, services and probes that \
                     select ports by name will use {there}"
                )),
                None => _ = names.insert(name, here),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pod_specs_have_upstreams_warnings() {
        let pod = json!({"containers": [{"name": "c",
            "env": [{"name": "A"}, {"name": "A"}],
            "resources": {"limits": {"memory": "1500m"}},
            "ports": [{"containerPort": 80, "protocol": "TCP", "hostIP": "fd00:0::2"}]}],
            "topologySpreadConstraints": [{"topologyKey": "k"}],
            "hostAliases": [{"ip": "fd00:0::1"}]});
        let mut out = Vec::new();
        spec(&pod, "spec", &mut out);
        assert_eq!(
            out,
            [
                "spec.topologySpreadConstraints[0].labelSelector: a null labelSelector results in \
             matching no pod",
                "spec.hostAliases[0].ip: IPv6 address \"fd00:0::1\" should be in RFC 5952 canonical \
             format (\"fd00::1\")",
                "spec.containers[0].resources.limits[memory]: fractional byte value \"1500m\" is \
             invalid, must be an integer",
                "spec.containers[0].env[1]: hides previous definition of \"A\", which may be \
             dropped when using apply",
                "spec.containers[0].ports[0]: hostIP set without hostPort: {Name: HostPort:0 \
             ContainerPort:80 Protocol:TCP HostIP:fd00:0::2}",
            ]
        );
    }
}
