//! Settings of sandboxes and containers that an engine does not return: a JSON file for each, cached in memory.

use crate::Result;
use crate::error::Doing;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Records contain the environment of containers.
const FILE_MODE: u32 = 0o600;

/// The records of one directory by key. Only one process may change them.
pub struct Records<T> {
    dir: PathBuf,
    cache: Mutex<HashMap<String, T>>,
}

impl<T: Clone + Serialize + DeserializeOwned> Records<T> {
    /// Reads a directory, which may be missing. Changes nothing.
    pub fn open(dir: &Path) -> Result<Self> {
        let mut cache = HashMap::new();
        let entries = found(fs::read_dir(dir)).doing(|| format!("read {}", dir.display()))?;
        for entry in entries.into_iter().flatten() {
            let path = entry.doing(|| format!("read {}", dir.display()))?.path();
            let name = path.file_name().and_then(|name| name.to_str());
            let Some(key) = name.and_then(|name| name.strip_suffix(".json")) else { continue };
            let bytes = found(fs::read(&path)).doing(|| format!("read {}", path.display()))?;
            // A power failure, which also ends all containers, may leave an empty file.
            if let Ok(record) = serde_json::from_slice(&bytes.unwrap_or_default()) {
                cache.insert(key.to_owned(), record);
            }
        }
        Ok(Self { dir: dir.to_owned(), cache: Mutex::new(cache) })
    }

    pub fn get(&self, key: &str) -> Option<T> {
        self.cache.lock().get(key).cloned()
    }

    /// Whether a record may exist, also one that this process has not read.
    pub fn exists(&self, key: &str) -> bool {
        self.cache.lock().contains_key(key)
            || found(fs::read(self.path(key)))
                .map_or(true, |bytes| bytes.is_some_and(|json| json.starts_with(b"{")))
    }

    pub fn all(&self) -> Vec<T> {
        self.select(|record| Some(record.clone()))
    }

    /// Parts of some records, without copying the rest.
    pub fn select<U>(&self, part: impl FnMut(&T) -> Option<U>) -> Vec<U> {
        self.cache.lock().values().filter_map(part).collect()
    }

    /// Adds or replaces a record.
    pub fn put(&self, key: &str, record: T) -> Result<()> {
        let mut cache = self.cache.lock();
        self.write(key, &record)?;
        cache.insert(key.to_owned(), record);
        Ok(())
    }

    /// Changes a record if it exists. The change holds in memory even if the file can't be written.
    pub fn update(&self, key: &str, change: impl FnOnce(&mut T)) -> Result<()> {
        let mut cache = self.cache.lock();
        let Some(record) = cache.get_mut(key) else { return Ok(()) };
        change(record);
        self.write(key, record)
    }

    pub fn remove(&self, key: &str) -> Result<()> {
        let (mut cache, path) = (self.cache.lock(), self.path(key));
        if cache.contains_key(key) {
            found(fs::remove_file(&path)).doing(|| format!("remove {}", path.display()))?;
            cache.remove(key);
        }
        Ok(())
    }

    fn path(&self, key: &str) -> PathBuf {
        self.dir.join(format!("{key}.json"))
    }

    fn write(&self, key: &str, record: &T) -> Result<()> {
        let (path, json) = (self.path(key), serde_json::to_vec(record).expect("plain data"));
        stdx::file::create_private_dir(&self.dir)
            .and_then(|()| stdx::file::replace_unsynced(&path, &json, FILE_MODE))
            .doing(|| format!("write {}", path.display()))
    }
}

/// Converts the error for a missing file to `None`.
pub fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
