//! The OCI spec of a container (`config.json`).

pub(super) mod capabilities;
pub(super) mod devices;
mod mounts;
mod resources;

pub(super) use resources::resources_object;

use super::seccomp;
use super::users::User;
use crate::image::RunConfig;
use crate::{ContainerConfig, NamespaceMode, Sandbox, Seccomp, open_files};
use devices::{device_object, host_devices};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Paths that are hidden in containers.
const MASKED_PATHS: &[&str] = &[
    "/proc/asound",
    "/proc/acpi",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
];

/// Paths that are read-only in containers.
pub(crate) const READ_ONLY_PATHS: &[&str] =
    &["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// Default search path, if neither image nor pod set one.
const DEFAULT_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Input for the spec of a container.
pub(super) struct SpecInput<'a> {
    pub(super) config: &'a ContainerConfig,
    pub(super) image: &'a RunConfig,
    pub(super) sandbox: &'a Sandbox,
    /// Directory of the sandbox's pinned namespaces.
    pub(super) namespaces: &'a Path,
    /// Process whose process namespace the container joins.
    pub(super) target_pid: Option<i32>,
    pub(super) rootfs: &'a Path,
    pub(super) user: &'a User,
    pub(super) cgroup: &'a str,
    /// Whether the machine uses cgroup version 2.
    pub(super) v2: bool,
}

impl SpecInput<'_> {
    pub(super) fn build(&self) -> Value {
        let security = &self.config.security;
        let mut linux = json!({
            "cgroupsPath": self.cgroup,
            "namespaces": self.namespaces(),
            "resources": self.resources(),
            "rootfsPropagation": self.propagation(),
        });
        if let Some(filter) = self.seccomp() {
            linux["seccomp"] = filter;
        }
        if security.privileged {
            linux["devices"] = host_devices();
        } else {
            linux["devices"] = self.devices();
            if !security.unmasked_proc {
                linux["maskedPaths"] = json!(masked_paths());
                linux["readonlyPaths"] = json!(READ_ONLY_PATHS);
            }
        }
        json!({
            "ociVersion": "1.0.2",
            "process": self.process(),
            "root": {"path": self.rootfs, "readonly": security.read_only_root},
            "mounts": mounts::all(self.config, self.sandbox, self.namespaces),
            "linux": linux,
        })
    }

    /// The `process` object: command, user, privileges.
    fn process(&self) -> Value {
        let security = &self.config.security;
        let mut process = json!({
            "terminal": self.config.tty,
            "user": {
                "uid": self.user.uid,
                "gid": self.user.gid,
                "additionalGids": self.user.groups,
                "umask": 0o022,
            },
            "args": command(self.config, self.image),
            "env": self.env(),
            "cwd": self.cwd(),
            "capabilities": self.capabilities(),
            "noNewPrivileges": security.no_new_privileges,
        });
        if let Some(profile) = crate::apparmor::profile_name(security) {
            process["apparmorProfile"] = json!(profile);
        }
        if let Some(adjustment) = self.config.resources.oom_score_adj {
            process["oomScoreAdj"] = json!(adjustment);
        }
        if let Ok((soft, hard)) = open_files::of_containers() {
            process["rlimits"] = json!([{"type": "RLIMIT_NOFILE", "soft": soft, "hard": hard}]);
        }
        process
    }

    fn cwd(&self) -> &str {
        let candidates = [self.config.working_dir.as_str(), self.image.working_dir.as_str()];
        candidates.into_iter().find(|dir| !dir.is_empty()).unwrap_or("/")
    }

    /// Environment of defaults, image and pod. The last definition of a name wins.
    fn env(&self) -> Vec<String> {
        let mut lines = vec![DEFAULT_PATH.to_owned()];
        if self.config.tty {
            lines.push("TERM=xterm".into());
        }
        if !self.sandbox.config.hostname.is_empty() {
            lines.push(format!("HOSTNAME={}", self.sandbox.config.hostname));
        } else if let Ok(name) = nix::unistd::gethostname() {
            lines.push(format!("HOSTNAME={}", name.display()));
        }
        lines.extend(self.image.env.iter().flatten().cloned());
        lines.extend(self.config.env.iter().map(|(name, value)| format!("{name}={value}")));
        let mut env: Vec<String> = Vec::with_capacity(lines.len());
        for line in lines {
            let name = line.split('=').next().unwrap_or_default().to_owned();
            match env.iter().position(|other| other.split('=').next() == Some(&name)) {
                Some(at) => env[at] = line,
                None => env.push(line),
            }
        }
        env
    }

    /// The `capabilities` object. Inheritable and ambient sets stay empty.
    fn capabilities(&self) -> Value {
        let names = capabilities::names(&self.config.security);
        let names: Vec<String> = names.into_iter().map(|name| format!("CAP_{name}")).collect();
        json!({"bounding": names, "effective": names, "permitted": names})
    }

    fn seccomp(&self) -> Option<Value> {
        let security = &self.config.security;
        match &security.seccomp {
            _ if security.privileged => None,
            Seccomp::Unconfined => None,
            Seccomp::RuntimeDefault => {
                Some(seccomp::default_profile(&capabilities::names(&self.config.security)))
            }
            Seccomp::Profile(profile) => Some(profile.clone()),
        }
    }

    /// Propagation of the root. A shared mount below a slave would not propagate to the node.
    fn propagation(&self) -> &'static str {
        let mut mounts = self.config.mounts.iter();
        if mounts.any(|mount| mount.propagation == "Bidirectional") { "rshared" } else { "rslave" }
    }

    /// Namespaces: new ones for mounts, cgroups and usually processes, the pod's for the rest.
    fn namespaces(&self) -> Vec<Value> {
        let config = &self.sandbox.config;
        let mut namespaces = vec![json!({"type": "mount"})];
        match (config.pid, config.share_processes) {
            (NamespaceMode::Node, _) => {}
            (NamespaceMode::Pod, false) => namespaces.push(match self.target_pid {
                Some(pid) => json!({"type": "pid", "path": format!("/proc/{pid}/ns/pid")}),
                None => json!({"type": "pid"}),
            }),
            (NamespaceMode::Pod, true) => {
                let path = self.namespaces.join(super::pause::NAMESPACE_FILE);
                namespaces.push(json!({"type": "pid", "path": path}));
            }
        }
        if config.ipc == NamespaceMode::Pod {
            namespaces.push(json!({"type": "ipc", "path": self.namespaces.join("ipc")}));
        }
        if config.network == NamespaceMode::Pod {
            namespaces.push(json!({"type": "uts", "path": self.namespaces.join("uts")}));
            if let Some(netns) = &self.sandbox.netns {
                namespaces.push(json!({"type": "network", "path": netns}));
            }
        }
        // As in containerd, a privileged container sees the cgroups of the node.
        if self.v2 && !self.config.security.privileged {
            namespaces.push(json!({"type": "cgroup"}));
        }
        namespaces
    }

    /// Devices of the pod.
    fn devices(&self) -> Value {
        let devices = self.config.devices.iter();
        devices.filter_map(|device| device_object(&device.source, &device.target)).collect()
    }

    /// The `resources` object: limits and device rules.
    fn resources(&self) -> Value {
        let mut resources = resources_object(&self.config.resources, self.v2);
        let mut rules = vec![json!({"allow": self.config.security.privileged, "access": "rwm"})];
        for device in &self.config.devices {
            if let Some(node) = device_object(&device.source, &device.target) {
                rules.push(json!({
                    "allow": true, "type": node["type"], "major": node["major"],
                    "minor": node["minor"], "access": device.permissions,
                }));
            }
        }
        resources["devices"] = rules.into();
        resources
    }
}

/// [`MASKED_PATHS`] and each CPU's thermal counters, as in upstream's `pkg/securitycontext`.
pub(crate) fn masked_paths() -> Vec<PathBuf> {
    let cpus = std::fs::read_dir("/sys/devices/system/cpu").into_iter().flatten().flatten();
    let counters = cpus.map(|cpu| cpu.path().join("thermal_throttle")).filter(|path| path.exists());
    MASKED_PATHS.iter().map(PathBuf::from).chain(counters).collect()
}

/// The command line: entrypoint and arguments of the image, or their replacements.
pub(crate) fn command(config: &ContainerConfig, image: &RunConfig) -> Vec<String> {
    // `ENTRYPOINT [""]` clears that of the base image.
    let entrypoint = image.entrypoint.clone().filter(|words| *words != [""]).unwrap_or_default();
    let arguments = image.cmd.clone().unwrap_or_default();
    let (mut words, rest) = match (config.command.is_empty(), config.args.is_empty()) {
        (false, _) => (config.command.clone(), config.args.clone()),
        (true, false) => (entrypoint, config.args.clone()),
        (true, true) => (entrypoint, arguments),
    };
    words.extend(rest);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_entrypoint_runs_the_command_of_the_image() {
        let image = serde_json::from_value(json!({"Entrypoint": [""], "Cmd": ["sh"]})).unwrap();
        assert_eq!(command(&ContainerConfig::default(), &image), ["sh"]);
    }
}
