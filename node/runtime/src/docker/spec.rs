//! Bodies of the requests that create containers. They set whatever `daemon.json` or an image could give a default that
//! Kubernetes doesn't have.

use super::node_image::{BASE, NodeImage};
use crate::image::Record;
use crate::{
    AppArmor, Config, Container, ContainerConfig, Error, Mount, NamespaceMode, Resources, Result,
    Sandbox, SandboxConfig, Seccomp, SecurityContext, apparmor, oci, open_files, shim, signal,
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Version of the API of Docker 25.
pub(super) const RECURSIVE_READ_ONLY_SINCE: usize = 44;
/// Version of the API of Docker 24.
const ANNOTATIONS_SINCE: usize = 43;
/// Path of the Pod's network namespace in the pause container.
const NETNS_PATH: &str = "/run/netns";

/// Surroundings of a container.
pub(super) struct Input<'a> {
    pub(super) node: &'a Config,
    pub(super) sandbox: &'a Sandbox,
    pub(super) cgroup: &'a str,
    pub(super) image: &'a Record,
    /// Set if `image` is the node image.
    pub(super) node_image: Option<&'a NodeImage>,
    /// Version of the API.
    pub(super) version: usize,
}

fn unsupported(feature: &str) -> Error {
    Error::Unsupported(format!("the docker runtime does not support {feature}"))
}

pub(super) fn is_network_sysctl(name: &str) -> bool {
    name.starts_with("net.") || name.starts_with("net/")
}

/// The pause container of a sandbox.
pub(super) fn pause(
    node: &Config,
    sandbox: &SandboxConfig,
    cgroup: &str,
    image: &NodeImage,
) -> Result<Value> {
    if sandbox.user_namespace.is_some() {
        return Err(unsupported("user namespaces (`hostUsers: false`)"));
    }
    let mut command = image.record.config.entrypoint.clone().unwrap_or_default();
    command.extend(node.shim.iter().skip(1).cloned());
    let mut mounts = image.mounts.clone();
    let (user, capabilities) =
        match sandbox.netns.clone().filter(|_| sandbox.network == NamespaceMode::Pod) {
            None => {
                command.push(shim::PAUSE_ARGUMENT.into());
                (shim::PAUSE_USER, Vec::new())
            }
            source => {
                command.push(format!("{}{NETNS_PATH}", shim::PAUSE_IN_ARGUMENT));
                mounts.push(Mount { source, target: NETNS_PATH.into(), ..Mount::default() });
                (0, vec!["SYS_ADMIN", "SETUID"])
            }
        };
    let sysctls = sandbox.sysctls.iter().filter(|(name, _)| !is_network_sysctl(name));
    // As safe from the OOM killer as the agent, whose score is one that this machine allows.
    let score = std::fs::read_to_string("/proc/self/oom_score_adj").unwrap_or_default();
    Ok(json!({
        "Image": BASE,
        "Entrypoint": command,
        "User": format!("{user}:{}", shim::PAUSE_USER),
        "Hostname": sandbox.hostname,
        "Labels": sandbox.labels,
        "HostConfig": {
            "NetworkMode": mode(sandbox.network, "none"),
            "IpcMode": mode(sandbox.ipc, "shareable"),
            "UsernsMode": "host",
            "Sysctls": sysctls.map(|(name, value)| (name.replace('/', "."), value)).collect::<BTreeMap<_, _>>(),
            "Mounts": mounts.iter().filter_map(bind).collect::<Value>(),
            "CapDrop": ["ALL"],
            "CapAdd": capabilities,
            "SecurityOpt": ["no-new-privileges"],
            "ReadonlyRootfs": true,
            "Init": false,
            "CgroupParent": cgroup,
            "CpuShares": 2,
            "OomScoreAdj": score.trim().parse::<i32>().unwrap_or(0),
            "LogConfig": {"Type": "none"},
        },
    }))
}

fn mode(mode: NamespaceMode, of_pod: &str) -> &str {
    if mode == NamespaceMode::Node { "host" } else { of_pod }
}

impl Input<'_> {
    pub(super) fn build(&self, container: &Container) -> Result<Value> {
        let (config, (uid, gid, groups)) = (&container.config, &container.user);
        self.check(config)?;
        let command = oci::command(config, &self.image.config);
        if command.is_empty() {
            return Err(Error::Invalid("no command specified".into()));
        }
        let mut host = limits(&config.resources);
        self.set_namespaces(&mut host, config);
        self.set_mounts(&mut host, config);
        set_security(&mut host, &config.security);
        host["GroupAdd"] =
            groups.iter().filter(|group| *group != gid).map(u32::to_string).collect();
        host["CgroupParent"] = json!(self.cgroup);
        host["OomScoreAdj"] = json!(config.resources.oom_score_adj.unwrap_or(0));
        host["Runtime"] = json!(self.sandbox.config.handler);
        host["Annotations"] = json!(config.annotations);
        host["Init"] = json!(false);
        // Only `local` keeps output that is not UTF-8, but without frames the end of its long lines can't be found.
        let format = if config.tty { "json-file" } else { "local" };
        host["LogConfig"] = json!({"Type": format, "Config": {
            "max-size": self.node.log_max_bytes.to_string(), "max-file": self.node.log_max_files.to_string(),
            "compress": "false", "mode": "blocking",
        }});
        if let Ok((soft, hard)) = open_files::of_containers() {
            host["Ulimits"] = json!([{"Name": "nofile", "Soft": soft, "Hard": hard}]);
        }
        Ok(json!({
            "Image": self.node_image.map_or(self.image.image.id.as_str(), |_| BASE),
            "Entrypoint": command,
            "Env": environment(&config.env),
            "WorkingDir": config.working_dir,
            "User": format!("{uid}:{gid}"),
            "Tty": config.tty,
            "OpenStdin": config.stdin,
            "StdinOnce": config.stdin_once,
            "StopSignal": signal::parse(&config.stop_signal).unwrap_or(nix::libc::SIGTERM).to_string(),
            "Healthcheck": {"Test": ["NONE"]},
            "Labels": config.labels,
            "HostConfig": host,
        }))
    }

    /// Refuses what the engine would ignore.
    fn check(&self, config: &ContainerConfig) -> Result<()> {
        if config.security.apparmor != AppArmor::Unconfined && !apparmor::is_enabled() {
            return Err(Error::Unsupported(apparmor::NOT_ENABLED.into()));
        }
        let missing = [
            (config.lease.is_some(), "self-fencing"),
            (config.mounts.iter().any(|mount| mount.image.is_some()), "image volumes"),
            (
                self.version < RECURSIVE_READ_ONLY_SINCE && config.mounts.iter().any(is_recursive),
                "recursive read-only mounts before Docker 25",
            ),
            (
                self.version < ANNOTATIONS_SINCE && !config.annotations.is_empty(),
                "annotations of device plugins before Docker 24",
            ),
        ];
        missing
            .iter()
            .find(|(is_missing, _)| *is_missing)
            .map_or(Ok(()), |(_, name)| Err(unsupported(name)))
    }

    fn set_namespaces(&self, host: &mut Value, config: &ContainerConfig) {
        let (pod, pause) = (&self.sandbox.config, format!("container:{}", self.sandbox.id));
        let processes =
            pod.share_processes.then_some(&self.sandbox.id).or(config.pid_target.as_ref());
        let processes = processes.map(|id| format!("container:{id}")).unwrap_or_default();
        host["NetworkMode"] = json!(mode(pod.network, &pause));
        host["UTSMode"] = json!(mode(pod.network, ""));
        host["IpcMode"] = json!(mode(pod.ipc, &pause));
        host["PidMode"] = json!(mode(pod.pid, &processes));
        host["UsernsMode"] = json!("host");
    }

    fn set_mounts(&self, host: &mut Value, config: &ContainerConfig) {
        // A volume hides the image's files.
        let files = self.node_image.into_iter().flat_map(|image| &image.mounts);
        let files = files.filter(|file| {
            !config.mounts.iter().any(|mount| file.target.starts_with(&mount.target))
        });
        // The engine refuses two mounts at one path.
        let mounts: BTreeMap<_, _> =
            files.chain(&config.mounts).map(|mount| (target(mount), mount)).collect();
        host["Mounts"] = mounts.values().copied().filter_map(bind).collect();
        for (target, mount) in mounts.iter().filter(|(_, mount)| mount.source.is_none()) {
            let defaults = ["exec", if mount.read_only { "ro" } else { "rw" }].map(String::from);
            host["Tmpfs"][target] = json!([&defaults[..], &mount.options[..]].concat().join(","));
        }
        let device = |one: &crate::Device| json!({"PathOnHost": one.source, "PathInContainer": one.target, "CgroupPermissions": one.permissions});
        host["Devices"] = config.devices.iter().map(device).collect();
        if !config.cdi_devices.is_empty() {
            host["DeviceRequests"] = json!([{"Driver": "cdi", "DeviceIDs": config.cdi_devices}]);
        }
    }
}

fn target(mount: &Mount) -> String {
    std::path::Path::new("/").join(&mount.target).to_string_lossy().into_owned()
}

fn is_recursive(mount: &Mount) -> bool {
    mount.options.iter().any(|option| option == Mount::RECURSIVE_READ_ONLY)
}

/// A bind mount; `None` for a tmpfs.
fn bind(mount: &Mount) -> Option<Value> {
    let propagation = match mount.propagation.as_str() {
        "Bidirectional" => "rshared",
        "HostToContainer" => "rslave",
        // The engine refuses an explicit `rprivate` for a directory that contains its own.
        _ => "",
    };
    Some(json!({
        "Type": "bind", "Source": mount.source.as_ref()?.to_string_lossy(), "Target": target(mount), "ReadOnly": mount.read_only,
        "BindOptions": {
            "Propagation": propagation,
            "ReadOnlyForceRecursive": is_recursive(mount),
            "ReadOnlyNonRecursive": mount.read_only && !is_recursive(mount),
        },
    }))
}

fn set_security(host: &mut Value, security: &SecurityContext) {
    let mut options = vec![format!("no-new-privileges={}", security.no_new_privileges)];
    match &security.seccomp {
        Seccomp::Profile(profile) if !security.privileged => {
            options.push(format!("seccomp={profile}"))
        }
        Seccomp::RuntimeDefault => {}
        _ => options.push("seccomp=unconfined".into()),
    }
    match &security.apparmor {
        AppArmor::Unconfined => options.push("apparmor=unconfined".into()),
        AppArmor::RuntimeDefault => {}
        AppArmor::Localhost(name) => options.push(format!("apparmor={name}")),
    }
    host["SecurityOpt"] = json!(options);
    host["Privileged"] = json!(security.privileged);
    host["ReadonlyRootfs"] = json!(security.read_only_root);
    if !security.privileged {
        // The engine combines the two lists by other rules.
        host["CapDrop"] = json!(["ALL"]);
        host["CapAdd"] = json!(oci::capability_names(security));
    }
    if security.unmasked_proc {
        host["MaskedPaths"] = json!([]);
        host["ReadonlyPaths"] = json!([]);
    }
}

/// Variables as `NAME=value`. The last definition of a name wins.
pub(super) fn environment(variables: &[(String, String)]) -> Vec<String> {
    let last: BTreeMap<_, _> = variables.iter().cloned().collect();
    last.iter().map(|(name, value)| format!("{name}={value}")).collect()
}

/// Limits of a container. The engine has none for huge pages, which the Pod's cgroup limits.
pub(super) fn limits(resources: &Resources) -> Value {
    json!({
        "CpuShares": resources.cpu_shares,
        "CpuQuota": if resources.cpu_quota > 0 { resources.cpu_quota } else { -1 },
        "CpuPeriod": resources.cpu_period,
        "CpusetCpus": resources.cpuset,
        "Memory": resources.memory_bytes.max(0),
        "MemorySwap": resources.memory_bytes.max(0),
        "PidsLimit": resources.pids,
    })
}
