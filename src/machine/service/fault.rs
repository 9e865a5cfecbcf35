//! A drill's fault of this machine's services. It is written to a file before it starts, so any process can end it.
//! A reboot ends both.

use anyhow::{Context, Result, ensure};
use drill::faults::record::Order;
use drill::faults::{Cut, Process};
use drill::target::{FaultKind, Role};
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::{STOP_TIMEOUT, SYSTEMD, Service, systemctl};
use crate::machine::files::{self, RUN_DIR};
use crate::machine::static_pods::{self, Component};
use crate::terminal;

const FILE: &str = "/run/trireme/drill_fault.json";
const LOCK_FILE: &str = "/run/trireme/drill_fault.lock";

pub(crate) fn has_systemd() -> bool {
    Path::new(SYSTEMD).exists()
}

/// Ends any fault before an operator stops a service, which the fault's own end would start again.
pub(super) async fn end_before_stop() {
    match Injection::end(None).await {
        Ok(true) => terminal::note("  ! ended the fault of a drill"),
        Ok(false) => {}
        Err(error) => terminal::note(format!("  ! fault of a drill not ended: {error:#}")),
    }
}

/// Excludes other starts and ends: an end in the middle of a start would leave the rest of the fault for ever.
fn lock() -> Result<File> {
    std::fs::create_dir_all(RUN_DIR).context(RUN_DIR)?;
    let file =
        File::options().create(true).append(true).mode(0o600).open(LOCK_FILE).context(LOCK_FILE)?;
    file.lock().context(LOCK_FILE)?;
    Ok(file)
}

/// Starts a service unless it runs. Its unit stays as it is: an upgrade may have replaced this program meanwhile.
fn resume(service: Service) -> Result<()> {
    if service.is_static_pods() {
        static_pods::start()
    } else if has_systemd() {
        systemctl(&["start", "--no-block", &service.unit()])
    } else if service.is_running() {
        Ok(())
    } else {
        service.start()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Injection {
    order: u32,
    kind: FaultKind,
    role: Option<Role>,
    /// In the order of a graceful stop.
    processes: Vec<Process>,
}

/// Services of this machine that have a role; all for `None`.
fn services(role: Option<Role>) -> impl DoubleEndedIterator<Item = Service> {
    super::set_up().into_iter().filter(move |service| role.is_none() || *service == Service::Server)
}

/// Processes of a service that have a role; `None` if one doesn't run.
fn processes(service: Service, role: Option<Role>) -> Option<Vec<Process>> {
    let of_pod = |component: &Component| Process::find(component.process()?.as_raw());
    if service.is_static_pods() {
        let components: &[Component] = match role {
            None => &Component::MASTER,
            Some(Role::StoreLeader) => &[Component::Store],
            Some(Role::Scheduler) => &[Component::Scheduler],
            Some(Role::Controllers) => &[Component::Controllers],
            Some(Role::Address) => &[Component::Apiserver],
        };
        return components.iter().rev().map(of_pod).collect();
    }
    let pid = if has_systemd() {
        service.property("MainPID").parse().ok()?
    } else {
        service.process()?.as_raw()
    };
    let proxy = of_pod(&Component::Proxy).filter(|_| service == Service::Node);
    Some([Process::find(pid)?].into_iter().chain(proxy).collect())
}

impl Injection {
    pub(crate) fn exists() -> bool {
        Path::new(FILE).exists()
    }

    /// Fails if a service is stopped, which the end of the fault would start.
    pub(crate) fn plan(order: &Order) -> Result<Self> {
        ensure!(
            !Self::exists(),
            "an earlier fault has yet to end; end it there with: trireme fault --end"
        );
        let (kind, role, mut all) = (order.fault.kind, order.fault.role, Vec::new());
        for service in services(role).rev() {
            all.extend(
                processes(service, role)
                    .with_context(|| format!("the {service:?} service is not running"))?,
            );
        }
        ensure!(!all.is_empty(), "the machine is not a master");
        Ok(Self { order: order.id, kind, role, processes: all })
    }

    pub(crate) async fn start(&self, order: &Order) -> Result<()> {
        let _lock = lock()?;
        files::write(Path::new(FILE), &serde_json::to_vec(self)?)?;
        match self.kind {
            FaultKind::Cut | FaultKind::OneWayCut => Ok(order.cut.start(order.fault.duration)?),
            FaultKind::Freeze => self.signal(Signal::SIGSTOP),
            FaultKind::Kill | FaultKind::Restart => self.stop().await,
        }
    }

    /// Ends the processes, and keeps systemd and the agent from starting them again.
    async fn stop(&self) -> Result<()> {
        if services(self.role).any(Service::is_static_pods) {
            static_pods::hold()?;
        }
        if self.kind == FaultKind::Kill {
            self.signal(Signal::SIGKILL)?;
        }
        for service in
            services(self.role).rev().filter(|service| has_systemd() && !service.is_static_pods())
        {
            systemctl(&["stop", &service.unit()])?;
        }
        self.terminate().await
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        self.processes
            .iter()
            .try_for_each(|process| process.signal(signal))
            .with_context(|| format!("sending {signal}"))
    }

    async fn terminate(&self) -> Result<()> {
        for process in &self.processes {
            process.terminate(STOP_TIMEOUT).await.context("stopping a process")?;
        }
        Ok(())
    }

    /// Ends the fault of an order, or any; `false` if there is none.
    pub(crate) async fn end(order: Option<u32>) -> Result<bool> {
        if !Self::exists() {
            return Ok(false);
        }
        let _lock = lock()?;
        let file = match File::open(FILE) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            file => file.context(FILE)?,
        };
        let this: Self = serde_json::from_reader(&file).context(FILE)?;
        if order.is_some_and(|order| order != this.order) {
            return Ok(false);
        }
        // The kernel ends a cut anyway, and the error may be the one that kept it from starting.
        let ended = this.revert().await;
        if ended.is_ok() || this.kind.is_cut() {
            std::fs::remove_file(FILE).context(FILE)?;
        }
        ended.map(|()| true)
    }

    async fn revert(&self) -> Result<()> {
        match self.kind {
            FaultKind::Cut | FaultKind::OneWayCut => Ok(Cut::end()?),
            FaultKind::Freeze => self.signal(Signal::SIGCONT),
            FaultKind::Kill | FaultKind::Restart => {
                // A service in the middle of its stop counts as running.
                let mut outcome = self.terminate().await;
                for service in services(self.role) {
                    outcome = outcome.and(resume(service));
                }
                outcome
            }
        }
    }
}
