//! Errors of a runtime. Their texts appear in the status of pods.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The sandbox, container or image does not exist.
    #[error("{0} not found")]
    NotFound(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The container is in the wrong state for the call.
    #[error("container {id} is {state}, not {wanted}")]
    State {
        id: String,
        /// Current state.
        state: &'static str,
        /// Required state.
        wanted: &'static str,
    },
    /// An image archive is invalid.
    #[error("image archive {archive}: {reason}")]
    Archive {
        /// File name of the archive.
        archive: String,
        reason: String,
    },
    #[error("failed to pull and unpack image {image:?}: {doing}")]
    Pull {
        /// Full reference of the image.
        image: String,
        /// Failed step.
        doing: String,
        source: registry::Error,
    },
    /// The OCI runtime returned an error.
    #[error("{operation}: {message}")]
    Oci {
        /// Failed operation.
        operation: &'static str,
        /// Error message of the runtime.
        message: String,
    },
    /// This machine or configuration lacks a required feature.
    #[error("{0}")]
    Unsupported(String),
    /// A system call failed.
    #[error("{doing}")]
    Io {
        /// Failed operation, with the path.
        doing: String,
        source: io::Error,
    },
    /// The shim of a container exited or sent an invalid response.
    #[error("shim of container {id}: {reason}")]
    Shim {
        /// Id of the container.
        id: String,
        reason: String,
    },
    /// The engine does not respond. Its containers may be running.
    #[error("container runtime is down: no response on unix://{}: {reason}", socket.display())]
    Unavailable { socket: std::path::PathBuf, reason: String },
    /// The engine has rejected a call with this message.
    #[error("{0}")]
    Engine(String),
    /// An operation timed out.
    #[error("{0} took too long")]
    Timeout(&'static str),
}

impl Error {
    /// The error for a RuntimeClass handler that this node does not have, in containerd's words.
    pub(crate) fn no_handler(handler: &str) -> Self {
        let reason = format!("no runtime for {handler:?} is configured");
        Self::Unsupported(format!("failed to get sandbox runtime: {reason}"))
    }

    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::NotFound(_))
    }
}

/// Adds the failed operation to a system error.
pub(crate) trait Doing<T> {
    fn doing(self, doing: impl FnOnce() -> String) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Doing<T> for Result<T, E> {
    fn doing(self, doing: impl FnOnce() -> String) -> Result<T, Error> {
        self.map_err(|error| Error::Io { doing: doing(), source: error.into() })
    }
}
