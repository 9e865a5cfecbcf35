//! Directories of backups, as commands find them without a running master.

use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};

use crate::dev::layout::Dir;
use crate::machine::files;

/// Name of the file with the settings of S3, beside `server.yaml`.
pub(crate) const S3_CONFIG: &str = "backup-s3.yaml";

/// Directory of the backups of a master with this data directory. It may be a link or a mount point.
pub(crate) fn backups_in(data_dir: &Path) -> PathBuf {
    data_dir.join("backups")
}

/// The masters on this machine.
pub(super) struct Places {
    pub data_dirs: Vec<PathBuf>,
    pki: PathBuf,
}

impl Places {
    pub(super) fn of(dev: Option<&Path>) -> Result<Self> {
        if let Some(path) = dev {
            let dir = Dir::new(path)?;
            let homes: Vec<_> = dir.cluster()?.masters().map(|host| dir.host(&host.name)).collect();
            let pki = homes.first().context("the cluster has no master")?.join("pki");
            return Ok(Self {
                data_dirs: homes.iter().map(|home| home.join("data")).collect(),
                pki,
            });
        }
        ensure!(
            nix::unistd::geteuid().is_root(),
            "only root can use backups; select a dev cluster with --data-dir"
        );
        let is_master = files::config("server.yaml").exists();
        ensure!(
            is_master || backups_in(&files::state()).exists(),
            "this machine is not a master: run this on a master, or select a dev cluster with --data-dir"
        );
        let flags = if is_master { files::read_flags("server")? } else { Default::default() };
        let path = |flag: &str, default| flags[flag].as_str().map_or(default, PathBuf::from);
        Ok(Self {
            data_dirs: vec![path("data-dir", files::state())],
            pki: path("cert-dir", files::pki()),
        })
    }

    pub(super) fn backup_dirs(&self) -> Vec<PathBuf> {
        self.data_dirs.iter().map(|dir| backups_in(dir)).collect()
    }
}

/// Directory of this machine's backups.
pub(crate) fn own_dir() -> PathBuf {
    let configured = Places::of(None).ok().and_then(|places| places.backup_dirs().pop());
    configured.unwrap_or_else(|| backups_in(&files::state()))
}

/// Backups of a dev cluster or of this master, newest first. Those of earlier clusters on this machine are left out.
pub(crate) fn list(dev: Option<&Path>) -> Result<Vec<backup::Backup>> {
    let places = Places::of(dev)?;
    let (mut all, cluster) =
        (backup::list(&places.backup_dirs())?, backup::files::cluster_of(&places.pki));
    all.retain(|one| one.manifest.cluster == cluster);
    Ok(all)
}
