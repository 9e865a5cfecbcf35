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

/// Explains the failed creation of a table that checks sources: for an unknown expression, the kernel says only ENOENT.
pub(crate) fn name_module(mut error: nftables::Error) -> nftables::Error {
    if error.source.kind() == std::io::ErrorKind::NotFound {
        error.action.push_str(" (run `modprobe nft_fib_inet`, or set --network-policy=false)");
    }
    error
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{NotFound, PermissionDenied};

    #[test]
    fn only_an_unknown_expression_names_the_module() {
        for (kind, expected) in [(NotFound, true), (PermissionDenied, false)] {
            let error = nftables::Error { action: "add a rule".into(), source: kind.into() };
            assert_eq!(super::name_module(error).to_string().contains("nft_fib_inet"), expected);
        }
    }
}
