//! A master's part in the election for one virtual address.

use announcer::{Held, Interface, Plan};
use anyhow::{Context, Result, ensure};
use nftables::Netfilter;
use parking_lot::Mutex;
use std::net::{IpAddr, SocketAddr};
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, HasFamily, Shutdown};
use tokio::sync::watch;

use super::holder;
use super::readiness::Master;
use super::rules::{REFRESH_INTERVAL, Rules};

/// Equal in all clusters: every key or object that identifies one can change, which would split the election.
const GROUP: &str = "api-address";
/// Revisions of the plan.
const NOT_READY: u64 = 1;
const READY: u64 = 2;
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// Probes that a standby must pass after a failed one, so that overloaded masters don't hand the address around.
const RECOVERY_PASSES: u32 = 20;
/// Time in which a standby takes a released address.
const HANDOVER_TIME: Duration = Duration::from_millis(75);

/// Takes part until `stop`, and then hands the address over.
pub(super) async fn run(master: &Master, address: IpAddr, stop: &Shutdown) {
    // API servers on an external store may all have the default name.
    let name = format!("{} {}", master.api.ip(), master.name);
    let (preferred, revision) = ([name.clone()].into(), READY);
    let (plan, plans) =
        watch::channel(Plan { group: GROUP.into(), preferred, revision, ..Plan::default() });
    let (held_sender, held) = watch::channel(Held::new());
    let config =
        announcer::Config { name, own_address: master.api.ip(), restart_grace: Duration::ZERO };
    let kernel = Kernel { address, api: master.api, state: Arc::default() };
    tokio::join!(
        announcer::run_with_resets(config, plans, held_sender, stop.clone()),
        stop.guard(kernel.keep(&plan, held.clone())),
        stop.guard(keep_rank(master, &plan, held.clone())),
        stop.guard(keep_recorded(master, held)),
    );
    let was_held = kernel.state.lock().as_ref().is_some_and(|state| state.is_held);
    if was_held {
        tokio::time::sleep(HANDOVER_TIME).await;
        // After an error, the element expires.
        let _ = kernel.update(false).await;
    }
}

/// Each master prefers itself, so the one with the higher revision wins. If no master is ready, one still holds the
/// address, and clients get an error instead of a timeout.
async fn keep_rank(master: &Master, plan: &watch::Sender<Plan>, held: watch::Receiver<Held>) {
    let mut missing_passes = 0;
    loop {
        // The first probe may have waited for a leader that has just failed.
        missing_passes = match master.is_ready().await || master.is_ready().await {
            false => RECOVERY_PASSES,
            true if held.borrow().is_empty() => u32::saturating_sub(missing_passes, 1),
            true => 0,
        };
        let ready = missing_passes == 0;
        let rank = if ready { READY } else { NOT_READY };
        if plan.send_if_modified(|plan| std::mem::replace(&mut plan.revision, rank) != rank) {
            tracing::info!(ready, "readiness for the virtual address changed");
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

async fn keep_recorded(master: &Master, mut held: watch::Receiver<Held>) {
    while held.wait_for(|held| !held.is_empty()).await.is_ok() {
        tokio::select! {
            () = holder::record(&master.client, &master.name) => {}
            _ = held.changed() => {}
        }
    }
}

/// The rules in the kernel.
#[derive(Clone)]
struct Kernel {
    address: IpAddr,
    api: SocketAddr,
    state: Arc<Mutex<Option<Installed>>>,
}

struct Installed {
    netfilter: Netfilter,
    rules: Rules,
    is_held: bool,
}

impl Kernel {
    /// Keeps the rules current, also after a reload of the firewall. The address is in the plan while they are.
    async fn keep(&self, plan: &watch::Sender<Plan>, mut held: watch::Receiver<Held>) {
        let mut failures =
            FailureLog::new(format!("setup of the virtual address {}", self.address));
        loop {
            let is_held = !held.borrow_and_update().is_empty();
            let updated = self.update(is_held).await;
            plan.send_if_modified(|plan| match updated {
                Ok(true) => plan.addresses.insert(self.address),
                Ok(false) | Err(_) => plan.addresses.remove(&self.address),
            });
            match updated {
                Ok(_) => failures.succeeded(),
                Err(error) => failures.failed(format!("{error:#}")),
            }
            tokio::select! {
                Ok(()) = held.changed() => {}
                () = tokio::time::sleep(REFRESH_INTERVAL) => {}
            }
        }
    }

    /// Returns whether this master can hold the address. One in another subnet can't, which is no fault.
    async fn update(&self, is_held: bool) -> Result<bool> {
        let Self { address, api, state } = self.clone();
        ensure!(
            address.family() == api.ip().family(),
            "this master's address is {}",
            api.ip().family()
        );
        let update = move || {
            let mut state = state.lock();
            let interface =
                Interface::around(address, Some(api.ip())).context("listing the interfaces")?;
            let Some(interface) = interface else { return Ok(false) };
            ensure!(!interface.has(address), "it is assigned to an interface of this machine");
            let rules = Rules { address, interface: interface.index, api };
            let kept = state.take().and_then(|mut old| {
                (old.rules == rules && rules.exist(&mut old.netfilter).ok()?).then_some(old)
            });
            let (mut netfilter, was_held) = match kept {
                Some(old) => (old.netfilter, old.is_held),
                None => {
                    let mut netfilter = Netfilter::open()?;
                    rules.install(&mut netfilter)?;
                    (netfilter, false)
                }
            };
            if is_held || was_held {
                rules.hold(&mut netfilter, is_held)?;
            }
            *state = Some(Installed { netfilter, rules, is_held });
            Ok(true)
        };
        tokio::task::spawn_blocking(update).await?
    }
}
