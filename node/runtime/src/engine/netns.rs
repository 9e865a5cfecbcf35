//! TCP connections from within a network namespace.

use crate::error::Doing;
use crate::{Duplex, Result};
use nix::sched::{CloneFlags, setns};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};
use tokio::net::TcpStream;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to a port on the loopback interface of a Pod's namespace; `None` is the node's.
pub async fn connect(netns: Option<PathBuf>, port: u16) -> Result<Box<dyn Duplex>> {
    let stream = match connect_to(netns.clone(), (Ipv4Addr::LOCALHOST, port).into()).await {
        Err(first) => connect_to(netns, (Ipv6Addr::LOCALHOST, port).into()).await.or(Err(first)),
        connected => connected,
    };
    Ok(Box::new(stream.doing(|| format!("connect to port {port} in the pod"))?))
}

pub async fn connect_to(netns: Option<PathBuf>, address: SocketAddr) -> io::Result<TcpStream> {
    let connect = move || {
        if let Some(netns) = netns {
            setns(fs::File::open(netns)?, CloneFlags::CLONE_NEWNET)?;
        }
        std::net::TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)
    };
    let (sender, result) = tokio::sync::oneshot::channel();
    // `setns` affects the thread for good.
    std::thread::Builder::new()
        .name("namespace".into())
        .spawn(move || drop(sender.send(connect())))?;
    let stream = result.await.map_err(io::Error::other)??;
    stream.set_nonblocking(true)?;
    TcpStream::from_std(stream)
}
