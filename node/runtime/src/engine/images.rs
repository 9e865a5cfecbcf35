//! The node's knowledge about an engine's images: which ones it has brought there, and with which credentials.
//!
//! Other images belong to other users of the engine. Every Pod may run them, and garbage collection keeps them.

use super::records::found;
use crate::error::Doing;
use crate::{Config, Error, Image, Pull, Result, image};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Record {
    imported: bool,
    pinned: bool,
    access: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Default, Serialize, Deserialize)]
struct Content {
    /// By image id.
    images: BTreeMap<String, Record>,
    /// Number of unfinished pulls by reference, like the kubelet's `ImagePullIntent`: the engine has a private image
    /// before its record is written.
    intents: BTreeMap<String, u32>,
}

impl Content {
    fn record(&self, image: &Image) -> Record {
        self.images.get(&image.id).cloned().unwrap_or_else(|| {
            let mut names = image.tags.iter().chain(&image.digests);
            let is_foreign = !names.any(|name| self.intents.contains_key(&intent(name)));
            Record { imported: is_foreign, pinned: is_foreign, ..Record::default() }
        })
    }
}

/// A reference in the form in which engines list it: with a tag or a digest, not both.
fn intent(name: &str) -> String {
    let Ok(reference) = image::reference::parse(name) else { return name.to_owned() };
    match &reference.digest {
        Some(digest) => format!("{}@{digest}", reference.name()),
        None => reference.to_string(),
    }
}

/// A file that the agent and `trireme image` share.
#[derive(Clone)]
pub struct ImageRecords {
    path: PathBuf,
}

impl ImageRecords {
    /// `dir` is the driver's directory.
    pub fn new(dir: &Path) -> Self {
        Self { path: dir.join("images.json") }
    }

    /// Completes images as the engine has listed them.
    pub fn describe(&self, images: &mut [Image]) -> Result<()> {
        let content = self.read()?;
        for image in images {
            let record = content.record(image);
            image.pinned |= record.pinned;
            (image.imported, image.access) = (record.imported, record.access);
        }
        Ok(())
    }

    /// Runs a pull and records its access keys. `before` is the engine's image of that name, if it has one.
    pub async fn pull(
        &self,
        pull: &Pull,
        before: Option<&Image>,
        run: impl Future<Output = Result<Image>>,
    ) -> Result<Image> {
        let (repository, name) =
            (image::reference::parse(&pull.image)?.name(), intent(&pull.image));
        self.change(|content| {
            if let Some(before) = before {
                content.images.insert(before.id.clone(), content.record(before));
            }
            *content.intents.entry(name.clone()).or_default() += 1;
        })?;
        let pulled = run.await;
        // The outcome is unknown, so the intent stays.
        if let Err(Error::Unavailable { .. }) = pulled {
            return pulled;
        }
        self.change(|content| {
            // Somebody else had the same image under another tag.
            if let Ok(image) = &pulled
                && image.tags.iter().any(|tag| !content.intents.contains_key(&intent(tag)))
            {
                let foreign = Record { pinned: true, ..Record::default() };
                content.images.entry(image.id.clone()).or_insert(foreign);
            }
            content.intents.entry(name).and_modify(|count| *count = count.saturating_sub(1));
            content.intents.retain(|_, count| *count > 0);
            if let Ok(image) = &pulled {
                let record = content.images.entry(image.id.clone()).or_default();
                record.access.entry(repository).or_default().extend(pull.keys.iter().cloned());
            }
        })?;
        let mut image = pulled?;
        self.describe(std::slice::from_mut(&mut image))?;
        Ok(image)
    }

    /// Records an image that came from an archive.
    pub fn imported(&self, id: &str) -> Result<()> {
        self.change(|content| content.images.entry(id.to_owned()).or_default().imported = true)
    }

    pub fn pin(&self, id: &str) -> Result<()> {
        self.change(|content| {
            content.images.entry(id.to_owned()).and_modify(|record| record.pinned = true);
        })
    }

    /// Deletes the record of an image that the engine has removed.
    pub fn forget(&self, id: &str) -> Result<()> {
        self.change(|content| drop(content.images.remove(id)))
    }

    fn read(&self) -> Result<Content> {
        let reading = || format!("read {}", self.path.display());
        match found(fs::read(&self.path)).doing(reading)? {
            Some(bytes) => serde_json::from_slice(&bytes).doing(reading),
            None => Ok(Content::default()),
        }
    }

    fn change(&self, change: impl FnOnce(&mut Content)) -> Result<()> {
        let (dir, writing) =
            (stdx::file::parent(&self.path), || format!("write {}", self.path.display()));
        let dir = stdx::file::create_private_dir(dir).and_then(|()| fs::File::open(dir));
        let lock = Flock::lock(dir.doing(writing)?, FlockArg::LockExclusive);
        let _lock = lock.map_err(|(_, error)| error).doing(writing)?;
        let mut content = self.read()?;
        change(&mut content);
        let json = serde_json::to_vec(&content).expect("plain data");
        stdx::file::replace(&self.path, &json, 0o600).doing(writing)
    }
}

/// An archive that every engine reads. It is deleted with this value.
pub struct Converted {
    pub archive: PathBuf,
    pub images: Vec<Image>,
    _dir: tempfile::TempDir,
}

/// Checks and converts an archive of any format that the node's own store imports.
pub async fn convert(config: &Config, archive: &Path) -> Result<Converted> {
    let (parent, source) = (config.data_dir.clone(), archive.to_owned());
    super::blocking(move || {
        let dir = stdx::file::create_private_dir(&parent)
            .and_then(|()| tempfile::tempdir_in(&parent))
            .doing(|| format!("create a directory in {}", parent.display()))?;
        let store = image::Store::open(&dir.path().join("store"))?;
        store.import(&source)?;
        let images = store.list();
        let names =
            |one: &Image| if one.tags.is_empty() { vec![one.id.clone()] } else { one.tags.clone() };
        let archive = dir.path().join("images.tar");
        store.export(&images.iter().flat_map(names).collect::<Vec<_>>(), &archive)?;
        Ok(Converted { archive, images, _dir: dir })
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_private_image_needs_its_credential_even_before_the_pull_is_recorded() {
        const REPOSITORY: &str = "example.com/app";
        let dir = tempfile::tempdir().unwrap();
        let records = ImageRecords::new(dir.path());
        let (name, digest) = (format!("{REPOSITORY}:1"), format!("{REPOSITORY}@sha256:1"));
        let listed = Image { tags: vec![name.clone()], digests: vec![digest], ..Image::default() };
        let is_open_and_pinned = || {
            let mut images = [listed.clone()];
            records.describe(&mut images).unwrap();
            (images[0].allows(REPOSITORY, &[]), images[0].pinned)
        };
        assert_eq!(is_open_and_pinned(), (true, true), "another user's image");
        let pull = Pull { image: name, keys: vec!["secret".into()], ..Pull::default() };
        let run = async {
            assert_eq!(is_open_and_pinned(), (false, false));
            Ok(listed.clone())
        };
        assert!(records.pull(&pull, None, run).await.unwrap().allows(REPOSITORY, &pull.keys));
        assert_eq!(is_open_and_pinned(), (false, false));
    }

    #[tokio::test]
    async fn a_pulled_image_is_pinned_if_another_user_has_tagged_it() {
        let dir = tempfile::tempdir().unwrap();
        let pull = Pull { image: "example.com/app:1".into(), ..Pull::default() };
        let tags = vec![pull.image.clone(), "example.com/theirs:1".into()];
        let run = async { Ok(Image { tags, ..Image::default() }) };
        assert!(ImageRecords::new(dir.path()).pull(&pull, None, run).await.unwrap().pinned);
    }
}
