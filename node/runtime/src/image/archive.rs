//! Reads an image archive: finds its images, verifies all digests, and unpacks missing layers.
//!
//! Supports `manifest.json` as written by `docker save`, and `index.json` of an OCI layout. If both
//! exist, `manifest.json` is used, because it contains complete names.

use super::blobs::Blobs;
use super::manifest::{
    self, Config, Descriptor, Document, MAX_DEPTH, MAX_DOCUMENT_BYTES, chain_ids,
};
use super::{Record, compression, digest, layer_name, layers, reference, tar_entries};
use crate::error::Doing;
use crate::{Error, Image, Result};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

/// An image in `manifest.json` of `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerEntry {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

/// An archive whose files have been extracted.
struct Archive<'a> {
    name: String,
    files: HashMap<String, PathBuf>,
    /// Whether the files are temporary and may be linked into the store.
    is_temporary: bool,
    layers: &'a Path,
    blobs: &'a Blobs,
    /// Name of images for which the archive contains only a tag.
    base: Option<&'a str>,
}

/// Reads an archive, or a directory with the same files. `temp_dir` is an empty directory that the
/// caller deletes.
pub(super) fn read(
    path: &Path,
    temp_dir: &Path,
    (layers, blobs): (&Path, &Blobs),
    base: Option<&str>,
) -> Result<Vec<Record>> {
    let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
    let found = if path.is_dir() { list_files(path) } else { extract(path, temp_dir) };
    let files = found.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            Error::Io { doing: format!("open {}", path.display()), source: error }
        }
        _ => Error::Archive { archive: name.clone(), reason: format!("not readable: {error}") },
    })?;
    let archive = Archive { name, files, is_temporary: path.is_file(), layers, blobs, base };
    if archive.files.contains_key("manifest.json") {
        archive.read_docker_manifest()
    } else if archive.files.contains_key("index.json") {
        archive.read_oci_index()
    } else {
        Err(archive
            .invalid("neither manifest.json (docker-archive) nor index.json (OCI layout) in it"))
    }
}

/// Extracts every file of the archive under a number. Links refer to the file of their target.
fn extract(path: &Path, temp_dir: &Path) -> std::io::Result<HashMap<String, PathBuf>> {
    let mut files = HashMap::new();
    let mut links = Vec::new();
    let mut number = 0_u64;
    tar_entries::for_each(compression::open(path)?, |mut entry| {
        number += 1;
        let name = normalize_path(&entry.path()?);
        let kind = entry.header().entry_type();
        if kind.is_file() {
            let target = temp_dir.join(number.to_string());
            // The file of an earlier attempt may be linked into the store.
            crate::mounts::remove_tree(&target)?;
            std::io::copy(&mut entry, &mut fs::File::create_new(&target)?)?;
            files.insert(name, target);
        } else if let (true, Some(to)) =
            (kind.is_symlink() || kind.is_hard_link(), entry.link_name()?)
        {
            let base = Path::new(&name).parent().unwrap_or(Path::new(""));
            let to = if kind.is_symlink() {
                normalize_path(&base.join(to))
            } else {
                normalize_path(&to)
            };
            links.push((name, to));
        }
        Ok(())
    })?;
    for (name, to) in links {
        if let Some(target) = files.get(&to).cloned() {
            files.insert(name, target);
        }
    }
    Ok(files)
}

/// Lists the files of a directory by relative path.
fn list_files(root: &Path) -> std::io::Result<HashMap<String, PathBuf>> {
    let mut files = HashMap::new();
    let mut dirs = vec![root.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            let (path, kind) = (entry.path(), entry.file_type()?);
            if kind.is_dir() {
                dirs.push(path);
            } else if kind.is_file() {
                let relative = path.strip_prefix(root).expect("found below the root");
                files.insert(normalize_path(relative), path.clone());
            }
        }
    }
    Ok(files)
}

/// Normalizes a path: resolves `.` and `..` within the archive.
fn normalize_path(path: &Path) -> String {
    let mut parts: Vec<String> = Vec::new();
    for part in path.components() {
        match part {
            std::path::Component::Normal(part) => parts.push(part.to_string_lossy().into_owned()),
            std::path::Component::ParentDir => drop(parts.pop()),
            _ => {}
        }
    }
    parts.join("/")
}

impl Archive<'_> {
    /// Reads the images of `manifest.json`.
    fn read_docker_manifest(&self) -> Result<Vec<Record>> {
        let entries: Vec<DockerEntry> = self.json("manifest.json")?;
        if entries.is_empty() {
            return Err(self.invalid("manifest.json lists no image"));
        }
        let mut records = Vec::new();
        for entry in entries {
            let tags = self.normalize_names(entry.repo_tags.unwrap_or_default())?;
            let config = self.bytes(&entry.config)?;
            let id = digest(&config);
            let image = Image { digest: id.clone(), id, tags, ..Image::default() };
            records.push(self.install_image(&config, &entry.layers, image, None)?);
        }
        Ok(records)
    }

    /// Reads the images of `index.json`.
    fn read_oci_index(&self) -> Result<Vec<Record>> {
        let index: Document = self.json("index.json")?;
        let mut records = Vec::new();
        for descriptor in index.manifests.iter().flatten() {
            records.push(self.read_oci_image(descriptor)?);
        }
        if records.is_empty() {
            return Err(self.invalid("index.json lists no image"));
        }
        Ok(records)
    }

    /// Reads one image of an OCI layout.
    fn read_oci_image(&self, top: &Descriptor) -> Result<Record> {
        let mut descriptor = top.clone();
        for _ in 0..MAX_DEPTH {
            if !descriptor.is_index() {
                break;
            }
            let index: Document = self.parse(&descriptor.digest, &self.blob(&descriptor)?)?;
            let manifests = index.manifests.unwrap_or_default();
            let selected = manifest::select_platform(&manifests);
            descriptor = selected.map_err(|reason| self.invalid(&reason))?.clone();
        }
        let bytes = self.blob(&descriptor)?;
        let manifest: Document = self.parse(&descriptor.digest, &bytes)?;
        let not_an_image = || self.invalid(&format!("{} is not an image", descriptor.digest));
        let config = self.blob(&manifest.config.ok_or_else(not_an_image)?)?;
        let layers: Vec<String> =
            manifest.layers.iter().map(|layer| blob_path(&layer.digest)).collect();
        let name = ["io.containerd.image.name", "org.opencontainers.image.ref.name"]
            .iter()
            .find_map(|key| top.annotations.get(*key));
        let image = Image {
            id: digest(&config),
            digest: descriptor.digest,
            tags: self.normalize_names(name.cloned().into_iter().collect())?,
            ..Image::default()
        };
        self.install_image(&config, &layers, image, Some(bytes))
    }

    /// Verifies and unpacks the layers of an image, and stores its blobs. An image without a
    /// manifest gets a new one.
    fn install_image(
        &self,
        bytes: &[u8],
        files: &[String],
        mut image: Image,
        manifest: Option<Vec<u8>>,
    ) -> Result<Record> {
        let config: Config = self.parse("image configuration", bytes)?;
        let diff_ids = &config.rootfs.diff_ids;
        if diff_ids.len() != files.len() {
            return Err(self.invalid(&format!(
                "configuration lists {} layers, manifest {}",
                diff_ids.len(),
                files.len()
            )));
        }
        let chain = chain_ids(diff_ids);
        let (mut unpacked, mut descriptors) = (Vec::new(), Vec::new());
        for ((layer, diff_id), id) in files.iter().zip(diff_ids).zip(&chain) {
            let file = self.file(layer)?;
            let exists = self.layers.join(layer_name(id)).exists();
            unpacked.push(if exists { None } else { Some(self.unpack(file, diff_id)?) });
            let descriptor = self.store_layer(layer, file, diff_id)?;
            image.size += descriptor.size;
            descriptors.push(descriptor);
        }
        let layers = layers::install(self.layers, &chain, unpacked)?;
        let mut blobs: Vec<String> = descriptors.iter().map(|one| one.digest.clone()).collect();
        let manifest = manifest.unwrap_or_else(|| docker_manifest(bytes, &descriptors));
        let manifest = self.blobs.write(&manifest)?;
        blobs.extend([manifest.clone(), self.blobs.write(bytes)?]);
        let config = config.config.unwrap_or_default();
        image.user.clone_from(&config.user);
        image.imported = true;
        Ok(Record { image, layers, config, manifest, blobs })
    }

    /// Unpacks a layer and verifies its digest.
    fn unpack(&self, file: &Path, diff_id: &str) -> Result<layers::Unpacked> {
        let opened = fs::File::open(file).doing(|| format!("open {}", file.display()))?;
        let unpacked = layers::unpack(opened, self.layers)
            .map_err(|error| self.invalid(&format!("layer {diff_id}: {error}")))?;
        if unpacked.digest != diff_id {
            let found = &unpacked.digest;
            return Err(self
                .invalid(&format!("layer {diff_id} has digest {found}: the archive is damaged")));
        }
        Ok(unpacked)
    }

    /// Stores a layer in its original compression.
    fn store_layer(&self, name: &str, file: &Path, diff_id: &str) -> Result<Descriptor> {
        let reading = || format!("read {}", file.display());
        let suffix = compression::media_type_suffix(file).doing(reading)?;
        let named = name.strip_prefix("blobs/sha256/").map(|hex| format!("sha256:{hex}"));
        let digest = compression::digest(file).doing(reading)?;
        if named.is_some_and(|named| named != digest) {
            return Err(self
                .invalid(&format!("layer {diff_id} does not match the digest in its file name")));
        }
        self.blobs.store_file(&digest, file, self.is_temporary)?;
        let size = fs::metadata(file).doing(reading)?.len();
        let media_type = format!("application/vnd.oci.image.layer.v1.tar{suffix}");
        Ok(Descriptor { media_type, digest, size, ..Descriptor::default() })
    }

    /// Reads a blob and verifies its digest.
    fn blob(&self, descriptor: &Descriptor) -> Result<Vec<u8>> {
        let bytes = self.bytes(&blob_path(&descriptor.digest))?;
        let found = digest(&bytes);
        if found != descriptor.digest {
            return Err(self.invalid(&format!(
                "blob {} has digest {found}: the archive is damaged",
                descriptor.digest
            )));
        }
        Ok(bytes)
    }

    fn file(&self, name: &str) -> Result<&PathBuf> {
        self.files
            .get(&normalize_path(Path::new(name)))
            .ok_or_else(|| self.invalid(&format!("{name} is missing: the archive is incomplete")))
    }

    fn bytes(&self, name: &str) -> Result<Vec<u8>> {
        let file = self.file(name)?;
        if fs::metadata(file).is_ok_and(|meta| meta.len() > MAX_DOCUMENT_BYTES) {
            return Err(self.invalid(&format!("{name} has more than {MAX_DOCUMENT_BYTES} bytes")));
        }
        fs::read(file).doing(|| format!("read {}", file.display()))
    }

    fn json<T: DeserializeOwned>(&self, name: &str) -> Result<T> {
        self.parse(name, &self.bytes(name)?)
    }

    fn parse<T: DeserializeOwned>(&self, what: &str, bytes: &[u8]) -> Result<T> {
        serde_json::from_slice(bytes)
            .map_err(|error| self.invalid(&format!("{what} is not valid: {error}")))
    }

    /// Normalizes names. A bare tag, as some tools annotate it, is combined with `base`, or ignored
    /// without one.
    fn normalize_names(&self, found: Vec<String>) -> Result<Vec<String>> {
        let mut names = Vec::new();
        let full =
            found.into_iter().filter_map(|name| match (name.contains([':', '/']), self.base) {
                (true, _) => Some(name),
                (false, Some(base)) => Some(format!("{base}:{name}")),
                (false, None) => None,
            });
        for name in full.collect::<Vec<_>>().iter() {
            names.push(
                reference::normalize(name).map_err(|error| self.invalid(&error.to_string()))?,
            );
        }
        Ok(names)
    }

    fn invalid(&self, reason: &str) -> Error {
        Error::Archive { archive: self.name.clone(), reason: reason.to_owned() }
    }
}

/// Path of a blob in an OCI layout.
fn blob_path(digest: &str) -> String {
    format!("blobs/{}", digest.replacen(':', "/", 1))
}

/// Creates a manifest for an image from `docker save`.
fn docker_manifest(config: &[u8], layers: &[Descriptor]) -> Vec<u8> {
    let config = Descriptor {
        media_type: "application/vnd.oci.image.config.v1+json".into(),
        digest: digest(config),
        size: config.len() as u64,
        ..Descriptor::default()
    };
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": config,
        "layers": layers,
    });
    manifest.to_string().into_bytes()
}
