//! `trireme set-address`: moves this machine to another of its addresses.

use anyhow::{Context, Result, ensure};
use std::{net::IpAddr, time::Duration};
use stdx::HasFamily;
use tokio::time::Instant;

use super::rewrite;
use crate::machine::{address, files, health, service};
use crate::terminal;

const HEALTH_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Tell the cluster the new IP address of this machine, after a move to another network.
///
/// Restarts the services; containers keep running. A new address in the same subnet needs no command. Move one master
/// at a time. If interrupted, the command can be repeated.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// New address, which replaces the one of its IP family [default: source address of the route to the old one].
    #[arg(value_name = "IP")]
    address: Option<IpAddr>,
}

/// Changes the address and waits until the services work.
pub(crate) async fn run(args: Args) -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "`trireme set-address` must run as root");
    ensure!(
        files::is_member(),
        "this machine is not part of a cluster: run `trireme init` or `trireme join`"
    );
    let configured = rewrite::configured(None);
    let lost = configured.iter().copied().min_by_key(|ip| address::is_own(*ip));
    let new = args
        .address
        .or_else(|| address::source_address(lost))
        .context("no route: name the address")?;
    ensure!(
        address::is_own(new) && !(new.is_loopback() || new.is_unspecified() || new.is_multicast()),
        "{new} is not an address of this machine on a network; see: ip address"
    );
    let old = configured.into_iter().find(|old| old.family() == new.family());
    let old = old
        .with_context(|| format!("this machine's config files have no {} address", new.family()))?;
    ensure!(
        old == new || !address::is_own(old),
        "this machine still has its address {old}: remove that from the interface first"
    );
    if old != new {
        for service in service::set_up() {
            service.stop().await?;
        }
        rewrite::lock().and_then(|_lock| rewrite::replace(old, new))?;
    }
    service::set_up()
        .into_iter()
        .filter(|one| !one.is_running())
        .try_for_each(|one| one.start())?;
    terminal::note(format!("the address of {} is {new}", files::own_name()?));
    let end = Instant::now() + HEALTH_TIMEOUT;
    loop {
        let checked = health::of_machine().await;
        if checked.iter().all(|(_, result)| result.is_ok()) || Instant::now() > end {
            return health::print(&checked);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
