//! Images that come from no registry.
//!
//! The node image stays in the node's own store, where it takes no space. Its containers run from an empty image of the
//! engine, with the files mounted into it.

use crate::error::Doing;
use crate::image::{self, Store, node_binary, reference};
use crate::{Config, ContainerConfig, Error, Image, Mount, Result, engine};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::{fs, io};
use tokio::sync::OnceCell;

/// A pause image made of the machine's static busybox, for engines that reach no registry.
pub const PAUSE_IMAGE: &str = "trireme.invalid/pause:1";
pub(super) const EMPTY_IMAGE: &str = "trireme.invalid/empty:1";

pub(super) struct NodeImage {
    config: Config,
    /// The image and the directories of its layers.
    created: OnceCell<(image::Record, Vec<PathBuf>)>,
}

impl NodeImage {
    pub(super) fn new(config: &Config) -> Self {
        Self { config: config.clone(), created: OnceCell::new() }
    }

    /// Returns the image if the name denotes it. The first such call creates it, and deletes earlier ones that are
    /// not `used`.
    pub(super) async fn resolve(
        &self,
        name: &str,
        used: impl FnOnce() -> Vec<String>,
    ) -> Result<Option<Image>> {
        if !is_node_image(name) {
            return Ok(None);
        }
        let (config, used) = (self.config.clone(), used().into_iter().collect());
        let create = move || {
            let store = Store::open(&config.images())?;
            let program = config.shim.first().map(PathBuf::from).unwrap_or_default();
            let id = store.create_binary_image(&program, &used)?.id;
            let record =
                store.resolve(&id).ok_or_else(|| Error::NotFound(format!("image {id}")))?;
            let layers = store.lower_dirs(&record);
            Ok((record, layers))
        };
        let (record, _) = self.created.get_or_try_init(|| engine::blocking(create)).await?;
        Ok(Some(record.image.clone()))
    }

    /// Adds files and entrypoint to a container of this image, and returns the image. Call [`Self::resolve`] first.
    pub(super) fn apply(&self, container: &mut ContainerConfig) -> Result<Option<Image>> {
        let created = self.created.get().filter(|_| is_node_image(&container.image));
        let Some((record, layers)) = created else { return Ok(None) };
        if container.command.is_empty() {
            container.command = record.config.entrypoint.clone().unwrap_or_default();
        }
        for layer in layers {
            mount_files(layer, Path::new("/"), &mut container.mounts)
                .doing(|| format!("read {}", layer.display()))?;
        }
        Ok(Some(record.image.clone()))
    }
}

fn is_node_image(name: &str) -> bool {
    reference::parse(name).is_ok_and(|name| node_binary::is_reserved(&name))
}

/// Adds a mount for each file below `dir` that no volume hides.
fn mount_files(dir: &Path, target: &Path, mounts: &mut Vec<Mount>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let target = target.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            mount_files(&entry.path(), &target, mounts)?;
        } else if !mounts.iter().any(|mount| target.starts_with(&mount.target)) {
            mounts.push(Mount {
                source: Some(entry.path()),
                target,
                read_only: true,
                ..Mount::default()
            });
        }
    }
    Ok(())
}

pub(super) fn empty_archive() -> io::Result<Vec<u8>> {
    archive(EMPTY_IMAGE, &tar(&[("tmp/", 0o1777, &[])])?, &[])
}

pub(super) fn pause_archive() -> io::Result<Vec<u8>> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let busybox = std::env::split_paths(&path).find_map(|dir| fs::read(dir.join("busybox")).ok());
    let busybox = busybox
        .ok_or_else(|| io::Error::other("busybox is missing: apt-get install busybox-static"))?;
    // While a shell waits for its child, it reaps all others.
    let command = ["/busybox", "sh", "-c", "while :; do /busybox sleep 999999999; done", "pause"];
    archive(PAUSE_IMAGE, &tar(&[("busybox", 0o755, &busybox)])?, &command)
}

/// An image of one layer in the format of `docker save`.
fn archive(name: &str, layer: &[u8], entrypoint: &[&str]) -> io::Result<Vec<u8>> {
    let config = json!({
        "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        "os": "linux",
        "config": {"Entrypoint": entrypoint},
        "rootfs": {"type": "layers", "diff_ids": [registry::digest(layer)]},
    });
    let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]);
    tar(&[
        ("config.json", 0o644, config.to_string().as_bytes()),
        ("layer.tar", 0o644, layer),
        ("manifest.json", 0o644, manifest.to_string().as_bytes()),
    ])
}

/// Packs entries by name, mode and content. The name of a directory ends with a slash.
fn tar(entries: &[(&str, u32, &[u8])]) -> io::Result<Vec<u8>> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, mode, content) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(if name.ends_with('/') {
            tar::EntryType::Directory
        } else {
            tar::EntryType::Regular
        });
        header.set_size(content.len() as u64);
        header.set_mode(*mode);
        header.set_uid(0);
        header.set_gid(0);
        builder.append_data(&mut header, name, *content)?;
    }
    builder.into_inner()
}
