//! Streams a snapshot in etcd's format, followed by its SHA-256.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use proto::etcdserverpb::SnapshotResponse;
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::{Error, Handle, snapshot_file, state::directory::EXPORT_PREFIX};

/// Size of a message.
const CHUNK_BYTES: usize = 32 << 10;
/// Messages that are read before the network is ready.
const READ_AHEAD_CHUNKS: usize = 16;

/// A file that is deleted on drop.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.0) {
            tracing::debug!(%error, "snapshot file not removed");
        }
    }
}

type Answer = Result<SnapshotResponse, Status>;

/// Writes the snapshot to a temporary file, then streams it.
pub(super) async fn stream(handle: &Handle) -> Result<BoxStream<'static, Answer>, Error> {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    let name = format!("{EXPORT_PREFIX}{}-{number}.db", std::process::id());
    let path = handle.inner.config.data_dir.join("store").join(name);
    let about = snapshot_file::ClusterInfo {
        status: handle.status(),
        members: handle.inner.membership.list(),
    };
    let state = handle.inner.state();
    let writing = tokio::task::spawn_blocking(move || {
        let file = Temporary(path);
        snapshot_file::write(&state, &about, &file.0).map(|()| file)
    });
    let file = match writing.await {
        Ok(Ok(file)) => file,
        Ok(Err(error)) => return Err(Error::Internal(format!("writing a snapshot: {error}"))),
        Err(panic) => return Err(Error::Internal(panic.to_string())),
    };
    let (out, responses) = mpsc::channel(READ_AHEAD_CHUNKS);
    tokio::task::spawn_blocking(move || {
        if let Err(error) = send(&file, &out) {
            // The client may have disconnected first.
            let _ = out.blocking_send(Err(Status::internal(error.to_string())));
        }
    });
    Ok(ReceiverStream::new(responses).boxed())
}

fn send(file: &Temporary, out: &mpsc::Sender<Answer>) -> io::Result<()> {
    let mut reader = File::open(&file.0)?;
    let mut remaining_bytes = reader.metadata()?.len();
    let mut hash = Sha256::new();
    let mut blobs = 0;
    while remaining_bytes > 0 {
        let mut blob = Vec::with_capacity(CHUNK_BYTES);
        let read = (&mut reader).take(CHUNK_BYTES as u64).read_to_end(&mut blob)? as u64;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        hash.update(&blob);
        remaining_bytes -= read;
        blobs += 1;
        let blob = Bytes::from(blob);
        if !send_response(out, SnapshotResponse { remaining_bytes, blob, ..empty_response() }) {
            return Ok(());
        }
    }
    let blob = Bytes::copy_from_slice(&hash.finalize());
    tracing::debug!(blobs, "snapshot sent");
    send_response(out, SnapshotResponse { remaining_bytes: 0, blob, ..empty_response() });
    Ok(())
}

/// As in etcd, without a header.
fn empty_response() -> SnapshotResponse {
    SnapshotResponse {
        version: snapshot_file::STORAGE_VERSION.to_owned(),
        ..SnapshotResponse::default()
    }
}

fn send_response(out: &mpsc::Sender<Answer>, response: SnapshotResponse) -> bool {
    out.blocking_send(Ok(response)).is_ok()
}
