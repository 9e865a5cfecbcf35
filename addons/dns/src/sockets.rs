//! Listening sockets, for IPv4 and IPv6 together unless an address is given.

use crate::Error;
use socket2::{Domain, Socket, Type};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, UdpSocket};

const BACKLOG: i32 = 1024;

/// Address and port; no address stands for all.
pub(crate) type Endpoint = (Option<IpAddr>, u16);

/// `owns_port` says that this server has another socket with the port, for other addresses.
pub(crate) fn udp(endpoint: Endpoint, owns_port: bool) -> Result<UdpSocket, Error> {
    let socket = bind(endpoint, Type::DGRAM, owns_port);
    socket.and_then(|socket| UdpSocket::from_std(socket.into())).map_err(failed(endpoint))
}

pub(crate) fn tcp(endpoint: Endpoint, owns_port: bool) -> Result<TcpListener, Error> {
    let listener = bind(endpoint, Type::STREAM, owns_port).and_then(|socket| {
        socket.listen(BACKLOG)?;
        TcpListener::from_std(socket.into())
    });
    listener.map_err(failed(endpoint))
}

fn failed((ip, port): Endpoint) -> impl FnOnce(io::Error) -> Error {
    let address = ip.map_or_else(|| format!(":{port}"), |ip| SocketAddr::new(ip, port).to_string());
    |source| Error::Listen { address, source }
}

fn bind((ip, port): Endpoint, kind: Type, owns_port: bool) -> io::Result<Socket> {
    let bind = |ip: IpAddr| -> io::Result<Socket> {
        let address = SocketAddr::new(ip, port);
        let socket = Socket::new(Domain::for_address(address), kind, None)?;
        if ip.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_nonblocking(true)?;
        socket.set_reuse_address(kind == Type::STREAM)?;
        // The first socket of a port fails if another process has it. Later ones share the port, so
        // that a reload opens its sockets before it closes any.
        socket.set_reuse_port(owns_port)?;
        socket.bind(&address.into())?;
        socket.set_reuse_port(true)?;
        Ok(socket)
    };
    match bind(ip.unwrap_or(Ipv6Addr::UNSPECIFIED.into())) {
        // The kernel has no IPv6.
        Err(error) if ip.is_none() && error.kind() != io::ErrorKind::AddrInUse => {
            bind(Ipv4Addr::UNSPECIFIED.into())
        }
        bound => bound,
    }
}
