//! The addresses that load balancers may get.

use ipnet::{IpAddrRange, IpNet, Ipv4AddrRange, Ipv6AddrRange};
use std::{fmt, net::IpAddr, str::FromStr};
use stdx::{HasFamily, IpFamily};

const MAX_ENTRIES: usize = 256;
/// Ranges without addresses for a host on a network: unspecified, loopback, mapped, link-local and multicast.
const UNUSABLE: [&str; 7] =
    ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/64", "fe80::/10", "ff00::/8"];

/// Addresses, ranges `FIRST-LAST` and CIDRs of both families, separated by commas or lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pool(Vec<(IpAddr, IpAddr)>);

impl Pool {
    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|&(first, last)| (first..=last).contains(&address))
    }

    /// Addresses for Services that request none, in the order of the entries.
    pub(super) fn addresses(&self, family: IpFamily) -> impl Iterator<Item = IpAddr> {
        self.0.iter().filter(move |(first, _)| first.family() == family).flat_map(
            |&(first, last)| {
                let range = match (first, last) {
                    (IpAddr::V4(first), IpAddr::V4(last)) => {
                        IpAddrRange::from(Ipv4AddrRange::new(first, last))
                    }
                    (IpAddr::V6(first), IpAddr::V6(last)) => Ipv6AddrRange::new(first, last).into(),
                    _ => unreachable!("a range has one family"),
                };
                range.filter(move |address| first == last || !is_edge_of_subnet(*address))
            },
        )
    }
}

/// Whether this is the network, broadcast or router anycast address of a subnet of the usual size.
fn is_edge_of_subnet(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => matches!(address.octets(), [.., 0 | 255]),
        IpAddr::V6(address) => matches!(address.segments(), [.., 0, 0, 0, 0]),
    }
}

/// Entries of a list with commas or lines.
pub(super) fn entries(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', '\n']).map(str::trim).filter(|entry| !entry.is_empty())
}

/// Bounds of `FIRST-LAST`, or of a single value.
pub(super) fn bounds<T: FromStr>(entry: &str) -> Option<(T, T)> {
    let (first, last) = entry.split_once('-').unwrap_or((entry, entry));
    first.trim().parse().ok().zip(last.trim().parse().ok())
}

fn range(entry: &str) -> Result<(IpAddr, IpAddr), String> {
    let (first, last) = match entry.parse::<IpNet>() {
        // Often meant as one address with its subnet, whose other addresses belong to other machines.
        Ok(net) if net != net.trunc() => {
            return Err(format!(
                "{entry:?} has host bits set: write {} or {}",
                net.addr(),
                net.trunc()
            ));
        }
        Ok(net) => (net.network(), net.broadcast()),
        Err(_) => bounds(entry)
            .ok_or_else(|| format!("{entry:?} is not an address, a range FIRST-LAST or a CIDR"))?,
    };
    if first.family() != last.family() {
        return Err(format!("{entry:?} mixes IPv4 and IPv6"));
    }
    if first > last {
        return Err(format!("{entry:?} ends before it begins"));
    }
    let mut unusable = UNUSABLE.iter().flat_map(|net| net.parse::<IpNet>());
    match unusable.find(|net| first <= net.broadcast() && net.network() <= last) {
        Some(net) => Err(format!("{entry:?} overlaps the reserved range {net}")),
        None => Ok((first, last)),
    }
}

impl FromStr for Pool {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match entries(text).count() {
            1..=MAX_ENTRIES => entries(text).map(range).collect::<Result<_, _>>().map(Self),
            count => Err(format!("a pool has 1 to {MAX_ENTRIES} entries, not {count}")),
        }
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<_> = self.0.iter().map(|(first, last)| format!("{first}-{last}")).collect();
        f.write_str(&ranges.join(","))
    }
}
