//! `trireme service`: starts, stops and checks the services of this machine.

use anyhow::{Result, bail, ensure};
use std::time::{Duration, Instant};

use super::service::{self, Service, ServiceManager, System};
use super::{address, health, store_files};
use crate::terminal;

/// Time for which a service must run and listen to count as started: its port may be another program's.
const SETTLE_TIME: Duration = Duration::from_millis(500);
/// Time after which a service that runs without listening is left to itself. It may be waiting for other masters,
/// which are started after this command returns.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Start, stop, restart or check the cluster services of this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    action: Action,
}

/// Actions on the services.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Action {
    /// Start the services that `init` or `join` set up.
    Start,
    /// Stop the services. Containers keep running.
    Stop,
    /// Restart the services, for example after an upgrade. Containers keep running.
    Restart,
    /// Restart only the services that are running.
    TryRestart,
    /// Check that the services run and reach the cluster.
    Status,
}

/// Runs the action on the services of this machine.
pub(crate) async fn run(Args { action }: Args) -> Result<()> {
    let mut services = service::set_up();
    // The package's scripts use these two on every machine.
    if services.is_empty() && !matches!(action, Action::Stop | Action::TryRestart) {
        bail!("this machine is not part of a cluster: run `trireme init` or `trireme join`");
    }
    if action == Action::Status {
        return health::print(&health::of_machine().await);
    }
    if action != Action::Stop {
        // For machines that version 0.1.0 has set up: each upgrade passes here.
        store_files::forbid_new_cluster()?;
    }
    services.retain(|service| action != Action::TryRestart || service.is_running());
    if super::static_pods::is_enabled() {
        // The node first: it makes the image of the new program.
        services.reverse();
    }
    for service in &services {
        if action != Action::Start || System.has_failed(*service) {
            service.stop().await?;
        }
        if action != Action::Stop && !service.is_running() {
            service.start()?;
        }
    }
    if action != Action::Stop {
        futures::future::try_join_all(services.into_iter().map(until_started)).await?;
    }
    Ok(())
}

/// Waits until a service listens; fails if it exits.
async fn until_started(service: Service) -> Result<()> {
    let (start, endpoint) = (Instant::now(), health::endpoint(service)?);
    let mut listening: Option<Instant> = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        ensure!(!System.has_failed(service), System.failure(service));
        match listening {
            Some(since) if since.elapsed() >= SETTLE_TIME => return Ok(()),
            Some(_) => {}
            None if start.elapsed() >= START_TIMEOUT => break,
            None => listening = address::accepts_connections(endpoint).await.then(Instant::now),
        }
    }
    terminal::note(format!(
        "  ! the {} service is still starting; see: trireme service status",
        service.command()
    ));
    Ok(())
}
