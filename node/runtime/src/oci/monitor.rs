//! Monitors containers through their shims until they exit.
//!
//! A shim reports the exit on its socket and records it in a file. If a shim dies before its
//! container, the exit status is lost and the standard streams are broken. The container is then
//! killed, and counts as running until it is dead; otherwise the agent would start its replacement
//! beside it.

use super::{Entry, Inner, read_json};
use crate::shim::client::{self, Connection};
use crate::shim::{self, EXIT_FILE, PROCESS_FILE, ProcessRecord, protocol::Request};
use crate::{Container, ContainerState, Event, Exit};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::sync::watch;

/// First delay between attempts to reach a shim, or to kill a container without a shim.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(200);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(10);

impl Inner {
    /// Registers a container and monitors it until it exits.
    pub(super) fn monitor(self: &Arc<Self>, container: Container) {
        let (id, sandbox) = (container.id.clone(), container.sandbox.clone());
        let entry = Entry {
            state: watch::Sender::new(container.state.clone()),
            shim_exited: watch::Sender::new(false),
            container,
        };
        self.containers.lock().insert(id.clone(), entry.clone());
        let inner = self.clone();
        stdx::task::spawn("container", async move {
            let dir = inner.dir(&id);
            let (reported, connection) = wait_exit(&dir, &id).await;
            if !matches!(entry.container.state, ContainerState::Exited(_)) {
                match reported.or_else(|| read_json(&dir.join(EXIT_FILE))) {
                    Some(exit) => inner.mark_exited(&id, &sandbox, exit),
                    None => inner.kill_without_shim(&id, &sandbox).await,
                }
            }
            if let Some(mut connection) = connection {
                // The connection closes when the shim has exited.
                client::exit(&mut connection).await;
            }
            entry.shim_exited.send_replace(true);
        });
    }

    /// Marks a container as running. Called after a successful start and before the exit is
    /// handled, whichever comes first, because a short-lived container may exit before the start
    /// request returns. Only the first call sends an event.
    pub(super) fn mark_started(&self, id: &str) {
        let process: ProcessRecord =
            read_json(&self.dir(id).join(PROCESS_FILE)).unwrap_or_default();
        let mut containers = self.containers.lock();
        let Some(entry) = containers.get_mut(id).filter(|_| process.started_at > 0) else {
            return;
        };
        entry.container.started_at = process.started_at;
        if entry.container.state == ContainerState::Created {
            entry.container.pid = process.pid;
            entry.container.state = ContainerState::Running;
            entry.state.send_replace(ContainerState::Running);
            let sandbox = entry.container.sandbox.clone();
            // Fails without subscribers.
            let _ = self.events.send(Event::Started { id: id.into(), sandbox });
        }
    }

    /// Marks a container as exited.
    fn mark_exited(&self, id: &str, sandbox: &str, exit: Exit) {
        self.mark_started(id);
        self.set_state(id, ContainerState::Exited(exit.clone()));
        // Fails without subscribers.
        let _ = self.events.send(Event::Exited { id: id.into(), sandbox: sandbox.into(), exit });
    }

    /// Kills a container whose shim is dead, then marks it as exited.
    async fn kill_without_shim(&self, id: &str, sandbox: &str) {
        tracing::warn!(container = id, "shim died before its container, killing the container");
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        while let Err(error) = self.cli(id).delete(id).await {
            if self.entry(id).is_err() {
                return;
            }
            tracing::warn!(container = id, %error, "failed to kill a container without a shim");
            backoff.sleep().await;
        }
        self.set_state(id, ContainerState::Unknown);
        let exit = Exit {
            code: 137,
            finished_at: shim::now_nanos(),
            message: "the container's shim died".into(),
            ..Exit::default()
        };
        let _ = self.events.send(Event::Exited { id: id.into(), sandbox: sandbox.into(), exit });
    }

    fn set_state(&self, id: &str, state: ContainerState) {
        if let Some(entry) = self.containers.lock().get_mut(id) {
            if state != ContainerState::Running {
                entry.container.pid = None;
            }
            entry.container.state = state.clone();
            entry.state.send_replace(state);
        }
    }
}

/// Waits until the shim reports the exit, or is dead. The returned connection stays open until the
/// shim exits.
async fn wait_exit(dir: &Path, id: &str) -> (Option<Exit>, Option<Connection>) {
    let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
    loop {
        match client::open(dir, &Request::Wait).await {
            Ok(mut connection) => {
                if let Some(exit) = client::exit(&mut connection).await {
                    return (Some(exit), Some(connection));
                }
                backoff.reset();
            }
            Err(error) if is_dead(&error) => return (None, None),
            // A shim that can't be reached for lack of memory or descriptors may be alive.
            Err(error) => tracing::warn!(container = id, %error, "failed to connect to the shim"),
        }
        backoff.sleep().await;
    }
}

/// Whether a connection error means that no shim is listening.
fn is_dead(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
}
