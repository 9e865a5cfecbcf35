//! Errors of the pod network.

use std::{io, net::IpAddr, path::PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid; the text says what to change.
    #[error("pod network: {0}")]
    Config(String),
    /// All addresses of the node's pod range are in use.
    #[error("no free address in pod range {0}")]
    Exhausted(ipnet::IpNet),
    /// A netlink request failed.
    #[error("pod network: {action}")]
    Netlink {
        /// Attempted change.
        action: String,
        source: rtnetlink::Error,
    },
    /// A file or namespace operation failed.
    #[error("pod network: {action} {}", path.display())]
    Io {
        /// Attempted operation.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A required interface does not exist.
    #[error("no interface {0}")]
    NoLink(String),
    /// No interface of this host has the node's address.
    #[error("no interface carries the node address {0}")]
    NoNodeAddress(IpAddr),
    /// There is no usable CNI configuration.
    #[error("cni plugin not initialized: {0}")]
    NoPlugins(String),
    /// A call of a CNI plugin failed.
    #[error("plugin type={plugin:?} failed ({command}): {message}")]
    Plugin { plugin: String, command: &'static str, message: String },
    /// The thread that enters a network namespace failed.
    #[error("helper thread in a network namespace failed")]
    Thread,
}

impl Error {
    /// Adds the attempted change to an error of the kernel.
    pub(crate) fn netlink(action: impl Into<String>) -> impl FnOnce(rtnetlink::Error) -> Self {
        let action = action.into();
        move |source| Self::Netlink { action, source }
    }

    /// Adds operation and path to an I/O error.
    pub(crate) fn io(
        action: &'static str,
        path: impl Into<PathBuf>,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::Io { action, path, source }
    }
}
