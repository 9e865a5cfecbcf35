//! Flags and start of the master's directory of manifests.

use client::Client;
use std::path::{Path, PathBuf};
use stdx::Shutdown;
use tokio::task::JoinHandle;

#[derive(Debug, clap::Args)]
pub(super) struct ManifestFlags {
    /// Directory of manifests that this master applies to the cluster [default: `server/manifests` in --data-dir].
    #[arg(long, value_name = "DIR")]
    manifests_dir: Option<PathBuf>,
}

impl ManifestFlags {
    pub(super) fn start(
        &self,
        data_dir: &Path,
        master: &str,
        client: Client,
        shutdown: Shutdown,
    ) -> JoinHandle<()> {
        let path = self.manifests_dir.clone().unwrap_or_else(|| data_dir.join("server/manifests"));
        // A master with a full disk must still start.
        if !path.exists()
            && let Err(error) = stdx::file::create_private_dir(&path)
        {
            tracing::warn!(path = %path.display(), %error, "failed to create the directory of manifests");
        }
        stdx::task::spawn(
            "manifests",
            controllers::manifests::run(path, master.into(), client, shutdown),
        )
    }
}
