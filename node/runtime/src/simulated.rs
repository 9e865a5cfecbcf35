//! The `simulated` driver: sandboxes and containers that exist in memory only, with configurable
//! outcomes.
//!
//! A pod configures the behaviour of its containers, see [`behaviour`]. By default they run until
//! they are stopped. Tests can end them with [`Simulated::finish`]. There is no network; the caller
//! chooses the pods' addresses.
//!
//! A container costs only the memory of its settings. It has no task, a file only for its log, and
//! a timer only if it exits by itself.

mod behaviour;
mod stats;
#[cfg(test)]
mod tests;

use crate::shim::now_nanos;
use crate::{
    Config, Container, ContainerConfig, ContainerState, Containers, DiskUsage, Duplex, Error,
    Event, Exec, Exit, Features, Image, Images, NodeStats, Pull, Resources, Result, Runtime,
    Sandbox, SandboxConfig, Session, Stats, Version, image, lease, log,
};
use async_trait::async_trait;
use behaviour::Behaviour;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::task::AbortHandle;

/// Buffer size of a stream in bytes.
const STREAM_BUFFER_BYTES: usize = 16 << 10;

/// The driver. Clones share their state.
#[derive(Clone)]
pub struct Simulated(Arc<Inner>);

struct Inner {
    config: Config,
    state: Mutex<State>,
    events: broadcast::Sender<Event>,
}

#[derive(Default)]
struct State {
    sandboxes: HashMap<String, Sandbox>,
    containers: HashMap<String, Container>,
    images: Vec<Image>,
    next: u64,
    /// Whether the engine of [`Simulated::act_as_engine`] responds.
    engine: Option<bool>,
    /// Current term of the node's lease.
    lease: Option<lease::Term>,
    /// Task that stops bound containers when the lease expires.
    expiry: Option<AbortHandle>,
}

pub(crate) fn open(config: Config) -> Result<Arc<dyn Runtime>> {
    Ok(Arc::new(Simulated::new(config)))
}

impl Simulated {
    pub fn new(config: Config) -> Self {
        let events = broadcast::Sender::new(crate::EVENT_CHANNEL_CAPACITY);
        Self(Arc::new(Inner { config, state: Mutex::default(), events }))
    }

    /// Gives up self-fencing. Unless `is_present`, the version and the readiness check fail.
    pub fn act_as_engine(&self, is_present: bool) {
        self.0.state.lock().engine = Some(is_present);
    }

    /// Ends a container as if its process had exited.
    pub fn finish(&self, id: &str, code: i32, signal: Option<i32>) {
        self.mark_exited(id, code, signal, false);
    }

    /// Kills the containers whose term of the node's lease has ended.
    fn kill_expired(&self) {
        let (now, state) = (lease::now(), self.0.state.lock());
        let term = state.lease.filter(|term| term.is_held(now)).map(|term| term.began);
        let bound = state.containers.values().filter(|one| match one.config.lease {
            Some(bound) => term != Some(bound.term),
            None => false,
        });
        let ids: Vec<String> = bound.map(|container| container.id.clone()).collect();
        drop(state);
        for id in ids {
            self.mark_exited(&id, 137, Some(nix::libc::SIGKILL), true);
        }
    }

    /// Marks a container as exited, if it has not exited before.
    fn mark_exited(&self, id: &str, code: i32, signal: Option<i32>, lease_lost: bool) {
        let event = {
            let mut state = self.0.state.lock();
            let Some(container) = state.containers.get_mut(id) else { return };
            if !matches!(container.state, ContainerState::Running | ContainerState::Created) {
                return;
            }
            let exit =
                Exit { code, signal, lease_lost, finished_at: now_nanos(), ..Exit::default() };
            container.state = ContainerState::Exited(exit.clone());
            container.pid = None;
            Event::Exited { id: id.to_owned(), sandbox: container.sandbox.clone(), exit }
        };
        // Fails without subscribers.
        let _ = self.0.events.send(event);
    }

    fn container(&self, id: &str) -> Result<Container> {
        let found = self.0.state.lock().containers.get(id).cloned();
        found.ok_or_else(|| Error::NotFound(format!("container {id}")))
    }

    fn hostname(&self, container: &Container) -> String {
        let state = self.0.state.lock();
        let config = state.sandboxes.get(&container.sandbox).map(|sandbox| &sandbox.config);
        let named = config.map(|config| match config.hostname.as_str() {
            "" => config.name.clone(),
            name => name.to_owned(),
        });
        named.unwrap_or_default()
    }

    fn behaviour(&self, container: &ContainerConfig, sandbox: &str) -> Behaviour {
        let state = self.0.state.lock();
        let labels = state.sandboxes.get(sandbox).map(|sandbox| &sandbox.config.labels);
        Behaviour::of(container, labels)
    }

    /// Writes output of a container to its log.
    fn write_log(&self, config: &ContainerConfig, text: &str) {
        let Some(path) = &config.log_path else { return };
        let Config { log_max_bytes, log_max_files, .. } = self.0.config;
        let written = log::Writer::open(path, log_max_bytes, log_max_files)
            .and_then(|mut writer| writer.write(log::Stream::Stdout, text.as_bytes()));
        if let Err(error) = written {
            tracing::warn!(%error, path = %path.display(), "failed to write the log of a simulated container");
        }
    }
}

/// Creates a session that prints `text`, echoes its input, and exits with `code`.
fn echo(exec: &Exec, text: String, code: i32) -> Session {
    let (stdin, mut input) = tokio::io::duplex(STREAM_BUFFER_BYTES);
    let (stdout, mut output) = tokio::io::duplex(STREAM_BUFFER_BYTES);
    let (stderr, _) = tokio::io::duplex(1);
    let (resize, _) = mpsc::channel(1);
    let (exit_sender, exit) = oneshot::channel();
    let echoes = exec.stdin;
    stdx::task::spawn("simulated", async move {
        let mut written = output.write_all(text.as_bytes()).await;
        let mut buffer = vec![0; 4 << 10];
        while echoes && written.is_ok() {
            match input.read(&mut buffer).await {
                Ok(count) if count > 0 => written = output.write_all(&buffer[..count]).await,
                _ => break,
            }
        }
        drop(output);
        let _ = exit_sender.send(Ok(code));
    });
    Session {
        stdin: exec.stdin.then(|| Box::new(stdin) as crate::session::Writer),
        stdout: exec.stdout.then(|| Box::new(stdout) as crate::session::Reader),
        stderr: (exec.stderr && !exec.tty).then(|| Box::new(stderr) as crate::session::Reader),
        resize,
        exit,
    }
}

/// Callers of 0.1.0 import only [`Runtime`] for the methods of all three traits.
impl std::ops::Deref for Simulated {
    type Target = dyn Runtime;

    fn deref(&self) -> &Self::Target {
        self
    }
}

#[async_trait]
impl Runtime for Simulated {
    async fn check_ready(&self) -> Result<()> {
        if self.0.state.lock().engine != Some(false) {
            return Ok(());
        }
        Err(Error::Unavailable { socket: "/simulated.sock".into(), reason: "absent".into() })
    }

    async fn version(&self) -> Result<Version> {
        self.check_ready().await?;
        Ok(Version { name: "simulated".into(), version: env!("CARGO_PKG_VERSION").into() })
    }

    /// Accepts every runtime handler, except names that contain `missing`.
    fn features(&self) -> Features {
        Features {
            self_fencing: self.0.state.lock().engine.is_none(),
            image_volumes: true,
            ..Features::default()
        }
    }

    async fn set_lease(&self, term: lease::Term) -> Result<()> {
        let driver = self.clone();
        let expiry = stdx::task::spawn("lease", async move {
            tokio::time::sleep(lease::until(term.expires)).await;
            driver.kill_expired();
        });
        let old = {
            let mut state = self.0.state.lock();
            state.lease = Some(term);
            state.expiry.replace(expiry.abort_handle())
        };
        if let Some(old) = old {
            old.abort();
        }
        self.kill_expired();
        Ok(())
    }

    fn lease(&self) -> Option<lease::Term> {
        self.0.state.lock().lease
    }
}

#[async_trait]
impl Containers for Simulated {
    fn has_sandbox_ended(&self, id: &str) -> bool {
        self.0.state.lock().sandboxes.get(id).is_some_and(|sandbox| !sandbox.ready)
    }

    async fn run_pod_sandbox(&self, config: SandboxConfig) -> Result<Sandbox> {
        if config.handler.contains("missing") {
            return Err(Error::no_handler(&config.handler));
        }
        let mut state = self.0.state.lock();
        state.next += 1;
        let id = format!("{:016x}", state.next);
        let created_at = now_nanos();
        let sandbox = Sandbox {
            id: id.clone(),
            config,
            netns: None,
            ips: Vec::new(),
            ready: true,
            created_at,
        };
        state.sandboxes.insert(id, sandbox.clone());
        Ok(sandbox)
    }

    async fn stop_pod_sandbox(&self, id: &str) -> Result<()> {
        let own: Vec<String> = {
            let state = self.0.state.lock();
            let own = state.containers.values().filter(|container| container.sandbox == id);
            own.map(|container| container.id.clone()).collect()
        };
        for container in own {
            self.finish(&container, 137, Some(nix::libc::SIGKILL));
        }
        if let Some(sandbox) = self.0.state.lock().sandboxes.get_mut(id) {
            sandbox.ready = false;
        }
        Ok(())
    }

    async fn remove_pod_sandbox(&self, id: &str) -> Result<()> {
        self.stop_pod_sandbox(id).await?;
        let mut state = self.0.state.lock();
        state.containers.retain(|_, container| container.sandbox != id);
        state.sandboxes.remove(id);
        Ok(())
    }

    async fn update_pod_sandbox(&self, id: &str, resources: &Resources) -> Result<()> {
        let mut state = self.0.state.lock();
        let sandbox = state.sandboxes.get_mut(id);
        let sandbox = sandbox.ok_or_else(|| Error::NotFound(format!("sandbox {id}")))?;
        sandbox.config.resources = resources.clone();
        Ok(())
    }

    async fn list_pod_sandboxes(&self) -> Result<Vec<Sandbox>> {
        Ok(self.0.state.lock().sandboxes.values().cloned().collect())
    }

    async fn create_container(&self, sandbox: &str, config: ContainerConfig) -> Result<String> {
        let mut state = self.0.state.lock();
        if !state.sandboxes.contains_key(sandbox) {
            return Err(Error::NotFound(format!("sandbox {sandbox}")));
        }
        state.next += 1;
        let id = format!("{:016x}", state.next);
        let image = image::reference::normalize(&config.image)?;
        let run_as = &config.security.run_as;
        let user = (run_as.uid.unwrap_or(0), run_as.gid.unwrap_or(0), run_as.groups.clone());
        state.containers.insert(
            id.clone(),
            Container {
                id: id.clone(),
                sandbox: sandbox.to_owned(),
                image_id: image_id(&image),
                image,
                state: ContainerState::Created,
                pid: None,
                created_at: now_nanos(),
                started_at: 0,
                user,
                config,
            },
        );
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<()> {
        let created = self.container(id)?;
        let behaviour = self.behaviour(&created.config, &created.sandbox);
        let container = {
            let mut state = self.0.state.lock();
            let container = state.containers.get_mut(id);
            let container = container.ok_or_else(|| Error::NotFound(format!("container {id}")))?;
            if container.state != ContainerState::Created {
                let state = container.state.word();
                return Err(Error::State { id: id.into(), state, wanted: "created" });
            }
            if let Some(message) = &behaviour.start_error {
                return Err(Error::Oci { operation: "start", message: message.clone() });
            }
            container.state = ContainerState::Running;
            container.started_at = now_nanos();
            container.clone()
        };
        self.write_log(&container.config, &behaviour.output);
        let event = Event::Started { id: id.to_owned(), sandbox: container.sandbox.clone() };
        let _ = self.0.events.send(event);
        if let Some((after, code)) = behaviour.exit {
            let (driver, id) = (self.clone(), container.id.clone());
            stdx::task::spawn("simulated", async move {
                tokio::time::sleep(after).await;
                driver.finish(&id, code, None);
            });
        }
        Ok(())
    }

    async fn stop_container(&self, id: &str, _signal: Option<&str>, grace: Duration) -> Result<()> {
        let running = self.container(id).ok().filter(|one| one.state == ContainerState::Running);
        let delay = running.and_then(|one| Behaviour::of(&one.config, None).stop_delay);
        if let Some(delay) = delay {
            tokio::time::sleep(delay.min(grace)).await;
        }
        if grace <= delay.unwrap_or_default() {
            self.finish(id, 137, Some(nix::libc::SIGKILL));
        } else {
            self.finish(id, 0, None);
        }
        Ok(())
    }

    async fn remove_container(&self, id: &str) -> Result<()> {
        let mut state = self.0.state.lock();
        if state.containers.get(id).is_some_and(|c| c.state == ContainerState::Running) {
            return Err(Error::State { id: id.into(), state: "running", wanted: "stopped" });
        }
        state.containers.remove(id);
        Ok(())
    }

    async fn list_containers(&self) -> Result<Vec<Container>> {
        Ok(self.0.state.lock().containers.values().cloned().collect())
    }

    async fn inspect_container(&self, id: &str) -> Result<Container> {
        self.container(id)
    }

    async fn update_container(&self, id: &str, resources: &Resources) -> Result<()> {
        let mut state = self.0.state.lock();
        let container = state.containers.get_mut(id);
        let container = container.ok_or_else(|| Error::NotFound(format!("container {id}")))?;
        container.config.resources = resources.clone();
        Ok(())
    }

    async fn container_stats(&self, id: &str) -> Result<Stats> {
        let container = self.container(id)?;
        let behaviour = self.behaviour(&container.config, &container.sandbox);
        Ok(stats::of_container(&container, &behaviour))
    }

    async fn stats(&self) -> Result<NodeStats> {
        Ok(stats::of_node(&self.0.state.lock()))
    }

    async fn writable_layer_usage(&self, id: &str) -> Result<DiskUsage> {
        self.container(id).map(|_| DiskUsage::default())
    }

    fn events(&self) -> broadcast::Receiver<Event> {
        self.0.events.subscribe()
    }

    async fn exec(&self, id: &str, exec: Exec) -> Result<Session> {
        let container = self.container(id)?;
        if container.state != ContainerState::Running {
            let state = container.state.word();
            return Err(Error::State { id: id.into(), state, wanted: "running" });
        }
        let hostname = exec.command.first().is_some_and(|word| word == "hostname");
        let (text, code) = match behaviour::simulate(&exec.command) {
            _ if hostname => (format!("{}\n", self.hostname(&container)), 0),
            Some(script) => (script.output, script.exit.map_or(0, |(_, code)| code)),
            None => (String::new(), 0),
        };
        Ok(echo(&exec, text, code))
    }

    async fn attach(&self, id: &str, exec: Exec) -> Result<Session> {
        let container = self.container(id)?;
        if container.state != ContainerState::Running {
            let state = container.state.word();
            return Err(Error::State { id: id.into(), state, wanted: "running" });
        }
        Ok(echo(&exec, String::new(), 0))
    }

    async fn port_forward(&self, _sandbox: &str, port: u16) -> Result<Box<dyn Duplex>> {
        Err(Error::Unsupported(format!("port {port}: simulated pods do not listen on ports")))
    }
}

#[async_trait]
impl Images for Simulated {
    async fn image_usage(&self) -> Result<DiskUsage> {
        Ok(DiskUsage::default())
    }

    async fn import_image(&self, archive: &Path) -> Result<Vec<Image>> {
        let name = archive.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
        let tag = image::reference::normalize(&name)?;
        let id = image_id(&tag);
        let image = Image { digest: id.clone(), id, tags: vec![tag], ..Image::default() };
        self.0.state.lock().images.push(image.clone());
        Ok(vec![image])
    }

    async fn list_images(&self) -> Result<Vec<Image>> {
        Ok(self.0.state.lock().images.clone())
    }

    /// Finds every image, except names that contain `missing`.
    async fn resolve_image(&self, reference: &str) -> Result<Option<Image>> {
        let tag = image::reference::normalize(reference)?;
        if tag.contains("missing") {
            return Ok(None);
        }
        let id = image_id(&tag);
        Ok(Some(Image { digest: id.clone(), id, tags: vec![tag], ..Image::default() }))
    }

    async fn pull(&self, pull: Pull) -> Result<Image> {
        let found = self.resolve_image(&pull.image).await?;
        found.ok_or_else(|| Error::NotFound(format!("image {:?}", pull.image)))
    }

    async fn remove_image(&self, reference: &str) -> Result<()> {
        let tag = image::reference::normalize(reference)?;
        self.0.state.lock().images.retain(|image| !image.tags.contains(&tag));
        Ok(())
    }

    async fn pin_image(&self, _reference: &str) -> Result<()> {
        Ok(())
    }
}

/// An image id derived from the name.
fn image_id(name: &str) -> String {
    use sha2::{Digest, Sha256};
    format!("sha256:{}", hex::encode(Sha256::digest(name.as_bytes())))
}
