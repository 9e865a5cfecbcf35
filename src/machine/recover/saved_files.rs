//! Keys and settings from a backup. A machine that is no master becomes the one that took the backup.

use anyhow::{Context, Result, ensure};
use backup::{Opened, files::SavedFile};
use serde_json::Value;
use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use crate::machine::setup::InitialCluster;
use crate::machine::{files, rejoin, service::Service, store_files};
use crate::terminal;

/// Checks that a backup suits this machine; returns the flags that its server will have.
pub(super) fn server_flags(opened: &Opened) -> Result<Value> {
    let saved = stdx::file::read_text(opened.file(&files::config("server.yaml")))
        .context("this backup is not of an installed master: it has no /etc/trireme/server.yaml")?;
    let is_same = |path: &Path| {
        fs::read(path).is_ok_and(|own| fs::read(opened.file(path)).is_ok_and(|saved| saved == own))
    };
    let authority = files::pki().join("ca.crt");
    ensure!(
        !files::is_member()
            || !authority.exists()
            || is_same(&authority)
            || is_same(&files::pki().join("sa.key")),
        "this machine belongs to another cluster than the backup: run `trireme uninstall` first"
    );
    if is_needed() {
        let (own, master) = (files::own_name()?, &opened.manifest.master);
        ensure!(
            !files::is_member() || own == *master,
            "this machine is set up as {own}, and would become {master}: use another machine, or run `trireme uninstall` first"
        );
        return serde_yaml_ng::from_str(&saved).context("server.yaml of the backup");
    }
    if let Some(config) = opened.manifest.encryption_config.as_deref().filter(|path| !is_same(path))
    {
        terminal::note(format!(
            "  ! {} differs from the backup's, and stays: it must have the keys of that time",
            config.display()
        ));
    }
    files::read_flags("server")
}

/// Whether this machine lacks the settings or the keys of a master.
pub(super) fn is_needed() -> bool {
    !Service::Server.is_set_up()
        || !files::kubeconfig("admin").exists()
        || !files::pki().join("ca.crt").exists()
}

/// Writes the files of a backup. Different ones in their places are first copied to `aside`.
pub(super) fn install(opened: &Opened, flags: &Value, aside: &Path) -> Result<()> {
    stdx::file::create_private_dir(&files::state())?;
    // The files that `is_needed` looks for come last, so that an interrupted run is repeated.
    let last = [
        files::pki().join("ca.crt"),
        files::config("node.yaml"),
        files::config("server.yaml"),
        files::kubeconfig("admin"),
    ];
    let mut saved: Vec<&SavedFile> = opened.manifest.files.iter().collect();
    saved.sort_by_key(|file| last.iter().position(|path| *path == file.path));
    for file in saved {
        let mut content = fs::read(opened.file(&file.path))?;
        if file.path == files::config("server.yaml") {
            let alone = InitialCluster::Existing(vec![(
                opened.manifest.master.clone(),
                store_files::peer_url(flags)?.to_owned(),
            )]);
            content =
                rejoin::with_cluster(&stdx::file::read_text(opened.file(&file.path))?, &alone)?
                    .into_bytes();
        }
        write(file, &content, aside)
            .with_context(|| format!("restoring {}", file.path.display()))?;
    }
    Ok(())
}

fn write(
    SavedFile { path, mode, modified }: &SavedFile,
    content: &[u8],
    aside: &Path,
) -> Result<()> {
    let is_ours = path.starts_with(files::state()) || path.starts_with(files::CONFIG_DIR);
    if path.exists() {
        let present = fs::read(path)?;
        if present == content {
            return Ok(());
        }
        if !is_ours || path.ends_with(crate::backup::places::S3_CONFIG) {
            terminal::note(format!("  ! {} differs from the backup's, and stays", path.display()));
            return Ok(());
        }
        files::write(&aside.join("files").join(path.strip_prefix("/")?), &present)?;
    } else if !is_ours {
        terminal::note(format!("  ! creating {}, readable by root only", path.display()));
    }
    // Elsewhere, a private directory may have protected it.
    let is_protected = path.starts_with(files::state());
    stdx::file::replace(path, content, mode & if is_protected { 0o777 } else { 0o700 })?;
    File::open(path)?.set_modified(UNIX_EPOCH + Duration::from_secs((*modified).into()))?;
    Ok(File::open(stdx::file::parent(path))?.sync_all()?)
}
