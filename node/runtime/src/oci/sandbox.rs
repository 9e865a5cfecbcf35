//! Pod sandboxes of the `oci` driver: namespaces kept alive by bind mounts instead of a process.

use super::Inner;
use crate::error::Doing;
use crate::shim::now_nanos;
use crate::user_namespace::{self, Holder, pin};
use crate::{Error, NamespaceMode, Resources, Result, Sandbox, SandboxConfig, image};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Sysctls of every pod's own network namespace, as containerd and Docker set them: any user may
/// listen on low ports and ping. Sysctls of the pod are applied after them.
pub(crate) const NETWORK_SYSCTLS: [(&str, &str); 2] =
    [("net.ipv4.ip_unprivileged_port_start", "0"), ("net.ipv4.ping_group_range", "0 2147483647")];

impl Inner {
    /// Directory of a sandbox's pinned namespaces.
    pub(super) fn namespaces(&self, id: &str) -> PathBuf {
        self.config.state_dir.join("ns").join(id)
    }

    /// Path of a sandbox's record.
    fn sandbox_file(&self, id: &str) -> PathBuf {
        self.config.data_dir.join("sandboxes").join(format!("{id}.json"))
    }

    pub(super) fn pod_cgroup(&self, sandbox: &SandboxConfig) -> String {
        let pod = match sandbox.cgroup.trim_matches('/') {
            "" => format!("pod{}", sandbox.uid),
            cgroup => cgroup.to_owned(),
        };
        format!("{}/{pod}", self.config.cgroup_parent.trim_end_matches('/'))
    }

    pub(super) async fn create_sandbox(&self, config: SandboxConfig) -> Result<Sandbox> {
        let runtime = self.handlers.get(&config.handler).await?;
        if runtime.cli.is_gvisor {
            super::gvisor::check(&config)?;
        }
        if config.user_namespace.is_some() {
            if !runtime.features.user_namespaces {
                let reason = "user namespaces need Linux 5.19 and a runtime other than runsc";
                return Err(Error::Unsupported(reason.into()));
            }
            if [config.network, config.ipc, config.pid].contains(&NamespaceMode::Node) {
                let reason = "`hostUsers: false` excludes hostNetwork, hostIPC and hostPID";
                return Err(Error::Invalid(reason.into()));
            }
        }
        let id = super::new_id();
        let dir = self.namespaces(&id);
        fs::create_dir_all(&dir).doing(|| format!("create {}", dir.display()))?;
        let group = self.pod_cgroup(&config);
        self.cgroups
            .create(&group, &config.resources)
            .doing(|| format!("create cgroup {group}"))?;
        if let Err(error) = self.pin_namespaces(&dir, &config).await {
            unpin_namespaces(&dir);
            return Err(error);
        }
        let netns = match (config.network, &config.netns) {
            (NamespaceMode::Node, _) => None,
            (NamespaceMode::Pod, Some(netns)) => Some(netns.clone()),
            (NamespaceMode::Pod, None) => Some(dir.join("net")),
        };
        let sandbox =
            Sandbox { id, config, netns, ips: Vec::new(), ready: true, created_at: now_nanos() };
        self.record_sandbox(&sandbox)?;
        self.sandboxes.lock().insert(sandbox.id.clone(), sandbox.clone());
        Ok(sandbox)
    }

    fn record_sandbox(&self, sandbox: &Sandbox) -> Result<()> {
        let json = serde_json::to_vec(sandbox).expect("records have string keys only");
        image::replace_unsynced(&self.sandbox_file(&sandbox.id), &json)
    }

    pub(super) fn update_sandbox(&self, id: &str, resources: &Resources) -> Result<()> {
        let mut sandbox = self.sandbox(id)?;
        let group = self.pod_cgroup(&sandbox.config);
        self.cgroups
            .set_limits(&group, resources)
            .doing(|| format!("set limits of cgroup {group}"))?;
        sandbox.config.resources = resources.clone();
        self.record_sandbox(&sandbox)?;
        if let Some(known) = self.sandboxes.lock().get_mut(id) {
            known.config.resources = sandbox.config.resources;
        }
        Ok(())
    }

    pub(super) async fn create_owned_netns(&self, netns: &Path, ids: crate::IdRange) -> Result<()> {
        if is_namespace(netns) && is_namespace(&user_namespace::owner_of(netns)) {
            return Ok(());
        }
        let (shim, netns) = (self.config.shim.clone(), netns.to_owned());
        run_on_thread(move || user_namespace::create(&shim, &netns, ids)).await
    }

    /// Creates and pins the namespaces on separate threads, because `unshare` affects the calling
    /// thread.
    async fn pin_namespaces(&self, dir: &Path, config: &SandboxConfig) -> Result<()> {
        let (target, mut settings, shim) =
            (dir.to_owned(), config.clone(), self.config.shim.clone());
        if let (Some(ids), None) = (config.user_namespace, &config.netns) {
            self.create_owned_netns(settings.netns.insert(dir.join("net")), ids).await?;
        }
        let holder = run_on_thread(move || {
            let netns = settings.user_namespace.and(settings.netns.as_deref());
            let user = netns.map(user_namespace::owner_of);
            let holder = user.map(|user| Holder::start(&shim, Some(&user))).transpose()?;
            create_namespaces(&target, &settings, holder.as_ref()).map(|()| holder)
        })
        .await?;
        if config.share_processes && config.pid == NamespaceMode::Pod {
            let (dir, program) = (dir.to_owned(), self.config.shim.clone());
            let start = move || match holder {
                Some(holder) => super::pause::record(&dir, holder.start_pause()?),
                None => super::pause::start(&dir, &program),
            };
            self.move_to_shims_cgroup(run_on_thread(start).await?).await;
        }
        Ok(())
    }

    /// Moves a process out of the agent's cgroup, so that it survives the agent's service. The kernel takes many
    /// milliseconds for that.
    pub(super) async fn move_to_shims_cgroup(&self, pid: u32) {
        let (cgroups, group) = (self.cgroups.clone(), shims_cgroup(&self.config));
        let moved = tokio::task::spawn_blocking(move || cgroups.add_process(&group, pid)).await;
        if let Ok(Err(error)) = moved {
            tracing::warn!(pid, %error, "shim stays in the agent's cgroup");
        }
    }

    /// Releases the namespaces of a sandbox whose containers have exited.
    pub(super) fn release_sandbox(&self, id: &str) {
        unpin_namespaces(&self.namespaces(id));
        if let Some(sandbox) = self.sandboxes.lock().get_mut(id) {
            sandbox.ready = false;
        }
    }

    /// Deletes a sandbox, and the pod's cgroup if this was the pod's last sandbox.
    pub(super) fn delete_sandbox(&self, id: &str) {
        let Some(sandbox) = self.sandboxes.lock().remove(id) else { return };
        let uid = &sandbox.config.uid;
        let others = self.sandboxes.lock().values().any(|other| other.config.uid == *uid);
        if !others {
            self.cgroups.remove(&self.pod_cgroup(&sandbox.config));
        }
        let _ = fs::remove_file(self.sandbox_file(id));
    }

    /// Loads the sandboxes of an earlier run.
    pub(super) fn load_sandboxes(&self) -> Result<()> {
        let dir = self.config.data_dir.join("sandboxes");
        for entry in fs::read_dir(&dir).doing(|| format!("read {}", dir.display()))?.flatten() {
            if stdx::file::is_unfinished(&entry.path()) {
                let _ = fs::remove_file(entry.path());
                continue;
            }
            let Some(mut sandbox) = super::read_record::<Sandbox>(&entry.path())? else {
                tracing::warn!(path = %entry.path().display(), "invalid sandbox record, deleting it");
                let _ = fs::remove_file(entry.path());
                continue;
            };
            sandbox.ready = self.has_namespaces(&sandbox);
            self.sandboxes.lock().insert(sandbox.id.clone(), sandbox);
        }
        Ok(())
    }

    /// Whether the namespaces of a sandbox still exist. A reboot deletes them.
    fn has_namespaces(&self, sandbox: &Sandbox) -> bool {
        let ipc = self.namespaces(&sandbox.id).join("ipc");
        let own_ipc = sandbox.config.ipc == NamespaceMode::Node || is_namespace(&ipc);
        own_ipc && sandbox.netns.as_deref().is_none_or(is_namespace)
    }
}

/// Cgroup of the shims: beside that of the pods, whose limits must not kill them.
pub(super) fn shims_cgroup(config: &crate::Config) -> String {
    // No name of a node has an underscore, so this is not the cgroup of another one.
    format!("{}_shims", config.cgroup_parent.trim_end_matches('/'))
}

/// Whether a namespace is mounted at `path`.
fn is_namespace(path: &Path) -> bool {
    use nix::sys::statfs::{NSFS_MAGIC, statfs};
    statfs(path).is_ok_and(|found| found.filesystem_type() == NSFS_MAGIC)
}

/// Runs blocking work on a new thread that exits afterwards, because the work changes the thread's
/// namespaces.
pub(super) async fn run_on_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let (answer, receive) = tokio::sync::oneshot::channel();
    std::thread::Builder::new()
        .name("namespace".into())
        .spawn(move || drop(answer.send(work())))
        .doing(|| "start a thread".into())?;
    receive.await.map_err(|_| Error::Invalid("the namespace thread panicked".into()))?
}

/// Moves this thread into new namespaces, or those of a holder, and binds them to files.
fn create_namespaces(dir: &Path, config: &SandboxConfig, holder: Option<&Holder>) -> Result<()> {
    let mut flags = CloneFlags::empty();
    let mut names = Vec::new();
    if config.ipc == NamespaceMode::Pod {
        flags |= CloneFlags::CLONE_NEWIPC;
        names.push("ipc");
    }
    if config.network == NamespaceMode::Pod {
        flags |= CloneFlags::CLONE_NEWUTS;
        names.push("uts");
        match &config.netns {
            Some(netns) => enter_netns(netns)?,
            None => {
                flags |= CloneFlags::CLONE_NEWNET;
                names.push("net");
            }
        }
    }
    if let Some(holder) = holder {
        pin(&holder.file("ns/user"), &dir.join("user"))?;
        for name in ["ns/ipc", "ns/uts"] {
            let file = File::open(holder.file(name)).doing(|| format!("open {name}"))?;
            setns(file, CloneFlags::empty()).doing(|| format!("enter {name}"))?;
        }
    } else {
        unshare(flags).doing(|| "create namespaces".into())?;
    }
    if flags.contains(CloneFlags::CLONE_NEWNET) || holder.is_some() {
        raise_loopback().doing(|| "bring the loopback interface up".into())?;
    }
    if config.network == NamespaceMode::Pod && !config.hostname.is_empty() {
        nix::unistd::sethostname(&config.hostname).doing(|| "set the host name".into())?;
    }
    if config.network == NamespaceMode::Pod {
        NETWORK_SYSCTLS.iter().try_for_each(|(name, value)| set_sysctl(name, value))?;
    }
    // In a user namespace, the OCI runtime sets them.
    if holder.is_none() {
        config.sysctls.iter().try_for_each(|(name, value)| set_sysctl(name, value))?;
    }
    for name in names {
        pin(&Path::new("/proc/thread-self/ns").join(name), &dir.join(name))?;
    }
    if config.ipc == NamespaceMode::Pod {
        let shm = dir.join("shm");
        fs::create_dir_all(&shm).doing(|| format!("create {}", shm.display()))?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        mount(Some("shm"), &shm, Some("tmpfs"), flags, Some("mode=1777,size=65536k"))
            .doing(|| format!("mount {}", shm.display()))?;
    }
    Ok(())
}

/// Sets the default sysctls and these in a network namespace.
pub(crate) async fn set_network_sysctls(
    netns: PathBuf,
    sysctls: std::collections::BTreeMap<String, String>,
) -> Result<()> {
    run_on_thread(move || {
        enter_netns(&netns)?;
        NETWORK_SYSCTLS.iter().try_for_each(|(name, value)| set_sysctl(name, value))?;
        sysctls.iter().try_for_each(|(name, value)| set_sysctl(name, value))
    })
    .await
}

fn set_sysctl(name: &str, value: &str) -> Result<()> {
    // As in sysctl.d(5), the first separator counts, and the other one stands for a dot in a name.
    let separator = name.chars().find(|one| matches!(one, '.' | '/')).unwrap_or('.');
    let mut path = PathBuf::from("/proc/sys");
    path.extend(name.split(separator).map(|part| part.replace('/', ".")));
    if path.components().any(|part| part == std::path::Component::ParentDir) {
        return Err(Error::Invalid(format!("invalid sysctl {name}")));
    }
    fs::write(&path, value).doing(|| format!("set sysctl {name}"))
}

/// Brings up the loopback interface of this thread's new network namespace, with one netlink
/// message and without waiting for a response.
pub(crate) fn raise_loopback() -> io::Result<()> {
    const NETLINK_ROUTE: isize = 0;
    const RTM_NEWLINK: u16 = 16;
    const NLM_F_REQUEST: u16 = 1;
    const LOOPBACK_INDEX: u32 = 1;
    const IFF_UP: u32 = 1;
    let mut message = Vec::with_capacity(32);
    message.extend_from_slice(&32_u32.to_ne_bytes());
    message.extend_from_slice(&RTM_NEWLINK.to_ne_bytes());
    message.extend_from_slice(&NLM_F_REQUEST.to_ne_bytes());
    // Sequence number, port id, address family and device type.
    message.extend_from_slice(&[0; 12]);
    for number in [LOOPBACK_INDEX, IFF_UP, IFF_UP] {
        message.extend_from_slice(&number.to_ne_bytes());
    }
    let socket = netlink_sys::Socket::new(NETLINK_ROUTE)?;
    let kernel = netlink_sys::SocketAddr::new(0, 0);
    socket.send_to(&message, &kernel, 0)?;
    Ok(())
}

/// Moves this thread into a network namespace.
pub(super) fn enter_netns(netns: &Path) -> Result<()> {
    let file = File::open(netns).doing(|| format!("open {}", netns.display()))?;
    setns(file, CloneFlags::CLONE_NEWNET).doing(|| format!("enter {}", netns.display()))
}

/// Unmounts pinned namespaces and deletes their directory.
fn unpin_namespaces(dir: &Path) {
    super::pause::stop(dir);
    for name in ["net", "net.user", "user", "ipc", "uts", "shm", super::pause::NAMESPACE_FILE] {
        let path = dir.join(name);
        if path.exists() {
            // Fails if nothing is mounted there.
            let _ = umount2(&path, MntFlags::MNT_DETACH);
        }
    }
    if let Err(error) = crate::mounts::remove_tree(dir) {
        tracing::warn!(dir = %dir.display(), %error, "failed to delete namespaces");
    }
}
