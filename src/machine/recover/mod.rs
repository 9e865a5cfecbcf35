//! `trireme recover`: makes this machine the only master of a cluster that has lost its quorum.
//!
//! The node's service is never stopped. Until the new store is complete, the old one is unchanged; see
//! [`store::recovery`].

mod dev_cluster;
mod saved_files;
mod survey;

use anyhow::{Context, Result, ensure};
use backup::Member;
use serde_json::Value;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use stdx::{HasFamily, PerFamily};
use store::recovery::{self, Replacement, Successor};

use self::survey::Master;
use super::address_change::rewrite;
use super::ports::{CLIENT_PORT, url};
use super::service::{self, Service};
use super::store_members::StoreMembers;
use super::{address, files, health, rejoin, store_files};
use crate::backup::source::{S3Flags, loss_since, note_gaps};
use crate::terminal::{self, Steps};

const USE_BACKUP: &str =
    "recover on another master, or with --from BACKUP; see: trireme backup list";

/// Bring back a cluster that has lost most or all of its masters.
///
/// This machine becomes the only master; the others return with `trireme rejoin`. Refuses while a quorum is possible.
/// Pods keep running, and the previous store is kept in the data directory. If interrupted, it can be repeated.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    trireme recover                  on a surviving master, from its own data\n  \
    trireme recover --from BACKUP    on a master, or on a new machine with a lost master's address")]
pub(crate) struct Args {
    /// Backup to start from: a file, or a URL s3://BUCKET/KEY [default: this master's store].
    #[arg(long, value_name = "BACKUP")]
    from: Option<PathBuf>,
    /// IP address of this machine, if it lacks that of the backup's master; for dual stack, two with a comma.
    #[arg(long, value_name = "IP", requires = "from")]
    advertise_address: Option<PerFamily<IpAddr>>,
    /// Data directory of a dev cluster, all of whose masters get the recovered store [default: this machine].
    #[arg(
        long,
        env = "TRIREME_DATA_DIR",
        value_name = "DIR",
        conflicts_with = "advertise_address"
    )]
    data_dir: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Flags,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// A recovery in progress.
struct Recovery {
    args: Args,
    steps: Steps,
    masters: Vec<Master>,
    /// Whether this command has stopped a running server.
    has_stopped: bool,
}

/// Recovers the cluster and waits until this master is ready.
pub(crate) async fn run(args: Args) -> Result<()> {
    if let Some(dir) = &args.data_dir {
        let backup = match &args.from {
            Some(name) => Some(args.s3.open(name, Some(dir)).await?),
            None => None,
        };
        return Box::pin(dev_cluster::recover(dir, backup, args.yes)).await;
    }
    ensure!(nix::unistd::geteuid().is_root(), "`trireme recover` must run as root");
    ensure!(
        !files::config(files::MARKER).exists(),
        "an `init` or `join` is unfinished here: run `trireme uninstall` first"
    );
    let mut recovery =
        Recovery { args, steps: Steps::start(), masters: Vec::new(), has_stopped: false };
    let replacing = async {
        match recovery.args.from.clone() {
            Some(backup) => Box::pin(recovery.use_backup(&backup)).await,
            None => Box::pin(recovery.use_own_store()).await,
        }
    };
    if let Err(error) = replacing.await {
        if recovery.has_stopped
            && let Err(error) = Service::Server.start()
        {
            terminal::note(format!("  ! the server stays stopped: {error:#}"));
        }
        return Err(error);
    }
    service::set_up().into_iter().filter(|one| !one.is_running()).try_for_each(Service::start)?;
    let machine = rejoin::this_master()?;
    machine
        .until_api_ready()
        .await
        .context("the store is recovered, but the master doesn't work")?;
    recovery.steps.done(format!("master {} at {}", machine.name, machine.address));
    terminal::line(format!("recovered in {}", terminal::short(recovery.steps.elapsed())));
    terminal::line(format!(
        "\nOn each other master that is left:   trireme rejoin {}\n\
         For each machine that is lost:       trireme forget NAME\n\
         For new masters:                     trireme token create --print-master-join-command",
        machine.address
    ));
    Ok(())
}

/// Fails if other masters have a quorum: a store that is restored here would stop them.
pub(super) async fn ensure_no_quorum_elsewhere() -> Result<()> {
    let own = health::endpoint(Service::Server)?.ip();
    let masters = survey::masters(&files::pki().join("etcd"), &[], own).await;
    survey::ensure_no_quorum(&masters, survey::STOP_ALL)
}

impl Recovery {
    async fn use_own_store(&mut self) -> Result<()> {
        ensure!(
            !saved_files::is_needed(),
            "this machine has no configuration or certificates of a master: {USE_BACKUP}"
        );
        let (flags, pki) = (files::read_flags("server")?, files::pki().join("etcd"));
        let (own, dir) = (self.address(&flags)?, store_files::data_dir(&flags));
        let loss = |revision| {
            format!(
                "writes after revision {revision} that only the other masters have will be lost"
            )
        };
        // A running server is asked first, so that a refusal doesn't disturb it.
        let running = running_members(&pki, own).await;
        if let Some(members) = &running {
            self.survey(&pki, members, own).await;
            let state =
                self.masters.iter().find(|one| one.is_own).and_then(|one| one.state.as_ref());
            let revision = state.context("this master is no member that responds: run `trireme service stop`, and try again")?.revision;
            self.approve(&pki, members, own, Some(revision), &loss(revision)).await?;
        } else if Service::Server.is_running() {
            survey::ensure_no_quorum(&survey::masters(&pki, &[], own).await, "")?;
        }
        let replacement = self.stop_server(&dir).await?;
        ensure!(store_files::existing(&dir).is_some(), "this master has no store: {USE_BACKUP}");
        let salvaged = recovery::salvage(&replacement)
            .await
            .with_context(|| format!("this master's store is unusable ({USE_BACKUP})"))?;
        self.steps.done(format!("store read up to revision {}", salvaged.revision));
        if running.is_none() {
            let members: Vec<Member> = salvaged.members.into_iter().map(Into::into).collect();
            self.survey(&pki, &members, own).await;
            self.approve(&pki, &members, own, Some(salvaged.revision), &loss(salvaged.revision))
                .await?;
        }
        self.replace(replacement, salvaged.snapshot, Vec::new()).await
    }

    async fn use_backup(&mut self, name: &Path) -> Result<()> {
        let opened = self.args.s3.open(name, None).await?;
        let (manifest, flags) = (&opened.manifest, saved_files::server_flags(&opened)?);
        self.steps.done(format!("backup of {} verified", manifest.master));
        note_gaps(manifest);
        let (own, dir, pki) =
            (self.address(&flags)?, store_files::data_dir(&flags), files::pki().join("etcd"));
        let pki = if saved_files::is_needed() { opened.file(&pki) } else { pki };
        let members = running_members(&pki, own).await.unwrap_or_else(|| manifest.members.clone());
        self.survey(&pki, &members, own).await;
        self.approve(&pki, &members, own, None, &loss_since(manifest)).await?;
        let replacement = self.stop_server(&dir).await?;
        if saved_files::is_needed() {
            let aside = dir.join(store_files::unused_name(&dir)?);
            saved_files::install(&opened, &flags, &aside)?;
            self.steps.done(format!("keys and settings of {}", manifest.master));
            if aside.exists() {
                self.steps.done(format!("previous files in {}", aside.display()));
            }
        }
        self.move_addresses()?;
        self.replace(replacement, opened.snapshot(), manifest.store_ids.clone()).await
    }

    /// Address of the recovered master.
    fn address(&self, flags: &Value) -> Result<IpAddr> {
        let configured = flags["advertise-address"]
            .as_str()
            .and_then(|text| text.parse::<PerFamily<IpAddr>>().ok());
        let configured = configured.context("server.yaml has no advertise-address")?.primary();
        let given: Vec<IpAddr> =
            self.args.advertise_address.iter().flat_map(|all| all.iter()).collect();
        for ip in &given {
            ensure!(
                address::is_own(*ip) && !ip.is_loopback() && !ip.is_unspecified(),
                "{ip} is not an address of this machine on a network; see: ip address"
            );
        }
        let own =
            given.into_iter().find(|ip| ip.family() == configured.family()).unwrap_or(configured);
        ensure!(
            address::is_own(own),
            "this machine lacks the address {own}, at which nodes look for the master: add it, or name another with {}",
            if self.args.from.is_some() { "--advertise-address" } else { "`trireme set-address`" }
        );
        Ok(own)
    }

    fn move_addresses(&self) -> Result<()> {
        for new in self.args.advertise_address.iter().flat_map(|all| all.iter()) {
            if let Some(old) = rewrite::configured(None)
                .into_iter()
                .find(|old| old.family() == new.family())
                .filter(|old| *old != new)
            {
                rewrite::lock().and_then(|_lock| rewrite::replace(old, new))?;
                terminal::note(format!(
                    "  ! nodes and old masters know this master as {old}: see \"Another address\" in docs/guides/backup-and-restore.md"
                ));
            }
        }
        Ok(())
    }

    async fn survey(&mut self, pki: &Path, members: &[Member], own: IpAddr) {
        self.masters = survey::masters(pki, members, own).await;
    }

    /// Checks the survey, and has the user confirm the loss.
    async fn approve(
        &mut self,
        pki: &Path,
        members: &[Member],
        own: IpAddr,
        revision: Option<i64>,
        loss: &str,
    ) -> Result<()> {
        survey::ensure_needed(&self.masters, revision)?;
        self.steps.done("the cluster has no quorum");
        for Master { name, host, state, .. } in
            self.masters.iter().filter(|one| one.is_voter && !one.is_own)
        {
            terminal::note(match state {
                Some(state) => format!(
                    "  ! {name} survives with revision {}, and will stop until it rejoins",
                    state.revision
                ),
                None => format!(
                    "  ! {name} at {host} doesn't respond: make sure that it is off, and not merely cut off"
                ),
            });
        }
        let newer = crate::backup::list(None)
            .unwrap_or_default()
            .into_iter()
            .find(|one| revision.is_some_and(|own| one.manifest.revision > own));
        if let Some(newer) = newer {
            terminal::note(format!("  ! a backup has newer data: --from {}", newer.path.display()));
        }
        if self.args.yes {
            terminal::note(format!("  ! {loss}"));
            return Ok(());
        }
        terminal::confirm(loss)?;
        // The answer may have taken hours.
        self.steps = Steps::start();
        self.survey(pki, members, own).await;
        survey::ensure_needed(&self.masters, revision)
    }

    async fn stop_server(&mut self, dir: &Path) -> Result<Replacement> {
        let replacement = Replacement::begin(dir).with_context(|| dir.display().to_string())?;
        if Service::Server.is_set_up() {
            self.has_stopped = Service::Server.is_running();
            Service::Server.kill().await?;
            self.steps.done("server stopped");
        }
        Ok(replacement)
    }

    async fn replace(
        &mut self,
        replacement: Replacement,
        snapshot: PathBuf,
        mut predecessors: Vec<u64>,
    ) -> Result<()> {
        let states = || self.masters.iter().filter_map(|one| one.state.as_ref());
        predecessors.extend(states().map(|state| state.cluster));
        let known_revision = states().map(|state| state.revision).max().unwrap_or(0);
        let successor =
            Successor { predecessors, known_revision, ..store_files::successor(snapshot)? };
        match store_files::replace(replacement, successor).await? {
            Some(aside) => self.steps.done(format!("previous store in {}", aside.display())),
            None => self.steps.done("store restored"),
        }
        Ok(())
    }
}

/// Members as this machine's member knows them, if it runs.
async fn running_members(pki: &Path, own: IpAddr) -> Option<Vec<Member>> {
    let members =
        StoreMembers::connect(pki, &[url(own, CLIENT_PORT)]).await.ok()?.known().await.ok()?;
    Some(members.into_iter().map(Into::into).collect())
}
