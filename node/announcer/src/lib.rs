//! Addresses that move between machines, announced by ARP and NDP.
//!
//! Each machine gets a [`Plan`] with the addresses that it may hold. The machines of an Ethernet segment elect one
//! *holder* per address (`election`), without any server. The holder responds to ARP requests and neighbour
//! solicitations, so that packets for the address arrive at its interface.
//!
//! An address is never assigned to an interface. It reaches no socket of the host unless the caller's packet rules
//! lead it there, and nothing of it outlives the process.
//!
//! Heartbeats are Ethernet broadcasts (`message`). They need no port, so several processes of a machine can run
//! announcers, and they can't come through a router, as the packets of a Pod do. They are not authenticated: a sender
//! of raw frames could as well forge ARP.

mod connections;
mod descriptors;
mod election;
mod link;
mod message;
mod neighbour;
mod plan;
mod segment;
mod socket;
mod survey;
mod tcp;
mod worker;

pub use descriptors::reserve_descriptors;
pub use plan::{Config, Held, Plan};
pub use socket::FRAME_MARK;
pub use survey::Interface;

use futures::future::BoxFuture;
use std::{io, time::Duration};
use stdx::{FailureLog, Shutdown};
use tokio::sync::watch;
use worker::Worker;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Takes part in the elections of the latest plan until the shutdown, and publishes the addresses of this machine in
/// `held`. While the plan has no address, there is no socket, thread or timer.
///
/// Needs `CAP_NET_RAW`, and acts on the network namespace of the runtime's threads. To the other machines, a dropped
/// future is a crash.
pub fn run(
    config: Config,
    plans: watch::Receiver<Plan>,
    held: watch::Sender<Held>,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    start(config, false, plans, held, shutdown)
}

/// As [`run`], and a new holder ends the TCP connections to the previous one, so that waiting clients connect again
/// (`connections`). For few addresses: each costs a filter on every packet of its interface.
pub fn run_with_resets(
    config: Config,
    plans: watch::Receiver<Plan>,
    held: watch::Sender<Held>,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    start(config, true, plans, held, shutdown)
}

fn start(
    config: Config,
    resets: bool,
    mut plans: watch::Receiver<Plan>,
    held: watch::Sender<Held>,
    shutdown: Shutdown,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut failures = FailureLog::new("announcement of addresses");
        loop {
            let needed = async { plans.wait_for(|plan| !plan.addresses.is_empty()).await.is_ok() };
            if shutdown.guard(needed).await != Some(true) {
                return;
            }
            let announced = announce(&config, resets, &mut plans, &held, &shutdown).await;
            failures.record(&announced);
            if announced.is_err() {
                shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await;
            }
        }
    })
}

/// Passes plans and interfaces to a worker, until the shutdown or a plan without addresses.
async fn announce(
    config: &Config,
    resets: bool,
    plans: &mut watch::Receiver<Plan>,
    held: &watch::Sender<Held>,
    shutdown: &Shutdown,
) -> io::Result<()> {
    let changes = link::Changes::subscribe()?;
    let worker = Worker::start(config.clone(), resets, held.clone())?;
    let mut failures = FailureLog::new("listing of network interfaces");
    loop {
        let links = tokio::task::spawn_blocking(link::list).await?;
        failures.record(&links);
        let plan = plans.borrow_and_update().clone();
        if plan.addresses.is_empty() {
            worker.stop(Duration::ZERO).await;
            return Ok(());
        }
        if let Ok(links) = &links {
            worker.assign(link::distribute(links, &plan.addresses, config.own_address), plan);
        }
        tokio::select! {
            Ok(()) = plans.changed() => {}
            () = changes.next() => {}
            () = tokio::time::sleep(RETRY_DELAY), if links.is_err() => {}
            () = worker.ended() => return Err(io::Error::other("the announcer's thread ended")),
            () = shutdown.triggered() => {
                worker.stop(config.restart_grace).await;
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests;
