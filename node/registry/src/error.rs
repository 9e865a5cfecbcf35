//! Errors of image pulls. The texts are those of containerd, because users and tools search for
//! them.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An image reference is invalid.
    #[error("{0}")]
    Reference(String),
    /// A configuration or credential file is invalid.
    #[error("{0}")]
    Config(String),
    /// The registry does not have the manifest or blob.
    #[error("{0}: not found")]
    NotFound(String),
    /// The registry rejects the credential, or requires one.
    #[error(
        "pull access denied, repository does not exist or may require authorization: server message: {0}"
    )]
    Denied(String),
    /// The registry returned another error status.
    #[error("unexpected status from {method} request to {url}: {status}")]
    Status {
        /// HTTP method of the request.
        method: &'static str,
        /// URL of the request, without the query.
        url: String,
        status: http::StatusCode,
    },
    /// Connecting to the registry failed, or the connection was interrupted.
    #[error("failed to do request: {method} {url:?}")]
    Transport {
        /// HTTP method of the request.
        method: &'static str,
        /// URL of the request, without the query.
        url: String,
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The content does not match its digest, or is not an image.
    #[error("{0}")]
    Content(String),
}

impl Error {
    /// Whether the registry is unavailable, so that another server may be tried.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Transport { .. } => true,
            Self::Status { status, .. } => {
                status.is_server_error() || matches!(status.as_u16(), 408 | 429)
            }
            _ => false,
        }
    }
}
