//! `trireme uninstall`: removes this machine from its cluster and deletes all files of the cluster.

use anyhow::{Result, bail};
use std::time::Duration;

use super::removal::{self, Keep};
use super::{files, forget, installation};
use crate::backup::places;
use crate::terminal::{self, Steps};
use crate::{status, target_cluster};

/// Timeout for leaving the cluster, which may be unreachable.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Remove this machine from its cluster and delete everything except the program and the backups.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Data to keep: volumes (PersistentVolumes on this machine), images, store, logs.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    keep: Vec<Keep>,
    /// Delete the backups on this machine too.
    #[arg(long)]
    delete_backups: bool,
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

/// Leaves the cluster and deletes all files.
pub(crate) async fn run(args: Args) -> Result<()> {
    if !nix::unistd::geteuid().is_root() {
        bail!("`trireme uninstall` must run as root");
    }
    if !args.yes {
        let except = if args.keep.is_empty() { "" } else { " except what --keep names" };
        let backups = if args.delete_backups { ", backups" } else { "" };
        terminal::confirm(&format!(
            "this deletes all containers, volumes{backups} and data of this machine{except}"
        ))?;
    }
    // Without a cluster that responds there is no quorum to lose.
    if let Ok(target) = target_cluster::open(None).await {
        status::report(&target).await?.ensure_dispensable(&files::own_name()?)?;
    }
    let mut kept = installation::earlier_paths()?;
    if !kept.is_empty() {
        terminal::note(
            "  ! files from before the interrupted `init` or `join` stay; a second run deletes them",
        );
    }
    // After an interrupted recovery, the store may be in pieces.
    if args.keep.contains(&Keep::Store) {
        store::recovery::undo_interrupted(&files::state())?;
    }
    let backups = places::own_dir();
    // It may be a link.
    let real_backups = backups.canonicalize().unwrap_or_else(|_| backups.clone());
    if !args.delete_backups {
        kept.extend([places::backups_in(&files::state()), backups, real_backups.clone()]);
    }
    kept.extend(args.keep.into_iter().flat_map(Keep::paths));
    let mut steps = Steps::start();
    // First: a running agent would register its deleted Node again, and Pods would be replaced while they run.
    removal::stop_node().await?;
    steps.done("containers stopped");
    match tokio::time::timeout(TIMEOUT, leave()).await {
        Ok(Ok(())) => steps.done("left the cluster"),
        Ok(Err(error)) => terminal::note(format!(
            "  ! this machine is still registered in the cluster: {error:#}"
        )),
        Err(_) => {
            terminal::note("  ! the cluster is unreachable; this machine is still registered there")
        }
    }
    removal::clear(kept).await?;
    steps.done("containers, network and files removed");
    if real_backups.exists() {
        let advice = if args.delete_backups {
            "delete its files yourself"
        } else {
            "--delete-backups deletes it"
        };
        terminal::note(format!(
            "  ! {} stays, with the cluster's keys and Secrets; {advice}",
            real_backups.display()
        ));
    }
    Ok(())
}

/// Leaves the cluster. Only masters are authorised to: the Node object of another machine has to be deleted on a
/// master.
async fn leave() -> Result<()> {
    if files::kubeconfig("admin").exists() {
        return forget::remove(&target_cluster::open(None).await?, &files::own_name()?)
            .await
            .map(drop);
    }
    if files::kubeconfig("kubelet").exists() {
        bail!("run on a master: trireme forget {}", files::own_name()?);
    }
    Ok(())
}
