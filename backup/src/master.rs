//! One backup of a master: written, read back, and only then given its name.

use jiff::Timestamp;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::Shutdown;

use crate::archive::{self, Backup, FORMAT, Manifest};
use crate::catalog::{Retention, Series};
use crate::error::{Error, Result, at};
use crate::files::{self, Collected};
use crate::space::{self, Guard, Guarded};

/// Settings that may change while a master runs.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Time between two backups; zero turns the schedule off.
    pub interval: Duration,
    pub retention: Retention,
}

/// Sources and destinations of a master's backups.
pub struct Master {
    pub name: String,
    pub store: store::Handle,
    /// Data directory of the store.
    pub data_dir: PathBuf,
    /// Directory of the backups.
    pub dir: PathBuf,
    /// Directory of certificates and keys.
    pub pki: PathBuf,
    pub encryption_config: Option<PathBuf>,
    /// File with the settings of S3; nothing is uploaded while it is missing.
    pub s3_config: PathBuf,
    /// Lists the further files and directories to save.
    pub files: Box<dyn Fn() -> Vec<PathBuf> + Send + Sync>,
    pub policy: Box<dyn Fn() -> Policy + Send + Sync>,
}

impl Master {
    fn series(&self) -> Series {
        Series::new(&self.name, &files::cluster_of(&self.pki))
    }

    /// The newest readable backup that is not from the future; blocks.
    pub(crate) fn latest(&self) -> Option<Backup> {
        let (series, now) = (self.series(), Timestamp::now());
        let mut past = series.list(&self.dir).ok()?.into_iter().filter(|(time, _)| *time <= now);
        past.find_map(|(time, _)| Backup::read(&self.dir.join(series.name(time))).ok())
    }

    /// Takes a backup; blocks. Only one call may run at a time.
    pub(crate) fn take(
        &self,
        members: Vec<archive::Member>,
        had_quorum: bool,
        stop: &Shutdown,
    ) -> Result<Backup> {
        let consensus = self.store.consensus();
        let manifest = Manifest {
            format: FORMAT,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            // The precision of its name.
            time: Timestamp::from_millisecond(Timestamp::now().as_millisecond())
                .unwrap_or_default(),
            revision: self.store.revision(),
            had_quorum,
            master: self.name.clone(),
            cluster: files::cluster_of(&self.pki),
            store_ids: [&[consensus.cluster_id()], consensus.predecessors()].concat(),
            members,
            ..Manifest::default()
        };
        let series = Series::new(&manifest.master, &manifest.cluster);
        let (path, work) = (
            self.dir.join(series.name(manifest.time)),
            self.dir.join(format!(".{}unfinished", series.0)),
        );
        // A killed process leaves it behind.
        let _ = fs::remove_dir_all(&work);
        stdx::file::create_private_dir(&self.dir)
            .and_then(|()| fs::create_dir(&work))
            .map_err(at("writing to", &self.dir))?;
        let taken = self.write(manifest, &work, stop).and_then(|backup| {
            backup.open_in(&work)?.verify()?;
            fs::rename(&backup.path, &path)
                .and_then(|()| File::open(&self.dir)?.sync_all())
                .map_err(at("writing", &path))?;
            Ok(Backup { path, ..backup })
        });
        let _ = fs::remove_dir_all(&work);
        taken
    }

    fn write(&self, mut manifest: Manifest, work: &Path, stop: &Shutdown) -> Result<Backup> {
        let (snapshot, path, mut guard) =
            (work.join("snapshot"), work.join("archive"), Guard::new(work));
        let mut progress = |bytes| match stop.is_triggered() {
            true => Err(io::Error::other("the master is stopping")),
            false => guard.admit(bytes),
        };
        store::export(&self.store, &snapshot, &mut progress)
            .map_err(at("writing a snapshot to", &self.dir))?;
        let contents = store::snapshot::contents(&snapshot)?;
        (manifest.revision, manifest.keys) =
            (manifest.revision.max(contents.revision), contents.total_key);

        let Collected { files, omitted, .. } = Collected::read(
            self.encryption_config.iter().chain([&self.pki]).chain(&(self.files)()),
        );
        (manifest.files, manifest.omitted) =
            (files.iter().map(|(file, _)| file.clone()).collect(), omitted);
        if let Some(config) = &self.encryption_config {
            let config = files::normal(config).map_err(at("reading", config))?;
            if manifest.files.iter().all(|file| file.path != config) {
                return Err(Error::Invalid(format!(
                    "{} is unreadable, and a backup needs its keys",
                    config.display()
                )));
            }
            manifest.encryption_config = Some(config);
        }
        let pack = || {
            let file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
            archive::write(Guarded(&file, guard), &manifest, files, &snapshot)?;
            fs::remove_file(&snapshot)?;
            file.sync_all()
        };
        pack().map_err(at("writing a backup to", &self.dir))?;
        Backup::read(&path)
    }

    /// Deletes the backups that a new one has made dispensable; blocks.
    pub(crate) fn prune(&self, latest: &Manifest) -> Result<()> {
        let series = Series::new(&latest.master, &latest.cluster);
        let (all, retention) = (series.list(&self.dir)?, (self.policy)().retention);
        let used = all.iter().map(|(_, bytes)| bytes).sum();
        let max_bytes =
            space::budget(&self.dir, &self.data_dir, used).map_err(at("measuring", &self.dir))?;
        let expired = retention.expired(all.clone(), latest.time, max_bytes);
        if expired != retention.expired(all, latest.time, u64::MAX) {
            tracing::warn!(
                max_bytes,
                "backups exceed their share of the disk; deleting the oldest early"
            );
        }
        let mut paths = expired.into_iter().map(|time| self.dir.join(series.name(time)));
        paths.try_for_each(|path| fs::remove_file(&path).map_err(at("deleting", &path)))
    }
}
