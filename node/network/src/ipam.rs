//! Allocation of pod addresses. A released address is reused as late as possible, because rules and
//! connections on other nodes may still refer to it: first come the addresses that no recent pod had, in
//! turn, then the one that was released first.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet, VecDeque};
use std::net::IpAddr;
use stdx::{HasFamily, IpFamily, PerFamily};

/// Number of releases whose order is kept.
const MAX_RELEASED: usize = 1024;

/// History of allocations, which decides the next address.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Pool {
    last: BTreeMap<IpFamily, IpAddr>,
    /// Oldest first.
    released: VecDeque<IpAddr>,
}

impl Pool {
    /// Allocates an address of each range, never its first or last one. The error is a full range.
    pub fn allocate(
        &mut self,
        ranges: PerFamily<IpNet>,
        used: &HashSet<IpAddr>,
    ) -> Result<PerFamily<IpAddr>, IpNet> {
        let found = ranges.iter().map(|range| self.find(range, used).ok_or(range));
        let found = found.collect::<Result<Vec<_>, _>>()?;
        self.released.retain(|ip| !found.contains(ip));
        self.last.extend(found.iter().map(|ip| (ip.family(), *ip)));
        PerFamily::first_of(found).ok_or(ranges.primary())
    }

    pub fn release(&mut self, ips: PerFamily<IpAddr>) {
        self.released.extend(ips.iter());
        self.released.drain(..self.released.len().saturating_sub(MAX_RELEASED));
    }

    fn find(&self, range: IpNet, used: &HashSet<IpAddr>) -> Option<IpAddr> {
        let is_inner = |ip: &IpAddr| range.network() < *ip && *ip < range.broadcast();
        let is_free = |ip: &IpAddr| is_inner(ip) && !used.contains(ip);
        let last = self.last.get(&range.family()).copied();
        let after_last =
            std::iter::successors(last, |ip| Some(successor(*ip))).take_while(is_inner);
        let recent: HashSet<_> = self.released.iter().collect();
        let unused = after_last.chain(range.hosts()).filter(|ip| !recent.contains(ip));
        unused.chain(self.released.iter().copied()).find(is_free)
    }
}

fn successor(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => IpAddr::V4(ip.to_bits().wrapping_add(1).into()),
        IpAddr::V6(ip) => IpAddr::V6(ip.to_bits().wrapping_add(1).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_addresses_are_reused_last_and_in_the_order_of_their_release() {
        for (range, prefix) in [("10.0.0.0/29", "10.0.0."), ("fd00::/125", "fd00::")] {
            let ip = |last: u8| format!("{prefix}{last}").parse::<IpAddr>().unwrap();
            let (mut pool, mut used) = (Pool::default(), HashSet::from([ip(2)]));
            for last in [5, 1, 200, 3] {
                pool.release(ip(last).into());
            }
            let mut order = Vec::new();
            while let Ok(ips) = pool.allocate(range.parse().unwrap(), &used) {
                assert!(used.insert(ips.primary()));
                order.push(ips.primary());
            }
            assert_eq!(order, [4, 6, 5, 1, 3].map(ip));
        }
    }

    #[test]
    fn a_large_range_is_used_in_turn_with_a_bounded_history() {
        let (mut pool, ranges) = (Pool::default(), "fd00::/64".parse().unwrap());
        for number in 1..MAX_RELEASED + 5 {
            let ips = pool.allocate(ranges, &HashSet::new()).unwrap();
            assert_eq!(ips.to_string(), format!("fd00::{number:x}"));
            pool.release(ips);
        }
        assert_eq!(pool.released.len(), MAX_RELEASED);
    }
}
