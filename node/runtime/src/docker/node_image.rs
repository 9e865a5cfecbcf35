//! The node image, from which pause containers and addons run.
//!
//! The engine gets only its directories, as the image [`BASE`]. Its files are mounted from the layer in the node's own
//! store, so no start of a new release has to load the binary into the engine.

use super::Node;
use crate::engine::blocking;
use crate::error::Doing;
use crate::image::{Record, Store};
use crate::{Error, Mount, Result};
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures::TryStreamExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

pub(super) const BASE: &str = "trireme.invalid/base:1";

#[derive(Default)]
pub(super) struct NodeImage {
    pub(super) record: Record,
    pub(super) layer: PathBuf,
    /// One for each file.
    pub(super) mounts: Vec<Mount>,
    /// Tar archive of the directories.
    base: Vec<u8>,
}

pub(super) fn has_id(node: &Node, id: &str) -> bool {
    node.node_image.get().is_some_and(|own| own.record.image.id == id)
}

/// Creates the image in the node's store at the first call.
pub(super) async fn get(node: &Node) -> Result<&NodeImage> {
    let create = || {
        let (dir, program) =
            (node.config.images(), node.config.shim.first().cloned().unwrap_or_default());
        let mut used = node.containers.select(|one| Some(one.image_id.clone()));
        used.extend(node.sandboxes.select(|one| Some(one.image_id.clone())));
        blocking(move || {
            let store = Store::open(&dir)?;
            let id = store.create_binary_image(program.as_ref(), &used.into_iter().collect())?.id;
            let record =
                store.resolve(&id).ok_or_else(|| Error::NotFound(format!("image {id}")))?;
            let layer = store.lower_dirs(&record).pop().unwrap_or_default();
            let (mounts, base) = split(&layer).doing(|| format!("read {}", layer.display()))?;
            Ok(NodeImage { record, layer, mounts, base })
        })
    };
    node.node_image.get_or_try_init(create).await
}

/// Like [`get`], and gives the engine the base image, which `docker image prune` may have removed.
pub(super) async fn prepare(node: &Node) -> Result<&NodeImage> {
    let image = get(node).await?;
    let _preparing = node.preparing.lock().await;
    let inspect =
        |docker: bollard::Docker| async move { docker.inspect_image(BASE).await.map(drop) };
    if node.engine.find("inspect image", inspect).await?.is_none() {
        let options = CreateImageOptionsBuilder::new().from_src("-").repo(BASE).build();
        let archive = bollard::body_full(image.base.clone().into());
        let import = |docker: bollard::Docker| {
            docker.create_image(Some(options), Some(archive), None).try_collect::<Vec<_>>()
        };
        node.engine.call("import", import).await?;
    }
    Ok(image)
}

/// Mounts of a layer's files, and an archive of its directories.
fn split(layer: &Path) -> io::Result<(Vec<Mount>, Vec<u8>)> {
    let layer = layer.canonicalize()?;
    let (mut mounts, mut archive, mut pending) =
        (Vec::new(), tar::Builder::new(Vec::new()), vec![PathBuf::new()]);
    while let Some(dir) = pending.pop() {
        for entry in fs::read_dir(layer.join(&dir))? {
            let entry = entry?;
            let path = dir.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                archive.append_dir(&path, entry.path())?;
                pending.push(path);
            } else {
                let target = Path::new("/").join(path);
                mounts.push(Mount {
                    source: Some(entry.path()),
                    target,
                    read_only: true,
                    ..Mount::default()
                });
            }
        }
    }
    Ok((mounts, archive.into_inner()?))
}
