//! The image store: images, their names, layers and blobs.
//!
//! A *layer* is a directory with one file-system change set. It is named by its chain id: the
//! digest of the layer and all layers below it, so that equal stacks are stored once. An image is a
//! stack of layers plus a configuration. *Blobs* are the compressed layers and JSON documents as
//! distributed by registries; they are kept beside the layers.
//!
//! Several processes may use a store: an agent and commands. Each works in directories of its own;
//! only the list of images is changed under a lock.

mod access;
pub mod aci;
mod archive;
mod blobs;
mod busybox;
mod compression;
mod export;
#[cfg(test)]
mod fuzzing;
mod layers;
mod manifest;
pub mod node_binary;
mod peers;
mod pull;
pub mod reference;
mod tar_entries;
mod temp_dir;
#[cfg(test)]
pub(crate) mod tests;
mod unpack;

pub use access::credential_key;
pub use busybox::{DEMO, build_busybox};
pub use peers::SharedBlob;
pub use pull::Pull;

use crate::error::Doing;
use crate::{Error, Image, Result};
use blobs::Blobs;
use nix::fcntl::{Flock, FlockArg};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;
use temp_dir::TempDir;
use tokio::sync::Semaphore;

/// Length of a layer's directory name, a prefix of its chain id. Short, because the mount options
/// of overlayfs list all layers and are limited in length.
const LAYER_NAME_LENGTH: usize = 24;
/// File mode of records.
const FILE_MODE: u32 = 0o644;
/// Maximum number of attempts for an import whose layers another process removes.
const MAX_IMPORT_ATTEMPTS: usize = 3;

/// Runtime settings of an image: `config` in its configuration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunConfig {
    /// `user[:group]`, by name or number.
    #[serde(deserialize_with = "manifest::nullable")]
    pub user: String,
    /// Environment variables as `NAME=value`.
    pub env: Option<Vec<String>>,
    pub entrypoint: Option<Vec<String>>,
    /// Arguments of the entrypoint, or the whole command without one.
    pub cmd: Option<Vec<String>>,
    #[serde(deserialize_with = "manifest::nullable")]
    pub working_dir: String,
    pub stop_signal: Option<String>,
}

/// An image in the index of the store.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Record {
    pub image: Image,
    /// Directory names of the layers, lowest first.
    pub layers: Vec<String>,
    pub config: RunConfig,
    /// Digest of the manifest blob; empty for images from versions that stored no blobs.
    #[serde(default)]
    pub manifest: String,
    /// Digests of all blobs of the image.
    #[serde(default)]
    pub blobs: Vec<String>,
}

/// The images of a node.
pub struct Store {
    /// Directory of the store.
    root: PathBuf,
    /// The images, cached from `images.json`.
    index: Mutex<Index>,
    /// Manifests, configurations and compressed layers.
    blobs: Blobs,
    /// Limits concurrent layer downloads.
    downloads: Semaphore,
    /// Running pulls, whose blobs other nodes may download already.
    active_pulls: Mutex<Vec<Weak<access::ActivePull>>>,
    registry_connections: registry::Connections,
}

/// Cached content of `images.json`, which other processes may replace.
#[derive(Default)]
struct Index {
    records: Vec<Record>,
    /// Inode and modification time of the file; `None` forces a reload.
    stamp: Option<(u64, i64, i64)>,
}

impl Store {
    /// Opens the store in `root`, or creates it.
    pub fn open(root: &Path) -> Result<Self> {
        // Layers contain private images, setuid programs and device nodes.
        stdx::file::create_private_dir(root)
            .and_then(|()| fs::create_dir_all(root.join("layers")))
            .doing(|| format!("create {}", root.display()))?;
        let store = Self {
            root: root.to_owned(),
            index: Mutex::default(),
            blobs: Blobs::new(root.join("blobs")),
            downloads: Semaphore::new(pull::MAX_CONCURRENT_LAYERS),
            active_pulls: Mutex::default(),
            registry_connections: registry::Connections::default(),
        };
        store.refresh(&mut store.index.lock())?;
        // Imports of older versions hold this lock; their files can't be told from leftovers.
        if let Ok(_lock) = store.lock_file(FlockArg::LockExclusiveNonblock) {
            temp_dir::remove_leftovers(&store.root);
            temp_dir::remove_leftovers(&store.layers());
        }
        Ok(store)
    }

    /// Locks the store against other processes.
    fn lock_file(&self, how: FlockArg) -> Result<Flock<fs::File>> {
        let path = self.root.join("lock");
        let file = fs::File::create(&path).doing(|| format!("create {}", path.display()))?;
        let locked = Flock::lock(file, how).map_err(|(_, error)| error);
        locked.doing(|| format!("lock {}", path.display()))
    }

    /// Locks the store for a change. Fails if the index is unreadable, because a change that starts
    /// from an old one would delete layers of newer images.
    fn lock_for_change(&self) -> Result<Flock<fs::File>> {
        let lock = self.lock_file(FlockArg::LockExclusive)?;
        self.refresh(&mut self.index.lock())?;
        Ok(lock)
    }

    /// Reloads the index if the file has changed.
    fn refresh(&self, index: &mut Index) -> Result<()> {
        let path = self.root.join("images.json");
        let reading = || format!("read {}", path.display());
        let meta = match fs::metadata(&path) {
            Ok(meta) => meta,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error).doing(reading),
        };
        let stamp = Some((meta.ino(), meta.mtime(), meta.mtime_nsec()));
        if index.stamp != stamp {
            let bytes = fs::read(&path).doing(reading)?;
            index.records = serde_json::from_slice(&bytes).map_err(|error| {
                Error::Invalid(format!("{} is damaged: {error}", path.display()))
            })?;
            // Earlier releases stored any text of an image as the name of its layer.
            index.records.retain(|record| record.layers.iter().all(|name| is_layer_name(name)));
            complete_names(&mut index.records);
            index.stamp = stamp;
        }
        Ok(())
    }

    /// Returns the current index.
    fn current(&self) -> MutexGuard<'_, Index> {
        let mut index = self.index.lock();
        if let Err(error) = self.refresh(&mut index) {
            tracing::warn!(error = stdx::chain(&error), "failed to read the list of images");
        }
        index
    }

    /// Imports all images of an archive. Blocking. A failed import leaves nothing.
    pub fn import(&self, archive: &Path) -> Result<Vec<Image>> {
        self.import_named(archive, None)
    }

    /// Like [`Self::import`]. Images that have only a tag in the archive are named `base:tag`.
    pub fn import_named(&self, archive: &Path, base: Option<&str>) -> Result<Vec<Image>> {
        let temp_dir = TempDir::new(&self.root)?;
        let converted = aci::convert(archive, temp_dir.path())?;
        let archive = converted.as_deref().unwrap_or(archive);
        for _ in 0..MAX_IMPORT_ATTEMPTS {
            let found =
                archive::read(archive, temp_dir.path(), (&self.layers(), &self.blobs), base)?;
            let added = found.into_iter().map(|record| self.add(record));
            // `None` means that another process has removed a layer meanwhile.
            if let Some(images) = added.collect::<Result<Option<Vec<Image>>>>()? {
                return Ok(images);
            }
        }
        Err(Error::Invalid(format!(
            "layers of {} were deleted repeatedly during the import",
            archive.display()
        )))
    }

    /// Protects an image from garbage collection.
    pub fn pin(&self, name: &str) -> Result<()> {
        let _lock = self.lock_for_change()?;
        let mut index = self.current();
        let name = reference::normalize(name)?;
        for record in &mut index.records {
            record.image.pinned |= record.image.tags.contains(&name);
        }
        self.save(&mut index)
    }

    fn layers(&self) -> PathBuf {
        self.root.join("layers")
    }

    /// Lists all images.
    pub fn list(&self) -> Vec<Image> {
        self.current().records.iter().map(|record| record.image.clone()).collect()
    }

    /// Finds an image by name, digest or id.
    pub fn resolve(&self, name: &str) -> Option<Record> {
        let index = self.current();
        let wanted = reference::normalize(name).ok();
        index
            .records
            .iter()
            .find(|record| {
                let image = &record.image;
                image.id == name
                    || image.id.strip_prefix("sha256:") == Some(name)
                    || wanted.as_ref().is_some_and(|wanted| {
                        image.tags.contains(wanted) || named_by_digest(image, wanted)
                    })
            })
            .cloned()
    }

    /// Like [`Self::resolve`], without images that lack a layer and have to be pulled again.
    pub(crate) fn resolve_complete(&self, name: &str) -> Option<Record> {
        self.resolve(name).filter(|record| self.has_layers(record))
    }

    fn has_layers(&self, record: &Record) -> bool {
        self.lower_dirs(record).iter().all(|layer| layer.is_dir())
    }

    /// The image that the removal of a name deletes; `None` if it would stay under another tag.
    pub fn deleted_with(&self, name: &str) -> Option<Image> {
        let image = self.resolve(name)?.image;
        let tag = reference::normalize(name).ok().filter(|name| image.tags.contains(name));
        tag.is_none_or(|tag| image.tags.iter().all(|other| *other == tag)).then_some(image)
    }

    /// Removes one tag. With the last tag, or by digest or id, the image itself is deleted, with
    /// all layers and blobs that no other image uses.
    pub fn remove(&self, name: &str) -> Result<()> {
        let wanted = reference::normalize(name).ok();
        let is = |names: &[String]| wanted.as_ref().is_some_and(|wanted| names.contains(wanted));
        let _lock = self.lock_for_change()?;
        let dropped = {
            let mut index = self.current();
            let images = &mut index.records;
            let Some(at) = images.iter().position(|record| {
                let image = &record.image;
                image.id == name || is(&image.tags) || is(&image.digests)
            }) else {
                return Ok(());
            };
            let by_tag = is(&images[at].image.tags);
            images[at].image.tags.retain(|tag| by_tag && Some(tag) != wanted.as_ref());
            let last = images[at].image.tags.is_empty();
            let dropped = last.then(|| images.remove(at));
            self.save(&mut index)?;
            dropped
        };
        let Some(dropped) = dropped else { return Ok(()) };
        let (layers, blobs) = self.used();
        for layer in dropped.layers.iter().filter(|layer| !layers.contains(*layer)) {
            temp_dir::remove_atomically(&self.layers().join(layer))?;
        }
        self.blobs.retain(
            |blob| blobs.contains(blob) || !dropped.blobs.iter().any(|one| one == blob),
            |_| false,
        );
        Ok(())
    }

    /// Names of all layers and digests of all blobs that belong to images.
    fn used(&self) -> (HashSet<String>, HashSet<String>) {
        let index = self.index.lock();
        let layers = index.records.iter().flat_map(|record| record.layers.clone()).collect();
        (layers, index.records.iter().flat_map(|record| record.blobs.clone()).collect())
    }

    /// Deletes layers and blobs older than `age` that belong to no image: leftovers of interrupted
    /// pulls.
    pub fn remove_orphans(&self, age: Duration) -> Result<()> {
        let _lock = self.lock_for_change()?;
        let (layers, blobs) = self.used();
        let now = jiff::Timestamp::now().as_second();
        let limit = i64::try_from(age.as_secs()).unwrap_or(i64::MAX);
        // `ctime`, because the modification time of a layer comes from the image.
        let is_new =
            |path: &Path| fs::symlink_metadata(path).is_ok_and(|meta| now - meta.ctime() < limit);
        for entry in fs::read_dir(self.layers()).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            if !name.starts_with('.') && !layers.contains(&name) && !is_new(&entry.path()) {
                temp_dir::remove_atomically(&entry.path())?;
            }
        }
        self.blobs.retain(|blob| blobs.contains(blob), is_new);
        Ok(())
    }

    /// Directories of an image's layers, top first, as for `lowerdir` of overlayfs.
    pub fn lower_dirs(&self, record: &Record) -> Vec<PathBuf> {
        record.layers.iter().rev().map(|layer| self.root.join("layers").join(layer)).collect()
    }

    /// Paths that an image declares with `VOLUME`. They are read from its configuration, because the
    /// records of earlier releases lack them.
    pub(crate) fn declared_volumes(&self, record: &Record) -> Vec<PathBuf> {
        manifest::declared_volumes(&self.blobs.read(&record.image.id).unwrap_or_default())
    }

    /// Adds an image, or new names to an existing one. Returns `None` if one of its layers has been
    /// removed meanwhile.
    fn add(&self, record: Record) -> Result<Option<Image>> {
        let _lock = self.lock_for_change()?;
        if !self.has_layers(&record) {
            return Ok(None);
        }
        let mut index = self.current();
        let images = &mut index.records;
        for other in images.iter_mut() {
            other.image.tags.retain(|tag| !record.image.tags.contains(tag));
        }
        let image = match images.iter_mut().find(|other| other.image.id == record.image.id) {
            Some(known) => {
                known.image.imported |= record.image.imported || known.image.digests.is_empty();
                for (repository, keys) in record.image.access {
                    known.image.access.entry(repository).or_default().extend(keys);
                }
                known.image.tags.extend(record.image.tags);
                extend(&mut known.image.digests, record.image.digests);
                extend(&mut known.blobs, record.blobs);
                if known.manifest.is_empty() {
                    known.manifest = record.manifest;
                }
                known.image.clone()
            }
            None => {
                images.push(record.clone());
                record.image
            }
        };
        self.save(&mut index)?;
        Ok(Some(image))
    }

    /// Writes the index atomically.
    fn save(&self, index: &mut Index) -> Result<()> {
        let path = self.root.join("images.json");
        let bytes =
            serde_json::to_vec_pretty(&index.records).expect("records have string keys only");
        let written = stdx::file::replace(&path, &bytes, FILE_MODE)
            .doing(|| format!("write {}", path.display()));
        // `None` reloads the index after a failed write.
        index.stamp = None;
        if written.is_ok() {
            let meta = fs::metadata(&path).ok();
            index.stamp = meta.map(|meta| (meta.ino(), meta.mtime(), meta.mtime_nsec()));
        }
        written
    }
}

/// Adds `library/` to names that earlier releases stored without it, unless that name is taken.
fn complete_names(records: &mut [Record]) {
    let taken: HashSet<String> = records.iter().flat_map(|one| one.image.tags.clone()).collect();
    for tag in records.iter_mut().flat_map(|record| &mut record.image.tags) {
        if let Some(full) = reference::normalize(tag).ok().filter(|full| !taken.contains(full)) {
            *tag = full;
        }
    }
}

/// Appends elements that are not in the list.
fn extend(list: &mut Vec<String>, more: Vec<String>) {
    for one in more {
        if !list.contains(&one) {
            list.push(one);
        }
    }
}

/// Whether a reference `name@sha256:…` denotes this image.
fn named_by_digest(image: &Image, wanted: &str) -> bool {
    wanted.split_once('@').is_some_and(|(_, digest)| {
        let mut others = image.digests.iter().filter_map(|name| name.split_once('@'));
        digest == image.digest || digest == image.id || others.any(|(_, other)| other == digest)
    })
}

/// Directory name of a layer with this chain id.
fn layer_name(chain_id: &str) -> String {
    let hex = chain_id.strip_prefix("sha256:").unwrap_or(chain_id);
    hex.chars().take(LAYER_NAME_LENGTH).collect()
}

fn is_layer_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn digest(bytes: &[u8]) -> String {
    registry::digest(bytes)
}

/// Replaces a file atomically without `fsync`, for state that is worthless after a power failure.
pub(crate) fn replace_unsynced(path: &Path, bytes: &[u8]) -> Result<()> {
    stdx::file::replace_unsynced(path, bytes, FILE_MODE)
        .doing(|| format!("write {}", path.display()))
}
