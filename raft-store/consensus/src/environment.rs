//! Replaceable surroundings of a member: the network to its peers and the disk under its log.
//!
//! By default these are sockets and files of the operating system. The deterministic simulation
//! brings its own.

use std::{fmt, io, sync::Arc};

use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};

/// Network and log disk of a member.
#[derive(Debug, Clone, Default)]
pub struct Environment {
    /// Opens connections to peers; `None` is the operating system.
    pub network: Option<Arc<dyn Network>>,
    /// Stores the log; `None` is files in the data directory.
    pub disk: Option<Arc<dyn LogDisk>>,
}

/// A connection, encrypted or not.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Opens connections.
pub trait Network: fmt::Debug + Send + Sync {
    /// Connects to a port of a host. Fails with [`io::ErrorKind::ConnectionRefused`] when the host
    /// is up and nothing listens on the port; does not complete when the host is down.
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Io>>>;
}

/// One change of a [`LogDisk`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Write {
    /// Sets the value of a key.
    Put(Vec<u8>, Vec<u8>),
    /// Deletes a key.
    Delete(Vec<u8>),
    /// Deletes the keys from the first, inclusive, to the second, exclusive.
    DeleteRange(Vec<u8>, Vec<u8>),
}

/// Callback of [`LogDisk::visit`]. It returns whether to continue.
pub type Visit<'a> = &'a mut dyn FnMut(&[u8]) -> io::Result<bool>;

/// Storage of the Raft log: an ordered map of bytes.
///
/// Log entries have keys of `l` and the index as eight big-endian bytes; all other keys begin with
/// other letters. Entries are read by [`last`](Self::last) and [`visit`](Self::visit) only, other
/// keys by [`get`](Self::get) only.
pub trait LogDisk: fmt::Debug + Send + Sync {
    /// Returns the value of a key.
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>>;
    /// Returns the last key that is not above `upto`, and its value.
    fn last(&self, upto: &[u8]) -> io::Result<Option<(Vec<u8>, Vec<u8>)>>;
    /// Calls `visit` with the values of the keys in `[from, to)`, in order.
    fn visit(&self, from: &[u8], to: &[u8], visit: Visit<'_>) -> io::Result<()>;
    /// Writes all changes or none. Readers see them at once.
    ///
    /// With `sync`, these changes and all earlier ones are durable when the future completes.
    /// Without it, a crash may undo them. Only the log's writer calls this, from a thread of its
    /// own: an implementation may block.
    fn write<'a>(&'a self, writes: &'a [Write], sync: bool) -> BoxFuture<'a, io::Result<()>>;
}
