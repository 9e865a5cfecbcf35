//! The executor of a [drill's faults](drill::faults::dev) in a dev cluster.

use anyhow::{Context, Result};
use drill::faults::dev::{Connection, Request, SOCKET};
use drill::faults::{Cut, Process};
use drill::target::{Fault, FaultKind, TargetError};
use futures::future::join_all;
use nix::sys::signal::Signal;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::SystemTime;
use stdx::Shutdown;
use tokio::net::UnixListener;

use super::layout::Dir;
use super::processes::Processes;
use crate::faults::survey::Survey;
use crate::target_cluster;

/// Number of zones over which hosts without a label are spread.
const ZONES: usize = 3;

pub(super) struct Faults {
    dir: Dir,
    processes: Arc<Processes>,
    shutdown: Shutdown,
    /// Locked from the check of a fault to its end.
    current: tokio::sync::Mutex<()>,
}

fn failed(error: anyhow::Error) -> TargetError {
    TargetError::Failed(format!("{error:#}"))
}

impl Faults {
    /// Serves requests until the shutdown.
    pub(super) fn serve(
        dir: &Dir,
        processes: &Arc<Processes>,
        shutdown: &Shutdown,
    ) -> Result<Arc<Self>> {
        let path = dir.file(SOCKET);
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path)
            .with_context(|| format!("listening on {}", path.display()))?;
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600))?;
        let this = Arc::new(Self {
            dir: dir.clone(),
            processes: processes.clone(),
            shutdown: shutdown.child(),
            current: Default::default(),
        });
        let faults = this.clone();
        stdx::task::spawn("faults", async move {
            while let Some(accepted) = this.shutdown.guard(listener.accept()).await {
                let Ok((stream, _)) = accepted else { continue };
                stdx::task::spawn("fault", this.clone().respond(Connection::new(stream)));
            }
            let _ = std::fs::remove_file(&path);
        });
        Ok(faults)
    }

    /// Ends the current fault and takes no further one.
    pub(super) async fn close(&self) {
        self.shutdown.trigger();
        drop(self.current.lock().await);
    }

    async fn respond(self: Arc<Self>, mut connection: Connection) -> std::io::Result<()> {
        let outcome = match connection.receive().await {
            Ok(Request::Topology) => {
                return connection.send(&self.survey().await.map(|survey| survey.topology)).await;
            }
            Ok(Request::Inject(fault)) => self.inject(fault, &mut connection).await,
            Err(error) => Err(TargetError::Refused(format!("invalid request: {error}"))),
        };
        connection.send(&outcome).await
    }

    async fn survey(&self) -> Result<Survey, TargetError> {
        let asked = Box::pin(async {
            Survey::of(&target_cluster::open(Some(self.dir.path())).await?).await
        });
        let surveyed =
            self.shutdown.guard(asked).await.context("the cluster is stopping").flatten();
        let mut survey = surveyed.map_err(|error| TargetError::Refused(format!("{error:#}")))?;
        survey.topology.has_fault = self.current.try_lock().is_err();
        let names = self.processes.names();
        for host in &mut survey.topology.hosts {
            // Simulated nodes share one process.
            let has_process = names.contains(&host.name);
            let has_network = has_process && network::netns::exists(&self.dir.netns(&host.name));
            host.faults.retain(|kind| if kind.is_cut() { has_network } else { has_process });
            let number =
                host.name.rsplit('-').next().and_then(|number| number.parse::<usize>().ok());
            let zone = number
                .filter(|_| has_process)
                .map(|number| format!("zone-{}", (number - 1) % ZONES + 1));
            host.zone = host.zone.take().or(zone);
        }
        Ok(survey)
    }

    async fn inject(&self, fault: Fault, connection: &mut Connection) -> Result<(), TargetError> {
        let _current = self
            .current
            .try_lock()
            .map_err(|_| TargetError::Refused("another fault has yet to end".to_owned()))?;
        let survey = self.survey().await?;
        survey.topology.check(&fault)?;
        let (cut, mut hosts) = (survey.cut(&fault), Vec::new());
        for host in
            self.processes.running().into_iter().filter(|host| fault.hosts.contains(&host.name))
        {
            let process = host.pid.and_then(Process::find);
            let process = process
                .ok_or_else(|| TargetError::Refused(format!("{} is not running", host.name)))?;
            hosts.push((host.name, process));
        }
        let (began, over) = (SystemTime::now(), tokio::time::sleep(fault.duration));
        let started =
            join_all(hosts.iter().map(|(name, process)| self.start(&fault, &cut, name, *process)))
                .await;
        if started.iter().all(Result::is_ok)
            && connection.send(&Ok::<_, TargetError>(began)).await.is_ok()
            && fault.kind != FaultKind::Restart
        {
            tokio::select! {
                () = over => {}
                _ = connection.receive::<()>() => {}
                () = self.shutdown.triggered() => {}
            }
        }
        let ended =
            join_all(hosts.iter().map(|(name, process)| self.end(fault.kind, name, *process)))
                .await;
        started.into_iter().chain(ended).collect::<Result<()>>().map_err(failed)
    }

    async fn start(&self, fault: &Fault, cut: &Cut, host: &str, process: Process) -> Result<()> {
        match fault.kind {
            FaultKind::Kill => self.processes.end(host, Signal::SIGKILL).await,
            FaultKind::Restart => self.processes.end(host, Signal::SIGTERM).await,
            FaultKind::Freeze => Ok(process.signal(Signal::SIGSTOP)?),
            FaultKind::Cut | FaultKind::OneWayCut => {
                let (cut, duration) = (cut.clone(), fault.duration);
                Ok(network::netns::enter(&self.dir.netns(host), move || cut.start(duration))
                    .await??)
            }
        }
    }

    async fn end(&self, kind: FaultKind, host: &str, process: Process) -> Result<()> {
        match kind {
            FaultKind::Freeze => Ok(process.signal(Signal::SIGCONT)?),
            FaultKind::Cut | FaultKind::OneWayCut => {
                Ok(network::netns::enter(&self.dir.netns(host), Cut::end).await??)
            }
            _ if self.shutdown.is_triggered() || !self.processes.has_exited(host) => Ok(()),
            FaultKind::Kill | FaultKind::Restart => self.processes.start(host).map(drop),
        }
    }
}
