//! Errors at startup, and the Status of storage errors and unknown paths.

use api::status::Status;

use crate::storage;

/// Error that prevents the server from starting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The listening address can't be bound.
    #[error("cannot listen on {address}")]
    Listen { address: std::net::SocketAddr, source: std::io::Error },
    /// The serving certificate, its key or the client CA is invalid.
    #[error("cannot load the serving certificate")]
    Tls(#[from] stdx::tls::Error),
    /// A key for ServiceAccount tokens is invalid.
    #[error("cannot load the token key {path}: {why}")]
    Key { path: String, why: String },
    /// A configuration file of authentication or authorization is invalid.
    #[error("{path}: {why}")]
    File { path: String, why: String },
    /// The configuration of authentication or authorization is invalid.
    #[error("{0}")]
    Access(String),
    /// The static token file is invalid.
    #[error("cannot load the token file {path}: {why}")]
    TokenFile { path: String, why: String },
    /// The configuration of encryption at rest is invalid.
    #[error(transparent)]
    Encryption(#[from] storage::encryption::config::Error),
    /// The audit policy or a backend for audit events is invalid.
    #[error("{0}")]
    Audit(String),
}

impl From<storage::Error> for Status {
    fn from(error: storage::Error) -> Self {
        match error {
            storage::Error::Compacted => {
                let text = "The resourceVersion for the provided list is too old.";
                Status::new(410, "Expired", text)
            }
            storage::Error::Future => Status::new(504, "Timeout", &error.to_string()),
            storage::Error::TooLarge(text) => Status::new(500, "", &text),
            // The write may have happened. A retryable error would make clients create objects twice.
            storage::Error::Timeout(text) => Status::new(500, "", &text),
            storage::Error::Unavailable(text) => {
                let mut status = Status::new(503, "ServiceUnavailable", &text);
                status.set_retry_after(1);
                status
            }
            storage::Error::Other(text) => Status::internal(&text),
        }
    }
}

/// 404 for an unknown path in a served group.
pub(crate) fn no_such_resource() -> Status {
    Status::new(404, "NotFound", "the server could not find the requested resource")
}

/// 503 for a request that can't be decided because a read of the store has failed. Clients would take a 401, 403 or 404
/// for final. The cause is only logged, because the client may be unknown.
pub(crate) fn failed_read(purpose: &str, error: &storage::Error) -> Status {
    tracing::warn!(%error, purpose, "read of the store failed");
    Status::new(
        503,
        "ServiceUnavailable",
        &format!("{purpose} failed: the store could not be read"),
    )
}
