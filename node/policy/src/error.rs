//! Errors of this crate.

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Netlink(#[from] nftables::Error),
    #[error("list the addresses of the node")]
    Addresses(#[source] nix::Error),
    #[error("list the network policies of the namespace")]
    List(#[source] Box<client::Error>),
    #[error("no API server has listed the network policies of the namespace")]
    ListTimeout,
    /// The rules of a Pod are not in place, for this reason.
    #[error("{0}")]
    Pending(String),
}
