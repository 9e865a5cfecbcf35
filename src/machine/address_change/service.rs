//! The part of `trireme server` and `trireme node`, if they run with this machine's config file.

use anyhow::{Context, Result};
use ipnet::IpNet;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::SockaddrStorage;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::{process::Command, time::Duration};
use stdx::FailureLog;
use tokio::signal::unix::{SignalKind, signal};

use super::rewrite;
use crate::certs::renewal;
use crate::machine::ports::{CLIENT_PORT, url};
use crate::machine::store_members::StoreMembers;
use crate::machine::{address, files, store_files};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Short, because requests and handovers at the lost address never finish.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// This process, as a service of the machine.
pub(crate) struct Follower {
    command: &'static str,
    /// Addresses that it has started with.
    addresses: Vec<IpAddr>,
    /// Path at the start: an upgrade replaces the file.
    program: PathBuf,
    needs_restart: bool,
}

impl Follower {
    /// `None` for any other process. Call it before the config file is parsed, so that no change is missed.
    pub(crate) fn of_process() -> Option<Self> {
        let args: Vec<String> =
            std::env::args_os().map(|arg| arg.to_string_lossy().into()).collect();
        let command = ["server", "node"]
            .into_iter()
            .find(|name| args.get(1).is_some_and(|arg| arg == name))?;
        let config = files::config(&format!("{command}.yaml"));
        args.iter().find(|arg| Path::new(arg.trim_start_matches("--config=")) == config)?;
        let (addresses, program) =
            (rewrite::configured(Some(command)), std::env::current_exe().ok()?);
        Some(Self { command, addresses, program, needs_restart: false })
    }

    /// Runs the service, and stops it as SIGTERM does once its address has changed.
    pub(crate) async fn supervise(
        &mut self,
        mut service: impl Future<Output = Result<()>> + Unpin,
    ) -> Result<()> {
        let mut failures = FailureLog::new("change of this machine's address");
        if self.has_moved(&mut failures) {
            return Ok(());
        }
        if let ("server", Some(&own)) = (self.command, self.addresses.first())
            && address::is_own(own)
        {
            let wanted = [own.to_string()].into();
            let added = renewal::change_names(&files::pki(), &wanted, &BTreeSet::new());
            added.unwrap_or_else(|error| failures.failed(format!("{error:#}")));
            stdx::task::spawn("member-url", Box::pin(update_member(own)));
        }
        loop {
            tokio::select! {
                result = &mut service => return result,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
            if self.has_moved(&mut failures) {
                // A service that is still starting has no handler, and would die.
                let _handler = signal(SignalKind::terminate())?;
                kill(nix::unistd::getpid(), Signal::SIGTERM)?;
                return tokio::time::timeout(STOP_TIMEOUT, service).await.unwrap_or(Ok(()));
            }
        }
    }

    /// Whether an address of this process is gone, and the config file has, or now gets, another one.
    fn has_moved(&mut self, failures: &mut FailureLog) -> bool {
        if self.addresses.iter().all(|ip| address::is_own(*ip)) {
            return false;
        }
        match follow() {
            Ok(()) => failures.succeeded(),
            Err(error) => failures.failed(format!("{error:#}")),
        }
        let now = rewrite::configured(Some(self.command));
        self.needs_restart = !now.is_empty() && now != self.addresses;
        self.needs_restart
    }

    /// Replaces this process by a new one after a change, so that no service manager is needed.
    pub(crate) fn restart_if_moved(self) -> Result<()> {
        if !self.needs_restart {
            return Ok(());
        }
        // The process has its own session already.
        let args = std::env::args_os().skip(1).filter(|arg| arg != "--detached");
        Err(Command::new(self.program).args(args).exec()).context("restarting with the new address")
    }
}

/// Replaces each configured address that is gone by the machine's address in the same subnet.
fn follow() -> Result<()> {
    let (_lock, subnets) = (rewrite::lock()?, own_subnets()?);
    // A listed address can't be bound while it is tentative.
    let is_gone =
        |ip: &IpAddr| !address::is_own(*ip) && subnets.iter().all(|own| own.addr() != *ip);
    for old in rewrite::configured(None).into_iter().filter(is_gone) {
        let source = address::source_address(Some(old));
        // The master has not moved: it advertises the address of a load balancer, or one behind NAT.
        if source.is_some() && source == peer_address() {
            continue;
        }
        let is_beside =
            |new: &IpAddr| subnets.iter().any(|own| own.addr() == *new && own.contains(&old));
        let new = source.filter(is_beside).with_context(|| {
            format!("{old} is gone; if this machine has moved to another network, run: trireme set-address")
        })?;
        rewrite::replace(old, new)?;
        tracing::warn!(%old, %new, "address of this machine changed, restarting its services");
    }
    Ok(())
}

/// Address of this master's member in the config file.
fn peer_address() -> Option<IpAddr> {
    let flags = files::read_flags("server").ok()?;
    let peer_url = url::Url::parse(store_files::peer_url(&flags).ok()?).ok()?;
    peer_url.host_str()?.trim_matches(['[', ']']).parse().ok()
}

/// Addresses of all interfaces, with their prefix lengths.
fn own_subnets() -> Result<Vec<IpNet>> {
    let ip = |address: SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|address| IpAddr::from(address.ip()));
        v4.or(address.as_sockaddr_in6().map(|address| address.ip().into()))
    };
    let all = nix::ifaddrs::getifaddrs().context("listing the interfaces")?;
    Ok(all
        .filter_map(|one| IpNet::with_netmask(ip(one.address?)?, ip(one.netmask?)?).ok())
        .collect())
}

/// Tells the store the peer URL of the config file, after a change.
async fn update_member(own: IpAddr) {
    let mut failures = FailureLog::new("update of this member's peer URL");
    while rewrite::marker().exists() {
        tokio::time::sleep(POLL_INTERVAL).await;
        match try_update_member(own).await {
            Ok(()) => {
                let _ = std::fs::remove_file(rewrite::marker());
                return tracing::info!(address = %own, "peer URL of this member updated");
            }
            Err(error) => failures.failed(format!("{error:#}")),
        }
    }
}

async fn try_update_member(own: IpAddr) -> Result<()> {
    let (flags, pki) = (files::read_flags("server")?, files::pki().join("etcd"));
    let peer_url = store_files::peer_url(&flags)?;
    let mut local = StoreMembers::connect(&pki, &[url(own, CLIENT_PORT)]).await?;
    let (id, members) = local.own_view().await?;
    // The leader can't reach this member, so the others are asked first.
    for member in members {
        if member.id != id
            && let Ok(mut other) = StoreMembers::connect(&pki, &member.client_urls).await
            && other.update(id, peer_url).await.is_ok()
        {
            return Ok(());
        }
    }
    local.update(id, peer_url).await.context("no master with a quorum is reachable")
}
