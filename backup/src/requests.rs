//! Backups on request. A connection to a socket in the master's data directory is the request; the response is JSON.

use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::os::{fd::AsRawFd, unix::fs::PermissionsExt};
use std::{io, path::Path};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::archive::Backup;
use crate::error::{Error, Result, at};

const SOCKET: &str = "backup.sock";

/// A backup that was taken on request.
#[derive(Debug, Serialize, Deserialize)]
pub struct Taken {
    #[serde(flatten)]
    pub backup: Backup,
    /// URL of its copy in S3.
    pub uploaded: Option<String>,
    pub upload_error: Option<String>,
}

/// Path of the socket that fits the limit of 108 bytes, wherever the directory is.
fn short_path(dir: &File) -> String {
    format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd())
}

/// Has the running master of a data directory take a backup. Fails with [`Error::Io`] if it doesn't respond.
pub async fn request(data_dir: &Path) -> Result<Taken> {
    let exchange = async {
        let (dir, mut text) = (File::open(data_dir)?, Vec::new());
        UnixStream::connect(short_path(&dir)).await?.read_to_end(&mut text).await?;
        io::Result::Ok(serde_json::from_slice::<Result<Taken, String>>(&text)?)
    };
    exchange.await.map_err(at("no response at", &data_dir.join(SOCKET)))?.map_err(Error::Invalid)
}

/// The master's end. The socket is deleted on drop.
pub(crate) struct Listener {
    dir: File,
    socket: UnixListener,
}

impl Listener {
    /// Replaces a stale socket: the caller's store has locked the directory.
    pub(crate) fn bind(data_dir: &Path) -> io::Result<Self> {
        let dir = File::open(data_dir)?;
        let _ = fs::remove_file(short_path(&dir));
        let socket = UnixListener::bind(short_path(&dir))?;
        fs::set_permissions(short_path(&dir), Permissions::from_mode(0o600))?;
        Ok(Self { dir, socket })
    }

    /// Waits for a request, and responds with the result of `taking`.
    pub(crate) async fn respond(
        &self,
        taking: impl Future<Output = Result<Taken>>,
    ) -> io::Result<()> {
        let (mut connection, _) = self.socket.accept().await?;
        let response = serde_json::to_vec(&taking.await.map_err(|error| stdx::chain(&error)))?;
        // The command may have been interrupted.
        let _ = connection.write_all(&response).await;
        Ok(())
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let _ = fs::remove_file(short_path(&self.dir));
    }
}
