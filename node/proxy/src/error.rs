//! Errors of the service proxy.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A netlink request failed.
    #[error("service proxy: {action}")]
    Netlink {
        /// Attempted change.
        action: String,
        source: io::Error,
    },
    /// The task that sends netlink requests panicked.
    #[error("service proxy: netlink task panicked")]
    Task,
}

impl From<nftables::Error> for Error {
    fn from(error: nftables::Error) -> Self {
        Self::Netlink { action: error.action, source: error.source }
    }
}
