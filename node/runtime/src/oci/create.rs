//! Creates a container: overlay mount of its image, OCI spec, shim.

use super::image_volumes;
use super::rootfs::{MAPPED_LAYERS, mapped_overlay, overlay};
use super::spec::{self, SpecInput};
use super::{Inner, new_id, users};
use crate::error::Doing;
use crate::shim::{CreateResult, EXIT_FILE, SETTINGS_FILE, Settings, now_nanos};
use crate::{
    Container, ContainerConfig, ContainerState, Error, Exit, Mount, NamespaceMode, Resources,
    Result, Sandbox, apparmor, cgroup, image, mounts, signal,
};
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// Timeout for the shim to create the container.
const SHIM_START_TIMEOUT: Duration = Duration::from_secs(90);
/// Exit code of a container whose process could not be created.
pub(crate) const CREATE_FAILED_EXIT_CODE: i32 = 128;

impl Inner {
    /// Creates a container. On a failure nothing is left, with one exception: an error of the OCI
    /// runtime is recorded as the container's exit.
    pub(super) async fn create(&self, sandbox: &str, config: ContainerConfig) -> Result<Container> {
        let sandbox = self.sandbox(sandbox)?;
        if !sandbox.ready {
            return Err(Error::Invalid(format!("sandbox {} is not ready", sandbox.id)));
        }
        let id = new_id();
        let dir = self.dir(&id);
        fs::create_dir_all(&dir).doing(|| format!("create {}", dir.display()))?;
        let created = self.create_in(&dir, &id, &sandbox, config).await;
        if created.is_err() {
            remove_dir(&dir);
        }
        created
    }

    async fn create_in(
        &self,
        dir: &Path,
        id: &str,
        sandbox: &Sandbox,
        mut config: ContainerConfig,
    ) -> Result<Container> {
        apparmor::prepare(&config.security, dir).await?;
        let record = self.images.resolve(config.image_id.as_ref().unwrap_or(&config.image));
        let record = record.ok_or_else(|| Error::NotFound(format!("image {:?}", config.image)))?;
        let rootfs = dir.join("rootfs");
        self.mount_image(dir, sandbox, self.images.lower_dirs(&record)).await?;
        let user = users::resolve(&rootfs, &record.config.user, &config.security.run_as)?;
        if spec::command(&config, &record.config).is_empty() {
            return Err(Error::Invalid("no command specified".into()));
        }
        if config.stop_signal.is_empty() {
            let signal = record.config.stop_signal.clone();
            config.stop_signal = signal.unwrap_or_else(|| "SIGTERM".into());
        }
        let cgroup = format!("{}/{id}", self.pod_cgroup(&sandbox.config));
        let mounted = self.mount_image_volumes(dir, sandbox, &config, &record).await?;
        let spec = SpecInput {
            config: &mounted,
            image: &record.config,
            sandbox,
            namespaces: &self.namespaces(&sandbox.id),
            target_pid: self.target_pid(sandbox, &config)?,
            rootfs: &rootfs,
            user: &user,
            cgroup: &cgroup,
            v2: matches!(self.cgroups, cgroup::Hierarchy::V2(_)),
        }
        .build();
        self.write_bundle(id, sandbox, &config, spec, cgroup).await?;
        let container = Container {
            id: id.to_owned(),
            sandbox: sandbox.id.clone(),
            image: record.image.tags.first().cloned().unwrap_or_else(|| config.image.clone()),
            image_id: record.image.status_id().to_owned(),
            state: ContainerState::Created,
            pid: None,
            created_at: now_nanos(),
            started_at: 0,
            user: (user.uid, user.gid, user.groups),
            config,
        };
        let container = match self.start_shim(id, dir, sandbox).await {
            Err(Error::Oci { message, .. }) => record_create_failure(dir, container, message)?,
            started => started.map(|()| container)?,
        };
        // Written after the shim has started: a record without a container would be monitored
        // forever.
        write_record(dir, &container)?;
        Ok(container)
    }

    /// The main process of a container's `pid_target`, with the checks of containerd's `validateTargetContainer`.
    fn target_pid(&self, sandbox: &Sandbox, config: &ContainerConfig) -> Result<Option<i32>> {
        let Some(id) = &config.pid_target else { return Ok(None) };
        let target = self.entry(id)?.container;
        if target.sandbox != sandbox.id || target.state != ContainerState::Running {
            return Err(Error::Invalid(format!(
                "target container {id} is not running in this pod"
            )));
        }
        Ok(target.pid)
    }

    /// Mounts the root file system. Mounts take locks of the whole machine, for which no executor thread should wait.
    async fn mount_image(
        &self,
        dir: &Path,
        sandbox: &Sandbox,
        lower: Vec<std::path::PathBuf>,
    ) -> Result<()> {
        let (dir, rootfs) = (dir.to_owned(), dir.join("rootfs"));
        let (user, ids) =
            (self.namespaces(&sandbox.id).join("user"), sandbox.config.user_namespace);
        let mount = move || match ids {
            Some(ids) => mapped_overlay(&dir, &rootfs, &lower, &user, ids.first),
            None => overlay(&dir, &rootfs, &lower),
        };
        super::blocking("the mount", mount).await
    }

    /// Returns a container's settings with bind mounts for the volumes that come from images.
    async fn mount_image_volumes(
        &self,
        dir: &Path,
        sandbox: &Sandbox,
        config: &ContainerConfig,
        record: &image::Record,
    ) -> Result<ContainerConfig> {
        let mount = |dir: std::path::PathBuf, lower| async move {
            self.mount_image(&dir, sandbox, lower).await
        };
        let mut config = image_volumes::mount(&self.images, dir, config, mount).await?;
        let (declared, mut rootfs) = (self.images.declared_volumes(record), dir.join("rootfs"));
        if sandbox.config.user_namespace.is_some() && !declared.is_empty() {
            // The copies are mapped like any volume, so they need the owners of the image.
            let work = dir.join(image_volumes::IMAGES_DIR).join("unmapped");
            rootfs = work.join("rootfs");
            overlay(&work, &rootfs, &self.images.lower_dirs(record))?;
        }
        image_volumes::add_declared(&declared, dir, &rootfs, &mut config.mounts).await?;
        Ok(config)
    }

    /// Adapts a spec to the sandbox's runtime and user namespace, and writes it with the settings of the shim.
    async fn write_bundle(
        &self,
        id: &str,
        sandbox: &Sandbox,
        config: &ContainerConfig,
        mut spec: serde_json::Value,
        cgroup: String,
    ) -> Result<()> {
        let runtime = self.handlers.get(&sandbox.config.handler).await?;
        let mut options = config.mounts.iter().flat_map(|mount| &mount.options);
        if !runtime.features.recursive_read_only_mounts
            && options.any(|option| option == Mount::RECURSIVE_READ_ONLY)
        {
            let crate::Version { name, version } = &runtime.version;
            return Err(Error::Unsupported(format!(
                "{name} {version} has no recursive read-only mounts"
            )));
        }
        spec = super::cdi::apply(spec, config, &self.config.data_dir.join("cdi"))?;
        if runtime.cli.is_gvisor {
            super::gvisor::apply(&mut spec, &sandbox.config, config)?;
        }
        let mut settings = self.shim_settings(id, &runtime.cli, config, cgroup);
        if let Some(ids) = sandbox.config.user_namespace {
            // Only root of the user namespace may set those of IPC.
            spec["linux"]["sysctl"] = serde_json::json!(sandbox.config.sysctls);
            let namespaces = self.namespaces(&sandbox.id);
            settings.staged_mounts = Some(super::id_mapping::apply(&mut spec, &namespaces, ids));
        }
        write_json(&settings.bundle.join("config.json"), &spec)?;
        write_json(&settings.bundle.join(SETTINGS_FILE), &settings)
    }

    fn shim_settings(
        &self,
        id: &str,
        cli: &super::cli::Cli,
        config: &ContainerConfig,
        cgroup: String,
    ) -> Settings {
        Settings {
            id: id.to_owned(),
            runtime: cli.program.clone(),
            runtime_args: cli.args.clone(),
            is_gvisor: cli.is_gvisor,
            staged_mounts: None,
            runtime_root: cli.root.clone(),
            bundle: self.dir(id),
            tty: config.tty,
            stdin: config.stdin,
            stdin_once: config.stdin_once,
            log_path: config.log_path.clone(),
            log_max_bytes: self.config.log_max_bytes,
            log_max_files: self.config.log_max_files,
            cgroup,
            stop_signal: signal::parse(&config.stop_signal),
            lease: config.lease.map(|bound| (self.lease_file(), bound)),
        }
    }

    /// Starts the shim and waits until it serves its socket.
    async fn start_shim(&self, id: &str, dir: &Path, sandbox: &Sandbox) -> Result<()> {
        let failed = |reason: String| Error::Shim { id: id.to_owned(), reason };
        let [program, args @ ..] = self.config.shim.as_slice() else {
            return Err(Error::Invalid("no shim command configured".into()));
        };
        let errors = dir.join("shim.log");
        let errors = fs::File::create(&errors).doing(|| format!("create {}", errors.display()))?;
        let mut child = Command::new(program)
            .args(args)
            .arg(dir)
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors)
            .spawn()
            .doing(|| format!("start {program}"))?;
        if let Some(pid) = child.id() {
            self.move_to_shims_cgroup(pid).await;
        }
        let stdout = child.stdout.take().expect("piped above");
        let mut line = String::new();
        let mut stdout = BufReader::new(stdout);
        let read = tokio::time::timeout(SHIM_START_TIMEOUT, stdout.read_line(&mut line)).await;
        // The shim outlives this process. Until then it is a child and has to be reaped.
        stdx::task::spawn("shim", async move { child.wait().await });
        match read {
            Err(_) => return Err(failed("start timed out".into())),
            Ok(read) => read.doing(|| "read from the shim".into())?,
        };
        match serde_json::from_str(&line) {
            Ok(CreateResult::Created) => Ok(()),
            Ok(CreateResult::Failed(message)) => {
                let pod = &sandbox.config.name;
                tracing::debug!(
                    container = id,
                    pod,
                    error = message,
                    "failed to create a container"
                );
                Err(Error::Oci { operation: "create", message })
            }
            Err(_) => {
                let log = fs::read_to_string(dir.join("shim.log")).unwrap_or_default();
                Err(failed(format!("exited at start: {}", log.trim())))
            }
        }
    }

    pub(super) async fn update(&self, id: &str, resources: &Resources) -> Result<()> {
        let sandbox = self.sandbox(&self.entry(id)?.container.sandbox)?;
        let v2 = matches!(self.cgroups, cgroup::Hierarchy::V2(_));
        let file = self.dir(id).join("update.json");
        write_json(&file, &spec::resources_object(resources, v2))?;
        let cli = self.cli(id);
        let updated = if cli.is_gvisor {
            // runsc has no such command.
            self.cgroups
                .set_limits(&format!("{}/{id}", self.pod_cgroup(&sandbox.config)), resources)
        } else {
            cli.update(id, &file).await
        };
        updated.map_err(|error| Error::Oci { operation: "update", message: error.to_string() })?;
        let mut container = self.entry(id)?.container;
        container.config.resources = resources.clone();
        write_record(&self.dir(id), &container)?;
        if let Some(entry) = self.containers.lock().get_mut(id) {
            entry.container.config.resources = resources.clone();
        }
        Ok(())
    }

    /// Connects to a port in a sandbox's network namespace.
    pub(super) async fn port_forward(
        &self,
        sandbox: &str,
        port: u16,
    ) -> Result<Box<dyn crate::Duplex>> {
        let sandbox = self.sandbox(sandbox)?;
        let netns = match sandbox.config.network {
            NamespaceMode::Pod => sandbox.netns,
            NamespaceMode::Node => None,
        };
        crate::engine::netns::connect(netns, port).await
    }
}

fn write_record(dir: &Path, container: &Container) -> Result<()> {
    let json = serde_json::to_vec(container).expect("records have string keys only");
    image::replace_unsynced(&dir.join("container.json"), &json)
}

/// Records the exit of a container whose process could not be created.
fn record_create_failure(
    dir: &Path,
    mut container: Container,
    message: String,
) -> Result<Container> {
    let exit = Exit {
        code: CREATE_FAILED_EXIT_CODE,
        finished_at: now_nanos(),
        message: format!("OCI runtime create failed: {message}"),
        ..Exit::default()
    };
    write_json(&dir.join(EXIT_FILE), &exit)?;
    container.state = ContainerState::Exited(exit);
    Ok(container)
}

/// Deletes a container's directory.
pub(super) fn remove_dir(dir: &Path) {
    // If this fails, so does the removal.
    let _ = mounts::unmount(&dir.join(MAPPED_LAYERS));
    if let Err(error) = mounts::unmount(&dir.join("rootfs"))
        .and(image_volumes::unmount(dir))
        .and_then(|()| mounts::remove_tree(dir))
    {
        tracing::warn!(dir = %dir.display(), %error, "failed to delete a container's directory");
    }
}

pub(super) fn write_json(path: &Path, value: &impl serde::Serialize) -> Result<()> {
    let json = serde_json::to_vec(value).expect("plain data");
    fs::write(path, json).doing(|| format!("write {}", path.display()))
}
