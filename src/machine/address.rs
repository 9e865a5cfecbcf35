//! Detects the address of this machine that others can reach.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// An address reserved for documentation (RFC 5737), routed by the default route.
const DOCUMENTATION_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Source address of packets to another machine, or of the default route without one; `None` without a route. Sends
/// nothing.
pub(crate) fn source_address(other: Option<IpAddr>) -> Option<IpAddr> {
    let other = other
        .filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
        .unwrap_or(DOCUMENTATION_ADDRESS);
    let any = if other.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(SocketAddr::new(other, 9)).ok()?;
    let own = socket.local_addr().ok()?.ip();
    (!own.is_loopback() && !own.is_unspecified()).then_some(own)
}

/// Whether services of this machine can listen on an address.
pub(crate) fn is_own(address: IpAddr) -> bool {
    UdpSocket::bind((address, 0)).is_ok()
}

/// Whether a TCP port accepts connections.
pub(super) async fn accepts_connections(address: SocketAddr) -> bool {
    let connecting = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::TcpStream::connect(address));
    matches!(connecting.await, Ok(Ok(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detected_address_is_never_loopback() {
        assert!(source_address(None).is_none_or(|ip| !ip.is_loopback()));
        assert!(
            source_address(Some(Ipv4Addr::LOCALHOST.into())).is_none_or(|ip| !ip.is_loopback())
        );
    }
}
