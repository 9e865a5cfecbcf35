//! A backup that the user names: a file, an encrypted file, or an object in S3.

use anyhow::{Context, Result};
use backup::{Backup, Opened, s3::Bucket};
use std::path::{Path, PathBuf};

use super::places::{Places, S3_CONFIG};
use crate::machine::files;

#[derive(Debug, clap::Args)]
pub(crate) struct S3Flags {
    /// File with the bucket, its credentials and the encryption key [default: /etc/trireme/backup-s3.yaml].
    #[arg(long, value_name = "FILE")]
    pub(super) s3_config: Option<PathBuf>,
}

impl S3Flags {
    pub(super) fn bucket(&self, dev: Option<&Path>) -> Result<Bucket> {
        let default = dev
            .map_or_else(|| files::config(S3_CONFIG), |dir| dir.join("master-1").join(S3_CONFIG));
        Bucket::open(self.s3_config.as_ref().unwrap_or(&default))
            .context("settings of S3 (--s3-config)")
    }

    /// Unpacks and verifies a backup. A relative path is also looked for in the directories of backups.
    pub(crate) async fn open(&self, name: &Path, dev: Option<&Path>) -> Result<Opened> {
        let dirs = Places::of(dev).map(|places| places.backup_dirs()).unwrap_or_default();
        let listed =
            dirs.iter().map(|dir| dir.join(name)).find(|path| !name.exists() && path.exists());
        let path = listed.as_deref().unwrap_or(name);
        let decrypted = match name.to_str().filter(|name| name.starts_with("s3://")) {
            Some(url) => Some(self.bucket(dev)?.download(url).await?),
            None if backup::s3::is_encrypted(path) => Some(self.bucket(dev)?.decrypt(path)?),
            None => None,
        };
        let opened = Backup::read(decrypted.as_ref().map_or(path, |file| file.path()))?.open()?;
        opened.verify().with_context(|| format!("{} is damaged", name.display()))?;
        Ok(opened)
    }
}

/// The consequences of going back to a backup.
pub(crate) fn loss_since(manifest: &backup::Manifest) -> String {
    format!(
        "all changes since {:.0} ({} ago) will be lost, and Pods created since then will be stopped; \
         the contents of volumes are not in a backup",
        manifest.time,
        crate::terminal::age(manifest.time)
    )
}

/// Warns of everything that a backup lacks.
pub(crate) fn note_gaps(manifest: &backup::Manifest) {
    if !manifest.had_quorum {
        crate::terminal::note(format!(
            "  ! {} had no quorum: the backup may lack earlier writes",
            manifest.master
        ));
    }
    for file in &manifest.omitted {
        crate::terminal::note(format!("  ! not in the backup: {file}"));
    }
}
