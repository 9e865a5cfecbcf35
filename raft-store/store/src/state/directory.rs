//! The directory of the states. `CURRENT-STATE` names the one in use, `state-N`; a snapshot becomes the next number.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

/// File with the name of the current state's directory.
const CURRENT_FILE: &str = "CURRENT-STATE";
const FIRST_STATE: &str = "state-0";
/// Prefix of the snapshot files that are being sent to clients.
pub(crate) const EXPORT_PREFIX: &str = "export-";

/// Directory of a state; deleted on drop once the state has been replaced.
pub(super) struct Files {
    pub(super) dir: PathBuf,
    pub(super) is_abandoned: AtomicBool,
}

impl Drop for Files {
    fn drop(&mut self) {
        if self.is_abandoned.load(Ordering::Acquire)
            && let Err(error) = fs::remove_dir_all(&self.dir)
        {
            tracing::warn!(dir = %self.dir.display(), %error, "replaced state not removed");
        }
    }
}

/// Creates the directories of a member, or closes existing ones to other users.
pub(crate) fn create_private(data_dir: &Path) -> io::Result<()> {
    // One level is enough: the other may be the root of a volume, and belong to another user.
    let is_closed = stdx::file::create_private_dir(data_dir).is_ok();
    for dir in ["raft", "store"].map(|name| data_dir.join(name)) {
        if let Err(error) = stdx::file::create_private_dir(&dir)
            && !is_closed
        {
            return Err(io::Error::other(format!(
                "creating the private directory {}: {error}",
                dir.display()
            )));
        }
    }
    Ok(())
}

/// Returns the directory of the current state. It doesn't exist yet if there is no state at all.
pub(super) fn current(root: &Path) -> io::Result<PathBuf> {
    fs::create_dir_all(root)?;
    let mut states = names(root)?;
    states.retain(|name| number(name).is_some());
    let file = root.join(CURRENT_FILE);
    let name = match fs::read(&file) {
        Ok(name) => String::from_utf8_lossy(&name).trim().to_owned(),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Err(_) if states.iter().all(|name| name == FIRST_STATE) => {
            set_current(&root.join(FIRST_STATE))?;
            FIRST_STATE.to_owned()
        }
        Err(_) => String::new(),
    };
    let dir = root.join(&name);
    let missing = |path: &Path| {
        io::Error::new(io::ErrorKind::NotFound, format!("{} is missing", path.display()))
    };
    let Some(newest) = states.iter().max_by_key(|name| number(name)) else {
        return if name == FIRST_STATE { Ok(dir) } else { Err(missing(&dir)) };
    };
    if !states.contains(&name) {
        let file = file.display();
        return Err(io::Error::other(format!(
            "{file} is missing or names no state that exists. Check the disk, then run: echo {newest} > {file}"
        )));
    }
    // RocksDB would begin a new database, and delete the tables.
    let has_tables =
        names(&dir)?.iter().any(|name| Path::new(name).extension().is_some_and(|end| end == "sst"));
    if has_tables && !dir.join("CURRENT").try_exists()? {
        return Err(missing(&dir.join("CURRENT")));
    }
    Ok(dir)
}

/// Moves a copy beside the current state, without making it current. Returns its directory.
pub(super) fn move_in(copy: &Path, current: &Path) -> io::Result<PathBuf> {
    let number = current.file_name().and_then(|name| number(name.to_str()?)).unwrap_or(0);
    let dir = current.with_file_name(format!("state-{}", number + 1));
    match fs::rename(copy, &dir) {
        // Snapshots arrive beside the log, which may have a disk of its own.
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
            fs::create_dir(&dir)?;
            for name in names(copy)? {
                fs::copy(copy.join(&name), dir.join(&name))?;
                File::open(dir.join(&name))?.sync_all()?;
            }
            File::open(&dir)?.sync_all()?;
        }
        moved => moved?,
    }
    File::open(stdx::file::parent(&dir))?.sync_all()?;
    Ok(dir)
}

/// Makes a state the current one, durably.
pub(super) fn set_current(dir: &Path) -> io::Result<()> {
    let (root, name) = (stdx::file::parent(dir), dir.file_name().unwrap_or_default());
    stdx::file::replace(&root.join(CURRENT_FILE), name.as_encoded_bytes(), 0o600)?;
    File::open(root)?.sync_all()
}

/// Deletes the replaced states, interrupted copies and exports beside the current state.
pub(crate) fn remove_leftovers(current: &Path) -> io::Result<()> {
    for name in names(stdx::file::parent(current))? {
        let path = current.with_file_name(&name);
        let export = name
            .strip_prefix(EXPORT_PREFIX)
            .and_then(|rest| rest.strip_suffix(".db")?.split_once('-'));
        if number(&name).is_some() && path != current {
            fs::remove_dir_all(path)?;
        } else if export.is_some_and(|(process, count)| {
            process.parse::<u32>().is_ok() && count.parse::<u64>().is_ok()
        }) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn number(name: &str) -> Option<u64> {
    name.strip_prefix("state-")?.parse().ok()
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}
