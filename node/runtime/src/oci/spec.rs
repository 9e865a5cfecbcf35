//! The OCI spec of a container (`config.json`).

use super::seccomp;
use super::users::User;
use crate::cgroup::cpu_weight;
use crate::image::RunConfig;
use crate::{ContainerConfig, Mount, NamespaceMode, Resources, Sandbox, Seccomp, open_files};
use serde_json::{Map, Value, json};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// Capabilities of a container by default.
const DEFAULT_CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// All capabilities, in the order of their bit numbers.
const ALL_CAPABILITIES: &[&str] = &[
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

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
const READ_ONLY_PATHS: &[&str] =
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
            "mounts": self.mounts(),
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
        let names = self.capability_names();
        let names: Vec<String> = names.into_iter().map(|name| format!("CAP_{name}")).collect();
        json!({"bounding": names, "effective": names, "permitted": names})
    }

    fn seccomp(&self) -> Option<Value> {
        let security = &self.config.security;
        match &security.seccomp {
            _ if security.privileged => None,
            Seccomp::Unconfined => None,
            Seccomp::RuntimeDefault => Some(seccomp::default_profile(&self.capability_names())),
            Seccomp::Profile(profile) => Some(profile.clone()),
        }
    }

    /// Capabilities of the container, without `CAP_`. As in containerd, names have any case, `ALL`
    /// is applied before single names, and dropping after adding.
    fn capability_names(&self) -> Vec<String> {
        let security = &self.config.security;
        let plain = |name: &String| name.to_uppercase().trim_start_matches("CAP_").to_owned();
        let add: Vec<String> = security.add_capabilities.iter().map(plain).collect();
        let drop: Vec<String> = security.drop_capabilities.iter().map(plain).collect();
        let all = |list: &[String]| list.iter().any(|name| name == "ALL");
        if security.privileged {
            return own_capabilities();
        }
        let mut names: Vec<String> = match (all(&add), all(&drop)) {
            (_, true) => Vec::new(),
            (true, false) => own_capabilities(),
            (false, false) => DEFAULT_CAPABILITIES.iter().map(|name| (*name).to_owned()).collect(),
        };
        names.extend(add.into_iter().filter(|name| name != "ALL"));
        names.retain(|name| !drop.contains(name));
        names.sort();
        names.dedup();
        names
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
            (NamespaceMode::Pod, false) => namespaces.push(json!({"type": "pid"})),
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
        if self.v2 {
            namespaces.push(json!({"type": "cgroup"}));
        }
        namespaces
    }

    /// Mounts: kernel file systems, then those of the pod, sorted by depth.
    fn mounts(&self) -> Vec<Value> {
        let access = if self.config.security.privileged { "rw" } else { "ro" };
        let plain = |target: &str, kind: &str, options: &[&str]| json!({"destination": target, "type": kind, "source": kind, "options": options});
        let mut mounts = vec![
            plain("/proc", "proc", &["nosuid", "noexec", "nodev"]),
            plain("/dev", "tmpfs", &["nosuid", "strictatime", "mode=755", "size=65536k"]),
            plain(
                "/dev/pts",
                "devpts",
                &["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"],
            ),
            plain("/dev/mqueue", "mqueue", &["nosuid", "noexec", "nodev"]),
            plain("/sys", "sysfs", &["nosuid", "noexec", "nodev", access]),
            plain("/sys/fs/cgroup", "cgroup", &["nosuid", "noexec", "nodev", "relatime", access]),
        ];
        let shm = match self.sandbox.config.ipc {
            NamespaceMode::Pod => self.namespaces.join("shm"),
            NamespaceMode::Node => PathBuf::from("/dev/shm"),
        };
        mounts.push(json!({
            "destination": "/dev/shm", "type": "bind", "source": shm,
            "options": ["rbind", "nosuid", "nodev", "noexec", "rw"],
        }));
        let mut wanted: Vec<&Mount> = self.config.mounts.iter().collect();
        wanted.sort_by_key(|mount| mount.target.components().count());
        for mount in wanted {
            // A mount of the pod replaces the default mount at the same path.
            mounts.retain(|other| other["destination"] != json!(mount.target));
            mounts.push(mount_object(mount));
        }
        mounts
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
fn masked_paths() -> Vec<PathBuf> {
    let cpus = std::fs::read_dir("/sys/devices/system/cpu").into_iter().flatten().flatten();
    let counters = cpus.map(|cpu| cpu.path().join("thermal_throttle")).filter(|path| path.exists());
    MASKED_PATHS.iter().map(PathBuf::from).chain(counters).collect()
}

/// Capabilities that this process may grant: its own bounding set.
fn own_capabilities() -> Vec<String> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("CapBnd:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(u64::MAX);
    let has = |bit: usize| mask & (1 << bit) != 0;
    let names = ALL_CAPABILITIES.iter().enumerate();
    names.filter(|(bit, _)| has(*bit)).map(|(_, name)| (*name).to_owned()).collect()
}

/// The command line: entrypoint and arguments of the image, or their replacements.
pub(super) fn command(config: &ContainerConfig, image: &RunConfig) -> Vec<String> {
    let entrypoint = image.entrypoint.clone().unwrap_or_default();
    let arguments = image.cmd.clone().unwrap_or_default();
    let (mut words, rest) = match (config.command.is_empty(), config.args.is_empty()) {
        (false, _) => (config.command.clone(), config.args.clone()),
        (true, false) => (entrypoint, config.args.clone()),
        (true, true) => (entrypoint, arguments),
    };
    words.extend(rest);
    words
}

/// Resource limits as an OCI `resources` object, whose fields follow cgroup version 1.
pub(super) fn resources_object(resources: &Resources, v2: bool) -> Value {
    let (mut cpu, mut unified) = (Map::new(), Map::new());
    if resources.cpu_shares > 0 {
        cpu.insert("shares".into(), json!(resources.cpu_shares));
        if v2 {
            // Older runtimes use another formula for the conversion.
            let weight = cpu_weight(resources.cpu_shares).to_string();
            unified.insert("cpu.weight".into(), json!(weight));
        }
    }
    if resources.cpu_quota > 0 {
        cpu.insert("quota".into(), json!(resources.cpu_quota));
        cpu.insert("period".into(), json!(resources.cpu_period));
    }
    if !resources.cpuset.is_empty() {
        cpu.insert("cpus".into(), json!(resources.cpuset));
    }
    let mut limits = json!({"cpu": cpu});
    if resources.memory_bytes > 0 {
        limits["memory"] = json!({"limit": resources.memory_bytes});
        if v2 {
            unified.insert("memory.oom.group".into(), json!("1"));
        }
    }
    if resources.pids > 0 {
        limits["pids"] = json!({"limit": resources.pids});
    }
    if !unified.is_empty() {
        limits["unified"] = unified.into();
    }
    limits
}

/// A mount of the pod in the OCI format.
fn mount_object(mount: &Mount) -> Value {
    let access = if mount.read_only { "ro" } else { "rw" };
    let mut options: Vec<&str> = mount.options.iter().map(String::as_str).collect();
    options.push(access);
    match &mount.source {
        None => json!({
            "destination": mount.target, "type": "tmpfs", "source": "tmpfs", "options": options,
        }),
        Some(source) => {
            options.push("rbind");
            options.push(match mount.propagation.as_str() {
                "HostToContainer" => "rslave",
                "Bidirectional" => "rshared",
                _ => "rprivate",
            });
            json!({
                "destination": mount.target, "type": "bind", "source": source, "options": options,
            })
        }
    }
}

/// A device node in the OCI format; `None` if `source` is no device.
fn device_object(source: &Path, target: &Path) -> Option<Value> {
    let meta = std::fs::metadata(source).ok()?;
    let kind = match meta.file_type() {
        kind if kind.is_char_device() => "c",
        kind if kind.is_block_device() => "b",
        _ => return None,
    };
    Some(json!({
        "path": target, "type": kind,
        "major": nix::sys::stat::major(meta.rdev()),
        "minor": nix::sys::stat::minor(meta.rdev()),
        "fileMode": meta.mode() & 0o777, "uid": meta.uid(), "gid": meta.gid(),
    }))
}

/// All devices of the machine, for privileged containers.
fn host_devices() -> Value {
    let mut devices = Vec::new();
    let mut dirs = vec![PathBuf::from("/dev")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            let Ok(kind) = entry.file_type() else { continue };
            let own = ["/dev/pts", "/dev/shm", "/dev/mqueue", "/dev/fd"];
            if kind.is_dir() && !own.iter().any(|own| path == Path::new(own)) {
                dirs.push(path);
            } else if path != Path::new("/dev/console") && !kind.is_symlink() {
                devices.extend(device_object(&path, &path));
            }
        }
    }
    devices.into()
}
