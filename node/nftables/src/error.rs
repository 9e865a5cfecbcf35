//! Error of a netlink request.

/// A request to the kernel failed.
#[derive(Debug, thiserror::Error)]
#[error("{action}")]
pub struct Error {
    /// Attempted change.
    pub action: String,
    pub source: std::io::Error,
}
