//! Reasons for which a Pod doesn't get its devices.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("could not find ResourceClaim \"{namespace}/{name}\"")]
    MissingClaim { namespace: String, name: String },
    /// A claim or class is missing or faulty: no node will do.
    #[error("{0}")]
    Invalid(String),
    /// The node has too few devices.
    #[error("{0}")]
    Shortage(String),
    #[error("resourceclaim {0} is allocated to devices that the node can't reach")]
    Elsewhere(String),
    #[error("timed out trying to allocate devices")]
    Timeout,
    /// The cluster has changed since the plan was made.
    #[error("{0}")]
    Outdated(String),
    #[error(transparent)]
    Request(#[from] client::Error),
}
