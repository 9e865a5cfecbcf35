//! `trireme backup`: takes, lists and verifies backups.

use anyhow::{Context, Result, bail, ensure};
use backup::{Backup, Taken};
use serde_json::json;
use std::path::{Path, PathBuf};

use super::{places::Places, source::S3Flags};
use crate::terminal::{self, Output, age};

/// Take, list and verify backups of the store, the keys and the settings.
///
/// Each master also takes them by itself: see `trireme settings`. The contents of volumes are not in a backup.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
    /// Data directory of a dev cluster [default: this master].
    #[arg(long, global = true, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Output format.
    #[arg(long, short, global = true, default_value = "text")]
    output: Output,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Take a backup now, and upload it if S3 is set up. Needs no quorum.
    #[command(alias = "save")]
    Create,
    /// List backups, newest first.
    #[command(alias = "ls")]
    List {
        /// List the bucket instead of this machine. --s3-config implies it.
        #[arg(long)]
        s3: bool,
        #[command(flatten)]
        flags: S3Flags,
    },
    /// Check that backups are complete and undamaged.
    Verify {
        /// Files, or URLs s3://BUCKET/KEY [default: all on this machine].
        #[arg(value_name = "BACKUP")]
        backups: Vec<PathBuf>,
        #[command(flatten)]
        flags: S3Flags,
    },
}

/// Runs the subcommand.
pub(crate) async fn run(Args { command, data_dir, output }: Args) -> Result<()> {
    let dev = data_dir.as_deref();
    match command {
        Command::Create => report(&create(&Places::of(dev)?).await?, output),
        Command::List { s3, flags } if s3 || flags.s3_config.is_some() => {
            let objects = flags.bucket(dev)?.list("").await?;
            table(output, &objects, |one| (one.time, "-".to_owned(), one.bytes, one.url.clone()))
        }
        Command::List { .. } => table(
            output,
            &backup::list(&Places::of(dev)?.backup_dirs())?,
            |Backup { path, bytes, manifest }| {
                (manifest.time, manifest.revision.to_string(), *bytes, path.display().to_string())
            },
        ),
        Command::Verify { backups, flags } => verify(backups, &flags, dev, output).await,
    }
}

/// Asks one master after the other, up to the first with a quorum.
async fn create(places: &Places) -> Result<Taken> {
    let mut best = Err(anyhow::anyhow!("no master"));
    for dir in &places.data_dirs {
        best = match backup::request(dir).await {
            Ok(taken) if taken.backup.manifest.had_quorum => return Ok(taken),
            Err(error @ backup::Error::Io { .. }) => best.or(Err(error)
                .context("the master is not running, or was not restarted since its upgrade")),
            taken => Ok(taken?),
        };
    }
    best
}

fn report(taken: &Taken, output: Output) -> Result<()> {
    let Backup { path, manifest, .. } = &taken.backup;
    if output == Output::Json {
        terminal::line(serde_json::to_string_pretty(taken)?);
    } else {
        terminal::line(path.display());
        terminal::note(format!(
            "verified: revision {}, {} keys, {} files",
            manifest.revision,
            manifest.keys,
            manifest.files.len()
        ));
        taken.uploaded.iter().for_each(|url| terminal::note(format!("uploaded: {url}")));
    }
    super::source::note_gaps(manifest);
    if let Some(error) = &taken.upload_error {
        bail!("the backup was taken, but not uploaded: {error}");
    }
    Ok(())
}

fn table<T: serde::Serialize>(
    output: Output,
    all: &[T],
    row: impl Fn(&T) -> (jiff::Timestamp, String, u64, String),
) -> Result<()> {
    if output == Output::Json {
        terminal::line(serde_json::to_string_pretty(all)?);
    } else if all.is_empty() {
        terminal::note("no backups; take one with: trireme backup create");
    } else {
        terminal::line(format!(
            "{:<24} {:>7} {:>16} {:>11}  BACKUP",
            "TIME", "AGE", "REVISION", "SIZE"
        ));
        for (time, revision, bytes, name) in all.iter().map(row) {
            terminal::line(format!(
                "{time:.3} {:>7} {revision:>16} {:>7} KiB  {name}",
                age(time),
                bytes.div_ceil(1024)
            ));
        }
    }
    Ok(())
}

async fn verify(
    mut backups: Vec<PathBuf>,
    flags: &S3Flags,
    dev: Option<&Path>,
    output: Output,
) -> Result<()> {
    let is_all = backups.is_empty();
    if is_all {
        for dir in Places::of(dev)?.backup_dirs() {
            backups.extend(backup::paths(&dir)?);
        }
    }
    let (mut rows, mut failed) = (Vec::new(), 0);
    for path in &backups {
        let error = match flags.open(path, dev).await {
            // The master has pruned it meanwhile.
            Err(_) if is_all && !path.exists() => continue,
            opened => opened
                .map(|opened| super::source::note_gaps(&opened.manifest))
                .err()
                .map(|error| format!("{error:#}")),
        };
        if output == Output::Text {
            terminal::line(
                error.as_ref().map_or(format!("ok      {}", path.display()), |error| {
                    format!("FAILED  {error}")
                }),
            );
        }
        failed += usize::from(error.is_some());
        rows.push(json!({"path": path.to_string_lossy(), "error": error}));
    }
    if output == Output::Json {
        terminal::line(serde_json::to_string_pretty(&rows)?);
    }
    ensure!(!rows.is_empty(), "there are no backups; take one with: trireme backup create");
    ensure!(failed == 0, "{failed} of {} backups failed verification", rows.len());
    Ok(())
}
