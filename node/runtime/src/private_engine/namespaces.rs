//! Namespaces of a private engine.
//!
//! Whatever their configuration says, engines write to `/run`, `/var/lib`, `/etc` and `/opt`, and look for each other's
//! sockets there. The first two are replaced by directories of the engine; changes to the others end with it.

use super::PrivateEngine;
use crate::error::Doing;
use crate::{Result, mounts};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const NONE: Option<&str> = None;
const REPLACED: [&str; 4] = ["/run", "/var/lib", "/etc", "/opt"];
/// Target of `/etc/resolv.conf` on machines with systemd-resolved.
const RESOLVED_DIR: &str = "/run/systemd/resolve";

/// Moves this thread into the namespaces. `programs` is the directory of the engine's binaries.
pub(super) fn enter(engine: &PrivateEngine, programs: &Path) -> Result<()> {
    match &engine.netns {
        Some(path) => File::open(path)
            .and_then(|file| Ok(setns(file, CloneFlags::CLONE_NEWNET)?))
            .doing(|| format!("enter {}", path.display()))?,
        None => unshare(CloneFlags::CLONE_NEWNET)
            .map_err(io::Error::from)
            .and_then(|()| crate::oci::raise_loopback())
            .doing(|| "create a network namespace".into())?,
    }
    let mut shared = Vec::new();
    for dir in engine.shared_dirs() {
        shared.push(share(&dir).doing(|| format!("share the mounts in {}", dir.display()))?);
    }
    unshare(CloneFlags::CLONE_NEWNS).doing(|| "create a mount namespace".into())?;
    stop_propagation(&shared).doing(|| "separate the engine's mounts".into())?;
    let visible = engine.visible.iter().chain(&shared).map(PathBuf::as_path);
    let visible = visible.chain([programs, Path::new(RESOLVED_DIR)]);
    let visible = visible.filter_map(|dir| dir.canonicalize().ok()).collect();
    replace_directories(engine, visible).doing(|| "mount the engine's directories".into())
}

fn propagate(path: &Path, flags: MsFlags) -> io::Result<()> {
    Ok(mount(NONE, path, NONE, flags, NONE)?)
}

fn bind(source: &Path, target: &Path) -> io::Result<()> {
    fs::create_dir_all(target)?;
    Ok(mount(Some(source), target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?)
}

/// Makes a directory a shared mount, and returns its path without links.
fn share(dir: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(dir)?;
    let dir = dir.canonicalize()?;
    if mounts::at(&dir)?.is_none() {
        bind(&dir, &dir)?;
        // As a peer of the mount around it, it would get each mount twice.
        propagate(&dir, MsFlags::MS_PRIVATE)?;
    }
    propagate(&dir, MsFlags::MS_SHARED)?;
    Ok(dir)
}

/// Keeps mounts outside the shared directories from reaching the machine.
fn stop_propagation(shared: &[PathBuf]) -> io::Result<()> {
    for point in mounts::table()? {
        if !point.is_shared || shared.iter().any(|dir| point.path.starts_with(dir)) {
            continue;
        }
        let changed = propagate(&point.path, MsFlags::MS_SLAVE);
        // Other mounts may be hidden, or gone by now.
        if REPLACED.iter().any(|dir| Path::new(dir).starts_with(&point.path)) {
            changed?;
        }
    }
    Ok(())
}

fn replace_directories(engine: &PrivateEngine, mut visible: Vec<PathBuf>) -> io::Result<()> {
    visible.retain(|dir| REPLACED.iter().any(|replaced| dir.starts_with(replaced)));
    visible.sort();
    visible.dedup_by(|inner, outer| inner.starts_with(outer));
    // Opened first, because the mounts hide their paths.
    let sources = visible.iter().map(File::open).collect::<io::Result<Vec<_>>>()?;
    let open = |dir: PathBuf| fs::create_dir_all(&dir).and_then(|()| File::open(dir));
    let (run, lib) = (open(engine.run_dir.join("run"))?, open(engine.dir.join("lib"))?);
    for (source, target) in [(run, "/run"), (lib, "/var/lib")] {
        bind(&mounts::fd_path(&source), Path::new(target))?;
        propagate(Path::new(target), MsFlags::MS_PRIVATE)?;
    }
    fs::create_dir_all("/run/changes")?;
    mount(Some("tmpfs"), "/run/changes", Some("tmpfs"), MsFlags::empty(), Some("size=16m"))?;
    for dir in ["/etc", "/opt"].into_iter().filter(|dir| Path::new(dir).is_dir()) {
        let (upper, work) = (format!("/run/changes{dir}"), format!("/run/changes{dir}.work"));
        [&upper, &work].into_iter().try_for_each(fs::create_dir)?;
        let options = format!("lowerdir={dir},upperdir={upper},workdir={work}");
        mount(Some("overlay"), dir, Some("overlay"), MsFlags::empty(), Some(options.as_str()))?;
    }
    for (source, target) in sources.iter().zip(&visible) {
        bind(&mounts::fd_path(source), target)?;
    }
    // Engines refuse mount propagation from a private mount. These new groups have no peer on the machine.
    propagate(Path::new("/"), MsFlags::MS_SHARED | MsFlags::MS_REC)
}
