//! Copies of `/etc/passwd` and `/etc/group` of images.
//!
//! The driver resolves users itself, because the engine's rules for groups are not those of Kubernetes, and it doesn't
//! report the result.

use super::Node;
use crate::Result;
use crate::error::Doing;
use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures::{StreamExt, TryStreamExt};
use serde_json::json;
use std::io::Read;
use std::path::{Path, PathBuf};

const FILES: [&str; 2] = ["etc/passwd", "etc/group"];
/// Number of bytes after which the rest of a file is ignored.
const MAX_FILE_BYTES: usize = 1 << 20;
const MAX_LINKS: usize = 8;

pub(super) fn dir(node: &Node, image_id: &str) -> PathBuf {
    node.config.state_dir.join("docker/accounts").join(hex::encode(image_id))
}

/// Returns a directory that has the files at their paths in the image.
pub(super) async fn fetch(node: &Node, image_id: &str) -> Result<PathBuf> {
    let root = dir(node, image_id);
    let _preparing = node.preparing.lock().await;
    if FILES.iter().all(|file| root.join(file).exists()) {
        return Ok(root);
    }
    // The engine reads files only from containers. This one is never started.
    let body =
        json!({"Image": image_id, "Entrypoint": ["none"], "HostConfig": {"NetworkMode": "none"}});
    let id = node.engine.create(&["accounts"], body).await?;
    let copied = async {
        for file in FILES {
            let (bytes, path) =
                (read(node, &id, Path::new("/").join(file)).await?, root.join(file));
            stdx::file::create_private_dir(stdx::file::parent(&path))
                .and_then(|()| stdx::file::replace_unsynced(&path, &bytes, 0o600))
                .doing(|| format!("write {}", path.display()))?;
        }
        Ok(())
    };
    copied.await.and(node.engine.remove(&id).await).map(|()| root)
}

/// Content of a container's file; empty if there is none.
async fn read(node: &Node, id: &str, mut path: PathBuf) -> Result<Vec<u8>> {
    let mut content = Vec::new();
    for _ in 0..MAX_LINKS {
        let archive = download(node, id, &path).await?.unwrap_or_default();
        let mut archive = tar::Archive::new(archive.as_slice());
        let Some(Ok(mut entry)) = archive.entries().ok().and_then(|mut entries| entries.next())
        else {
            break;
        };
        if let Ok(Some(target)) = entry.link_name() {
            path = stdx::file::parent(&path).join(target);
            continue;
        }
        entry
            .read_to_end(&mut content)
            .doing(|| format!("read {} of the image", path.display()))?;
        break;
    }
    Ok(content)
}

async fn download(node: &Node, id: &str, path: &Path) -> Result<Option<Vec<u8>>> {
    let options = DownloadFromContainerOptionsBuilder::new().path(&path.to_string_lossy()).build();
    let download = |docker: bollard::Docker| async move {
        let (mut chunks, mut archive) =
            (docker.download_from_container(id, Some(options)).boxed(), Vec::new());
        while archive.len() < MAX_FILE_BYTES
            && let Some(chunk) = chunks.try_next().await?
        {
            archive.extend_from_slice(&chunk);
        }
        Ok(archive)
    };
    node.engine.find("read the image's users", download).await
}
