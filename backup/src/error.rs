//! Errors of backups.

use std::{io, path::Path};

/// Result with this crate's error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Failure to take, read or transfer a backup.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{operation}")]
    Io { operation: String, source: io::Error },
    #[error(transparent)]
    Store(#[from] store::Error),
    /// A backup, setting or request that can't be used.
    #[error("{0}")]
    Invalid(String),
    /// A failed request to the object storage.
    #[error("{0}")]
    S3(String),
}

/// Names the operation and the file in an error.
pub(crate) fn at(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
    let operation = format!("{verb} {}", path.display());
    |source| Error::Io { operation, source }
}

/// Runs file operations outside the executor.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| Error::Invalid(error.to_string()))?
}
