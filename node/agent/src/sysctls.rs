//! The sysctls that a Pod may set, by the rules of upstream's `pkg/kubelet/sysctl`.

use k8s_openapi::api::core::v1::Pod;

/// Sysctls that are namespaced and cannot affect other Pods.
const SAFE: &[&str] = &[
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

#[derive(Clone, Copy)]
enum Namespace {
    Net,
    Ipc,
    Uts,
    User,
}

fn namespace(name: &str) -> Option<Namespace> {
    Some(match name.split_once('.')? {
        ("net", _) => Namespace::Net,
        ("user", _) => Namespace::User,
        ("kernel", "domainname") => Namespace::Uts,
        ("kernel", rest) if ["sem", "shm", "msg"].iter().any(|one| rest.starts_with(one)) => {
            Namespace::Ipc
        }
        ("fs", rest) if rest.starts_with("mqueue.") => Namespace::Ipc,
        _ => return None,
    })
}

/// A name with dots as separators. In one with slashes, a dot is part of a name: `net/ipv4/conf/eth0.1/forwarding`.
pub(crate) fn normalize(name: &str) -> String {
    if name.chars().find(|c| matches!(c, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    name.split('/').map(|part| part.replace('.', "/")).collect::<Vec<_>>().join(".")
}

/// The name of a namespaced sysctl, or a prefix with `*`.
#[derive(Clone, Debug, serde::Serialize)]
pub struct SysctlPattern(String);

impl std::str::FromStr for SysctlPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let pattern = normalize(text);
        let prefix = pattern.strip_suffix('*').unwrap_or(&pattern);
        if !prefix.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '.' | '/' | '-' | '_')) {
            return Err("expected the name of a sysctl, or a prefix that ends in *".into());
        }
        namespace(prefix)
            .ok_or_else(|| format!("the sysctls {text:?} are not known to be namespaced"))?;
        Ok(Self(pattern))
    }
}

impl SysctlPattern {
    fn matches(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(self.0 == name, |prefix| name.starts_with(prefix))
    }
}

/// Message about a sysctl that is not allowed, or is of a namespace that the Pod shares with the node.
pub(crate) fn forbidden(pod: &Pod, allowed: &[SysctlPattern]) -> Option<String> {
    let spec = pod.spec.as_ref()?;
    spec.security_context.as_ref()?.sysctls.iter().flatten().find_map(|sysctl| {
        let name = normalize(&sysctl.name);
        if !SAFE.contains(&name.as_str()) && !allowed.iter().any(|one| one.matches(&name)) {
            return Some(format!("forbidden sysctl: {name:?} not allowlisted"));
        }
        let shared = match namespace(&name) {
            Some(Namespace::Net | Namespace::Uts) if spec.host_network == Some(true) => "Net",
            Some(Namespace::Ipc) if spec.host_ipc == Some(true) => "IPC",
            Some(Namespace::User) if spec.host_users != Some(false) => "User",
            Some(_) => return None,
            None => {
                return Some(format!("forbidden sysctl: {name:?} is not known to be namespaced"));
            }
        };
        Some(format!("forbidden sysctl: {name:?} not allowed with host {shared} enabled"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_safe_and_allowed_sysctls_of_own_namespaces_are_admitted() {
        let allowed: [SysctlPattern; 2] =
            ["kernel.msg*", "net/core/somaxconn"].map(|one| one.parse().unwrap());
        let check = |name: &str, is_host: bool| {
            let context = json!({"sysctls": [{"name": name, "value": "1"}]});
            let spec =
                json!({"hostNetwork": is_host, "hostIPC": is_host, "securityContext": context});
            forbidden(&serde_json::from_value(json!({"spec": spec})).unwrap(), &allowed)
        };
        for name in ["net/ipv4/tcp_notsent_lowat", "kernel.msgmax", "net.core.somaxconn"] {
            assert_eq!(check(name, false), None);
            assert!(check(name, true).unwrap().contains("not allowed with host"));
        }
        assert_eq!(
            check("kernel.sem", false).unwrap(),
            "forbidden sysctl: \"kernel.sem\" not allowlisted"
        );
    }

    #[test]
    fn sysctls_of_the_whole_machine_cannot_be_allowed() {
        for pattern in ["*", "", "kernel.*", "vm.swappiness", "net.*.x"] {
            assert!(pattern.parse::<SysctlPattern>().is_err(), "{pattern}");
        }
    }
}
