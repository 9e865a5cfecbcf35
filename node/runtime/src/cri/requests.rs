//! Settings of sandboxes and containers as messages of the CRI, after `pkg/kubelet/kuberuntime`.

use super::connection::Info;
use crate::oci::{NETWORK_SYSCTLS, READ_ONLY_PATHS, masked_paths};
use crate::{
    AppArmor, ContainerConfig, Error, Mount, NamespaceMode, Resources, Result, SandboxConfig,
    Seccomp,
};
use cri::pb;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

type Labels = BTreeMap<String, String>;

/// Whole seconds, rounded up. The limit keeps the engine's nanoseconds from overflowing.
pub(super) fn seconds(time: Duration) -> i64 {
    i32::try_from(time.as_millis().div_ceil(1000)).unwrap_or(i32::MAX).into()
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

fn log_dir(config: &SandboxConfig) -> PathBuf {
    Path::new("/").join(&config.log_dir)
}

pub(super) fn sandbox(
    config: &SandboxConfig,
    info: &Info,
    owner: Labels,
) -> Result<pb::PodSandboxConfig> {
    let has_users = config.user_namespace.is_some();
    info.require(has_users, info.handler(&config.handler).user_namespaces, "user namespaces")?;
    info.require(config.netns.is_some(), false, "network namespaces that it has not created")?;
    let has_network = config.network == NamespaceMode::Pod;
    // Engines with user namespaces have these defaults themselves, with a range of groups that fits.
    let defaults = NETWORK_SYSCTLS.into_iter().filter(|_| has_network && !has_users);
    let defaults = defaults.map(|(name, value)| (name.to_owned(), value.to_owned()));
    Ok(pb::PodSandboxConfig {
        metadata: Some(pb::PodSandboxMetadata {
            name: config.name.clone(),
            uid: config.uid.clone(),
            namespace: config.namespace.clone(),
            attempt: config.attempt,
        }),
        hostname: if has_network { config.hostname.clone() } else { String::new() },
        port_mappings: config.port_mappings.iter().map(port_mapping).collect(),
        annotations: config.annotations.clone().into_iter().collect(),
        log_directory: text(&log_dir(config)),
        labels: config.labels.clone().into_iter().chain(owner).collect(),
        linux: Some(pb::LinuxPodSandboxConfig {
            cgroup_parent: info.cgroups.path(config),
            security_context: Some(pb::LinuxSandboxSecurityContext {
                namespace_options: Some(namespaces(config, None)),
                privileged: config.privileged,
                seccomp: Some(profile(pb::ProfileType::RuntimeDefault, "")),
            }),
            sysctls: defaults.chain(config.sysctls.clone()).collect(),
            resources: Some(resources(&config.resources, info)),
        }),
    })
}

fn port_mapping(port: &crate::PortMapping) -> pb::PortMapping {
    pb::PortMapping {
        protocol: pb::Protocol::from_str_name(&port.protocol).unwrap_or_default().into(),
        container_port: port.container_port.into(),
        host_port: port.host_port.into(),
        host_ip: port.host_ip.map(|ip| ip.to_string()).unwrap_or_default(),
    }
}

fn namespaces(sandbox: &SandboxConfig, pid_target: Option<&str>) -> pb::NamespaceOption {
    let mode = |mode| match mode {
        NamespaceMode::Pod => pb::NamespaceMode::Pod,
        NamespaceMode::Node => pb::NamespaceMode::Node,
    };
    let pid = match (pid_target, sandbox.pid) {
        (Some(_), _) => pb::NamespaceMode::Target,
        (None, NamespaceMode::Pod) if !sandbox.share_processes => pb::NamespaceMode::Container,
        (None, shared) => mode(shared),
    };
    let ids = id_mappings(sandbox);
    let users = if ids.is_empty() { pb::NamespaceMode::Node } else { pb::NamespaceMode::Pod };
    pb::NamespaceOption {
        network: mode(sandbox.network).into(),
        pid: pid.into(),
        ipc: mode(sandbox.ipc).into(),
        target_id: pid_target.unwrap_or_default().into(),
        userns_options: Some(pb::UserNamespace {
            mode: users.into(),
            uids: ids.clone(),
            gids: ids,
        }),
    }
}

fn id_mappings(sandbox: &SandboxConfig) -> Vec<pb::IdMapping> {
    let ranges = sandbox.user_namespace.iter();
    ranges
        .map(|ids| pb::IdMapping { host_id: ids.first, container_id: 0, length: ids.length })
        .collect()
}

fn profile(kind: pb::ProfileType, name: &str) -> pb::SecurityProfile {
    pb::SecurityProfile { profile_type: kind.into(), localhost_ref: name.into() }
}

pub(super) fn resources(resources: &Resources, info: &Info) -> pb::LinuxContainerResources {
    let huge_pages = resources.huge_pages.clone().into_iter();
    let oom_group = info.cgroups.is_v2().then(|| ("memory.oom.group".to_owned(), "1".to_owned()));
    pb::LinuxContainerResources {
        cpu_period: resources.cpu_period.cast_signed(),
        cpu_quota: resources.cpu_quota,
        cpu_shares: resources.cpu_shares.cast_signed(),
        memory_limit_in_bytes: resources.memory_bytes,
        memory_swap_limit_in_bytes: resources.memory_bytes,
        oom_score_adj: resources.oom_score_adj.unwrap_or_default().into(),
        cpuset_cpus: resources.cpuset.clone(),
        hugepage_limits: huge_pages
            .map(|(page_size, limit)| pb::HugepageLimit { page_size, limit })
            .collect(),
        unified: oom_group.into_iter().collect(),
    }
}

pub(super) struct ContainerRequest<'a> {
    pub(super) config: &'a ContainerConfig,
    pub(super) sandbox: &'a SandboxConfig,
    /// Name or id of the image's user.
    pub(super) image_user: &'a str,
    /// File of a [`Seccomp::Profile`].
    pub(super) seccomp_file: PathBuf,
    pub(super) info: &'a Info,
}

impl ContainerRequest<'_> {
    pub(super) fn build(&self, owner: Labels) -> Result<pb::ContainerConfig> {
        let (config, info) = (self.config.clone(), self.info);
        info.require(config.lease.is_some(), false, "self-fencing")?;
        info.require(config.resources.pids > 0, false, "process limits of single containers")?;
        info.require(!config.cdi_devices.is_empty(), info.has_cdi(), "CDI devices")?;
        let log_path = config.log_path.as_ref().map(|path| {
            let outside =
                |_| Error::Invalid(format!("{} is not in the pod's log directory", path.display()));
            path.strip_prefix(log_dir(self.sandbox)).map(text).map_err(outside)
        });
        let devices = config.devices.into_iter().map(|device| pb::Device {
            container_path: text(&device.target),
            host_path: text(&device.source),
            permissions: device.permissions,
        });
        Ok(pb::ContainerConfig {
            metadata: Some(pb::ContainerMetadata { name: config.name, attempt: config.attempt }),
            image: Some(pb::ImageSpec {
                image: config.image_id.unwrap_or_default(),
                user_specified_image: config.image,
            }),
            command: config.command,
            args: config.args,
            working_dir: config.working_dir,
            envs: config.env.into_iter().map(|(key, value)| pb::KeyValue { key, value }).collect(),
            mounts: config.mounts.iter().map(|one| self.mount(one)).collect::<Result<_>>()?,
            devices: devices.collect(),
            labels: config.labels.into_iter().chain(owner).collect(),
            annotations: config.annotations,
            log_path: log_path.transpose()?.unwrap_or_default(),
            stdin: config.stdin,
            stdin_once: config.stdin_once,
            tty: config.tty,
            linux: Some(pb::LinuxContainerConfig {
                resources: Some(resources(&config.resources, info)),
                security_context: Some(self.security_context()?),
            }),
            cdi_devices: config
                .cdi_devices
                .into_iter()
                .map(|name| pb::CdiDevice { name })
                .collect(),
        })
    }

    fn mount(&self, mount: &Mount) -> Result<pb::Mount> {
        let (info, image) = (self.info, mount.image.as_ref());
        let (recursive, others): (Vec<_>, Vec<_>) =
            mount.options.iter().cloned().partition(|one| one == Mount::RECURSIVE_READ_ONLY);
        let has_recursive = info.handler(&self.sandbox.handler).recursive_read_only_mounts;
        info.require(!recursive.is_empty(), has_recursive, "recursive read-only mounts")?;
        info.require(image.is_some(), info.has_image_volumes(), "image volumes")?;
        info.require(image.is_none(), mount.source.is_some(), "mounts without a source")?;
        let propagation = match mount.propagation.as_str() {
            "HostToContainer" => pb::MountPropagation::HostToContainer,
            "Bidirectional" => pb::MountPropagation::Bidirectional,
            _ => pb::MountPropagation::Private,
        };
        Ok(pb::Mount {
            container_path: text(&mount.target),
            host_path: mount
                .source
                .as_deref()
                .filter(|_| image.is_none())
                .map(text)
                .unwrap_or_default(),
            readonly: mount.read_only || image.is_some(),
            propagation: propagation.into(),
            uid_mappings: id_mappings(self.sandbox),
            gid_mappings: id_mappings(self.sandbox),
            recursive_read_only: !recursive.is_empty(),
            image: image
                .map(|image| pb::ImageSpec { image: image.id.clone(), ..Default::default() }),
            image_sub_path: image.map(|image| image.sub_path.clone()).unwrap_or_default(),
            // They repeat the options of the source, which a bind mount inherits.
            mount_options: if info.features.mount_options { others } else { Vec::new() },
        })
    }

    fn security_context(&self) -> Result<pb::LinuxContainerSecurityContext> {
        use pb::ProfileType::{Localhost, RuntimeDefault, Unconfined};
        use pb::SupplementalGroupsPolicy::{Merge, Strict};
        let (security, run_as) = (&self.config.security, &self.config.security.run_as);
        let has_policy = self.info.features.supplemental_groups_policy;
        self.info.require(run_as.strict_groups, has_policy, "supplementalGroupsPolicy: Strict")?;
        let uid = run_as.uid.or(if self.image_user.is_empty() {
            Some(0)
        } else {
            self.image_user.parse().ok()
        });
        if run_as.non_root && uid == Some(0) {
            return Err(Error::Invalid(
                "container has runAsNonRoot and image will run as root".into(),
            ));
        }
        // A group needs a user. Without both, the engine takes those of the image.
        let names_user = run_as.uid.is_some() || run_as.gid.is_some();
        let number = |id: u32| pb::Int64Value { value: id.into() };
        let paths = |all: Vec<PathBuf>| -> Vec<String> {
            all.iter().filter(|_| !security.unmasked_proc).map(|path| text(path)).collect()
        };
        Ok(pb::LinuxContainerSecurityContext {
            capabilities: Some(pb::Capability {
                add_capabilities: security.add_capabilities.clone(),
                drop_capabilities: security.drop_capabilities.clone(),
            }),
            privileged: security.privileged,
            namespace_options: Some(namespaces(self.sandbox, self.config.pid_target.as_deref())),
            run_as_user: uid.filter(|_| names_user).map(number),
            run_as_username: if names_user && uid.is_none() {
                self.image_user.into()
            } else {
                String::new()
            },
            run_as_group: run_as.gid.map(number),
            supplemental_groups: run_as.groups.iter().copied().map(i64::from).collect(),
            supplemental_groups_policy: i32::from(if run_as.strict_groups {
                Strict
            } else {
                Merge
            }),
            readonly_rootfs: security.read_only_root,
            no_new_privs: security.no_new_privileges,
            masked_paths: paths(masked_paths()),
            readonly_paths: paths(READ_ONLY_PATHS.iter().map(PathBuf::from).collect()),
            seccomp: Some(match &security.seccomp {
                Seccomp::Unconfined => profile(Unconfined, ""),
                Seccomp::RuntimeDefault => profile(RuntimeDefault, ""),
                Seccomp::Profile(_) => profile(Localhost, &text(&self.seccomp_file)),
            }),
            apparmor: Some(match &security.apparmor {
                AppArmor::Unconfined => profile(Unconfined, ""),
                AppArmor::RuntimeDefault => profile(RuntimeDefault, ""),
                AppArmor::Localhost(name) => profile(Localhost, name),
            }),
        })
    }
}
