//! Pulls an image: first its manifest from the registry, then all layers in parallel. Each layer is
//! unpacked during its download.
//!
//! ```text
//! registry ─▶ network task ─▶ blob file, digest, decompression ─▶ digest, files   (per layer)
//! ```

use super::access::{Access, ActivePull};
use super::manifest::{
    self, Config, Descriptor, Document, MAX_DEPTH, MAX_DOCUMENT_BYTES, chain_ids,
};
use super::{Record, Store, layer_name, layers, node_binary, reference};
use crate::{Error, Image, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use registry::{Credential, Endpoint, Hosts, Keyring, Reference, Repository};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

/// Maximum number of concurrent layer downloads, for all pulls together.
pub(super) const MAX_CONCURRENT_LAYERS: usize = 4;
/// Maximum number of downloaded chunks of a layer that wait for the disk.
const QUEUED_CHUNKS: usize = 32;
/// Maximum number of attempts for a pull whose layers another process removes.
const MAX_PULL_ATTEMPTS: usize = 3;

/// Parameters of an image pull.
#[derive(Clone, Debug, Default)]
pub struct Pull {
    /// Reference of the image.
    pub image: String,
    /// Credential for the image's registry.
    pub credential: Option<Credential>,
    /// Access keys that are recorded for the image when the registry accepts the credential.
    pub keys: Vec<String>,
    /// Configuration of registry hosts: mirrors and certificates.
    pub hosts: Hosts,
    pub mirrors: Keyring,
    /// Other nodes that may have blobs of the image.
    pub peers: Vec<Endpoint>,
    /// Whether `peers` may resolve a tag when the registry is unavailable.
    pub peers_resolve: bool,
}

/// A running pull.
struct Job<'a> {
    store: &'a Arc<Store>,
    repository: Repository,
    access: Access,
    /// Held until the image is in the index.
    active: Option<Arc<ActivePull>>,
}

impl Store {
    /// Pulls an image. Existing blobs are not downloaded again, but the registry is always asked,
    /// because its response shows that the credential grants access to the image.
    pub async fn pull(self: &Arc<Self>, pull: Pull) -> Result<Image> {
        let reference = reference::parse(&pull.image)?;
        let name = reference.to_string();
        if node_binary::is_reserved(&reference) {
            return self.binary_image();
        }
        let access = Access::new(reference.name(), pull.keys, pull.credential.as_ref());
        let failed = |doing: String| {
            let image = name.clone();
            move |source| Error::Pull { image, doing, source }
        };
        let endpoints = pull.hosts.endpoints(&reference.registry);
        let repository = Repository {
            endpoints: endpoints.map_err(failed("failed to find its registry".into()))?,
            reference: reference.clone(),
            peers: pull.peers,
            peers_resolve: pull.peers_resolve,
            credential: pull.credential,
            mirrors: pull.mirrors,
            connections: self.registry_connections.clone(),
            authorized: Mutex::default(),
            unreachable: Mutex::default(),
        };
        let digest = repository.resolve().await;
        let digest = digest.map_err(failed(format!("failed to resolve reference {name:?}")))?;
        let mut job = Job { store: self, repository, access, active: None };
        for _ in 0..MAX_PULL_ATTEMPTS {
            // The digest alone is not sufficient: the image may come from another repository, to
            // which the pod has no access.
            let known = self.resolve_complete(&format!("{}@{digest}", reference.name()));
            let known = known.filter(|known| known.image.access.contains_key(&reference.name()));
            let record = match known {
                Some(known) => known,
                None => match job.fetch(&digest).await {
                    // A node may have sent a damaged blob.
                    Err(registry::Error::Content(_)) if !job.repository.peers.is_empty() => {
                        job.repository.peers.clear();
                        job.fetch(&digest).await
                    }
                    fetched => fetched,
                }
                .map_err(failed("failed to copy".into()))?,
            };
            let record = set_names(record, &reference, &digest, &job.access.keys);
            let store = self.clone();
            let added = spawn_blocking(move || store.add(record)).await;
            if let Some(image) = added.map_err(|_| Error::Invalid("the pull panicked".into()))?? {
                return Ok(image);
            }
        }
        Err(Error::Invalid(format!("layers of {name} were deleted repeatedly during the pull")))
    }
}

/// Sets the names and access keys of a pulled image, replacing those of other repositories.
fn set_names(mut record: Record, reference: &Reference, digest: &str, keys: &[String]) -> Record {
    record.image.imported = false;
    record.image.access = [(reference.name(), keys.iter().cloned().collect())].into();
    record.image.digests = vec![format!("{}@{digest}", reference.name())];
    record.image.tags =
        reference.digest.is_none().then(|| reference.to_string()).into_iter().collect();
    record
}

/// The error for invalid content.
fn invalid_content(reason: impl Into<String>) -> registry::Error {
    registry::Error::Content(reason.into())
}

/// The error for a local failure.
fn local_failure(error: &Error) -> registry::Error {
    invalid_content(stdx::chain(error))
}

fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> registry::Result<T> {
    serde_json::from_slice(bytes)
        .map_err(|error| invalid_content(format!("{what} is not valid: {error}")))
}

impl Job<'_> {
    /// Downloads and unpacks an image by the digest of its manifest or index.
    async fn fetch(&mut self, top: &str) -> registry::Result<Record> {
        let mut blobs = Vec::new();
        let mut digest = top.to_owned();
        let mut document = Document::default();
        for depth in 0..MAX_DEPTH {
            document = parse("manifest", &self.manifest(&digest, depth == 0).await?)?;
            blobs.push(digest.clone());
            let Some(manifests) = &document.manifests else { break };
            let selected = manifest::select_platform(manifests);
            let selected = selected.map_err(|_| {
                let platform = manifest::architecture();
                invalid_content(format!(
                    "no match for platform in manifest: linux/{platform}: not found"
                ))
            })?;
            digest.clone_from(&selected.digest);
        }
        let config = document
            .config
            .ok_or_else(|| invalid_content("the manifest does not describe an image"))?;
        let blobs_of = |one: &Descriptor| (one.digest.clone(), one.size);
        self.active = Some(self.store.share_active_pull(ActivePull {
            access: self.access.clone(),
            blobs: document.layers.iter().chain([&config]).map(blobs_of).collect(),
        }));
        let bytes = self.config(&config).await?;
        let parsed: Config = parse("image configuration", &bytes)?;
        let diff_ids = parsed.rootfs.diff_ids;
        if diff_ids.len() != document.layers.len() {
            return Err(invalid_content("configuration and manifest list different layers"));
        }
        let chain = chain_ids(&diff_ids);
        let layers = document.layers.iter().zip(&diff_ids).zip(&chain);
        let layers = layers.map(|((layer, diff_id), id)| self.layer(layer, diff_id, id));
        let unpacked = futures::future::try_join_all(layers).await?;
        let dir = self.store.layers();
        let placed = spawn_blocking(move || layers::install(&dir, &chain, unpacked)).await;
        let placed = placed.map_err(|_| invalid_content("unpacking panicked"))?;
        blobs.push(config.digest.clone());
        blobs.extend(document.layers.iter().map(|layer| layer.digest.clone()));
        let run = parsed.config.unwrap_or_default();
        let image = Image {
            id: config.digest,
            digest: digest.clone(),
            size: document
                .layers
                .iter()
                .map(|layer| layer.size)
                .fold(config.size, u64::saturating_add),
            user: run.user.clone(),
            ..Image::default()
        };
        let layers = placed.map_err(|error| local_failure(&error))?;
        Ok(Record { image, layers, config: run, manifest: digest, blobs })
    }

    /// Reads a small blob from the store, if this pull may use it.
    fn stored(&self, digest: &str) -> Option<Vec<u8>> {
        self.store.blobs.read(digest).filter(|_| self.store.may_reuse_blob(&self.access, digest))
    }

    /// Returns a manifest or index, from the store if possible. The first one of a pull always
    /// comes from a server, which proves that the server has the image.
    async fn manifest(&self, digest: &str, is_first: bool) -> registry::Result<Vec<u8>> {
        if let Some(bytes) = self.stored(digest).filter(|_| !is_first) {
            return Ok(bytes);
        }
        let found = self.repository.manifest(digest).await?;
        self.store.blobs.write(&found.bytes).map_err(|error| local_failure(&error))?;
        Ok(found.bytes.into())
    }

    async fn config(&self, config: &Descriptor) -> registry::Result<Vec<u8>> {
        if let Some(bytes) = self.stored(&config.digest) {
            return Ok(bytes);
        }
        if config.size > MAX_DOCUMENT_BYTES {
            return Err(invalid_content(format!("image configuration has {} bytes", config.size)));
        }
        let (sender, mut receiver) = mpsc::channel::<Bytes>(QUEUED_CHUNKS);
        let collect = async {
            let mut bytes = Vec::new();
            while let Some(part) = receiver.recv().await {
                bytes.extend_from_slice(&part);
            }
            bytes
        };
        let download = async {
            // Moved into this block, so that it is dropped at the end and the receiver sees the end
            // of the stream.
            let sender = sender;
            self.repository.download(&config.digest, config.size, 0, &sender).await
        };
        let (downloaded, bytes) = tokio::join!(download, collect);
        downloaded?;
        let found = self.store.blobs.write(&bytes).map_err(|error| local_failure(&error))?;
        if found != config.digest {
            return Err(invalid_content(format!("blob {} has digest {found}", config.digest)));
        }
        Ok(bytes)
    }

    /// Downloads and unpacks a layer; returns `None` if it exists. A layer that exists with another
    /// compression is downloaded too, because exports and other nodes need the blob of this image.
    async fn layer(
        &self,
        layer: &Descriptor,
        diff_id: &str,
        id: &str,
    ) -> registry::Result<Option<layers::Unpacked>> {
        let _slot = self.store.downloads.acquire().await;
        let dir = self.store.layers();
        let blob_path =
            self.store.blobs.path(&layer.digest).map_err(|error| local_failure(&error))?;
        let name = layer_name(id);
        let may_reuse_blob = || self.store.may_reuse_blob(&self.access, &layer.digest);
        let has_layer = dir.join(&name).exists() && self.store.may_reuse_layer(&self.access, &name);
        if has_layer && blob_path.exists() && may_reuse_blob() {
            return Ok(None);
        }
        let (blobs, digest) = (self.store.blobs.clone(), layer.digest.clone());
        let blob = spawn_blocking(move || blobs.open_for_download(&digest)).await;
        let mut blob = blob
            .map_err(|_| invalid_content("unpacking panicked"))?
            .map_err(|error| local_failure(&error))?;
        if !may_reuse_blob() {
            blob.withhold().map_err(|error| local_failure(&error))?;
        }
        let (stored, size) = (blob.stored, layer.size);
        let (sender, receiver) = mpsc::channel(QUEUED_CHUNKS);
        let unpacking =
            spawn_blocking(move || layers::unpack(blob.into_reader(size, receiver), &dir));
        let downloaded = self.repository.download(&layer.digest, size, stored, &sender).await;
        let unpacking_failed = sender.is_closed();
        drop(sender);
        let unpacked = unpacking.await.map_err(|_| invalid_content("unpacking panicked"))?;
        // Only the first failure has the cause: the download fails too after unpacking has failed.
        if !unpacking_failed {
            downloaded?;
        }
        let unpacked = unpacked
            .map_err(|error| invalid_content(format!("layer {}: {error}", layer.digest)))?;
        if unpacked.digest != diff_id {
            let reason = format!("layer {diff_id} has digest {}", unpacked.digest);
            return Err(invalid_content(reason));
        }
        Ok(Some(unpacked))
    }
}
