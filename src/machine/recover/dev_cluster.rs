//! `trireme recover --data-dir`: recovery of a dev cluster.
//!
//! The disks of all its masters are at hand, and `trireme dev` starts only with all of them. So every master gets the
//! recovered store, and none has to rejoin.

use anyhow::{Context, Result, ensure};
use backup::Opened;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use store::recovery::{self, Replacement};
use store::snapshot::{self, Restore};

use super::survey;
use crate::backup::source::{loss_since, note_gaps};
use crate::dev::control_socket::{self, Action, Request};
use crate::dev::layout::{Dir, Host};
use crate::dev::{self, processes};
use crate::machine::{ports::url, retry::STEP_TIMEOUT, setup::client_of, store_files};
use crate::terminal::{self, Steps};

/// Revisions to skip at least, in case the clock is behind the snapshot's.
const MIN_SKIPPED_REVISIONS: i64 = 1_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

struct Masters {
    dir: Dir,
    hosts: Vec<Host>,
}

/// Recovers from a backup, or from the newest store of any master. `trireme dev` may be running or not.
pub(super) async fn recover(path: &Path, backup: Option<Opened>, is_confirmed: bool) -> Result<()> {
    let (dir, cluster) = dev::open(path)?;
    let masters = Masters { dir, hosts: cluster.masters().cloned().collect() };
    let lock = dev::lock(&masters.dir);
    let is_running = lock.is_err();
    let mut loss = "writes that are in no readable store will be lost".to_owned();
    if let Some(Opened { manifest, .. }) = &backup {
        let own = backup::files::cluster_of(&masters.dir.file("pki"));
        ensure!(
            manifest.cluster == own,
            "the backup is of another cluster than {}",
            path.display()
        );
        note_gaps(manifest);
        loss = loss_since(manifest);
    }
    let mut steps = Steps::start();
    if is_running {
        masters.ensure_recoverable().await?;
    }
    if is_confirmed {
        terminal::note(format!("  ! {loss}"));
    } else {
        terminal::confirm(&loss)?;
        steps = Steps::start();
    }
    let begin = |host: &Host| {
        Replacement::begin(&masters.dir.host(&host.name).join("data")).context(host.name.clone())
    };
    let replacements = masters.hosts.iter().map(begin).collect::<Result<Vec<_>>>()?;
    if is_running {
        masters.kill().await?;
        steps.done("masters stopped");
    }
    let snapshot = match &backup {
        Some(backup) => backup.snapshot(),
        None => masters.salvage_newest(&replacements, &mut steps).await?,
    };
    masters.replace_stores(replacements, &snapshot).await?;
    steps.done("previous stores in master-*/data/replaced-*");
    if is_running {
        masters.start().await?;
        steps.done("API ready on each master");
    }
    let next = if is_running { "" } else { "; start the cluster with `trireme dev`" };
    terminal::line(format!("recovered in {}{next}", terminal::short(steps.elapsed())));
    Ok(())
}

impl Masters {
    async fn ensure_recoverable(&self) -> Result<()> {
        let pki = self.dir.file("pki/etcd");
        let asked = self.hosts.iter().map(|host| survey::ask(&pki, host.client_url()));
        let states = futures::future::join_all(asked).await;
        ensure!(
            states.iter().flatten().all(|state| !state.has_quorum),
            "the cluster has a quorum and needs no recovery. To go back to a backup, first stop `trireme dev`"
        );
        for Host { name, .. } in &self.hosts {
            // Only a start of `trireme dev` writes them again.
            ensure!(
                ["server.yaml", "pki"].iter().all(|file| self.dir.host(name).join(file).exists()),
                "{name} has lost its settings or keys: stop `trireme dev`, and run this again"
            );
        }
        Ok(())
    }

    async fn send(&self, action: Action, host: &str) -> Result<()> {
        control_socket::send(&self.dir, &Request { action, host: host.to_owned() }).await.map(drop)
    }

    /// Kills the masters that run, and reconnects those that are cut off.
    async fn kill(&self) -> Result<()> {
        let mut processes = processes::read(&self.dir)?;
        processes.retain(|process| self.hosts.iter().any(|host| host.name == process.name));
        for process in processes.iter().filter(|process| process.pid.is_some()) {
            self.send(Action::Kill, &process.name).await?;
        }
        for process in processes.iter().filter(|process| process.cut) {
            self.send(Action::Heal, &process.name).await?;
        }
        Ok(())
    }

    /// Returns a snapshot of the store with the highest revision.
    async fn salvage_newest(
        &self,
        replacements: &[Replacement],
        steps: &mut Steps,
    ) -> Result<PathBuf> {
        let mut found = Vec::new();
        for (Host { name, .. }, replacement) in self.hosts.iter().zip(replacements) {
            match recovery::salvage(replacement).await {
                Ok(salvaged) => {
                    steps
                        .done(format!("store of {name} read up to revision {}", salvaged.revision));
                    found.push(salvaged);
                }
                Err(error) => terminal::note(format!(
                    "  ! the store of {name} is unusable: {}",
                    stdx::chain(&error)
                )),
            }
        }
        let newest = found.into_iter().max_by_key(|salvaged| salvaged.revision);
        Ok(newest
            .context("no master has a usable store: use --from BACKUP; see: trireme backup list")?
            .snapshot)
    }

    /// Builds all members of a new cluster, and only then puts them in place.
    async fn replace_stores(&self, replacements: Vec<Replacement>, file: &Path) -> Result<()> {
        let member = |host: &Host| (host.name.clone(), vec![url(host.ip, host.peer_port)]);
        // Revisions continue at the time in microseconds: see `store::recovery`.
        let now = jiff::Timestamp::now().as_microsecond();
        let bump = (now - snapshot::contents(file)?.revision).max(MIN_SKIPPED_REVISIONS);
        for ((name, peer_urls), replacement) in self.hosts.iter().map(member).zip(&replacements) {
            let restore = Restore {
                file: file.to_owned(),
                data_dir: replacement.new_dir(),
                name,
                peer_urls,
                initial: self.hosts.iter().map(member).collect(),
                token: format!("recovered-{now}"),
                skip_hash_check: false,
                bump_revision: bump.unsigned_abs(),
                mark_compacted: true,
            };
            snapshot::restore(restore).await?;
        }
        for replacement in replacements {
            let aside = store_files::unused_name(replacement.data_dir())?;
            replacement.commit(&aside).context("replacing the store")?;
        }
        Ok(())
    }

    async fn start(&self) -> Result<()> {
        for host in &self.hosts {
            self.send(Action::Start, &host.name).await?;
        }
        for host in &self.hosts {
            let client = client_of(&self.dir.file("kubeconfig"), &host.url())?;
            let deadline = Instant::now() + STEP_TIMEOUT;
            while client.text("/readyz").await.is_err() {
                let is_alive = processes::read(&self.dir)?
                    .iter()
                    .any(|one| one.name == host.name && one.pid.is_some());
                ensure!(
                    is_alive && Instant::now() < deadline,
                    "the store is recovered, but {} doesn't work (log: {})",
                    host.name,
                    self.dir.log(&host.name).display()
                );
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}
