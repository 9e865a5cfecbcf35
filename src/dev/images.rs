//! Images of a dev cluster: the demo image, built from Debian's busybox-static without a registry, and the archives
//! given with `--import`.

use anyhow::{Context, Result, bail};
use runtime::image::Store;
use std::path::{Path, PathBuf};

use super::engines;
use super::layout::{Cluster, Dir};
use crate::node;

/// Installation paths of Debian's package busybox-static.
const BUSYBOX_PATHS: [&str; 2] = ["/bin/busybox", "/usr/bin/busybox"];

/// Builds the demo image and imports it on every node.
pub(super) async fn import_demo(dir: &Dir, cluster: &Cluster) -> Result<()> {
    if cluster.simulated() {
        return Ok(());
    }
    let Some(busybox) = BUSYBOX_PATHS.iter().map(Path::new).find(|path| path.exists()) else {
        bail!(
            "busybox, which the demo image needs, is not installed: apt-get install busybox-static"
        );
    };
    let demo = dir.file("demo-image.tar");
    if !demo.exists() {
        // Beside the start of the first master.
        let demo = demo.clone();
        let built =
            tokio::task::spawn_blocking(move || runtime::image::build_busybox(busybox, &demo));
        built.await?.context("building the demo image")?;
    }
    import(dir, cluster, &[demo]).await
}

/// Imports archives on all nodes concurrently.
pub(super) async fn import(dir: &Dir, cluster: &Cluster, archives: &[PathBuf]) -> Result<()> {
    if cluster.simulated() || archives.is_empty() {
        return Ok(());
    }
    let nodes = cluster.nodes().map(|host| async move {
        let config = node::runtime_config(
            &host.name,
            &dir.host(&host.name).join("data"),
            &dir.run_dir(),
            &format!("{}/{}", dir.cgroup(), host.name),
        );
        if let Some(engine) = engines::of(dir, cluster, host) {
            let config = runtime::Config { endpoint: Some(engine.socket()), ..config };
            let images = runtime::open(&engine.driver, config)?;
            for archive in archives {
                let imported = images.import_image(archive).await;
                imported.with_context(|| format!("importing {}", archive.display()))?;
            }
            return Ok(());
        }
        let archives = archives.to_vec();
        // Opens only the image store: an agent may be running.
        tokio::task::spawn_blocking(move || {
            let store = Store::open(&config.images())?;
            for archive in archives {
                let imported = store.import(&archive);
                imported.with_context(|| format!("importing {}", archive.display()))?;
            }
            Ok(())
        })
        .await?
    });
    futures::future::try_join_all(nodes).await.map(drop)
}
