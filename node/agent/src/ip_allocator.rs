//! In-memory allocation of Pod IPs, for nodes without a pod network.

use ipnet::IpNet;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use stdx::PerFamily;

#[derive(Default)]
pub(crate) struct IpAllocator {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Addresses in use, by uid of the Pod.
    allocated: HashMap<String, PerFamily<IpAddr>>,
    pool: network::Pool,
}

impl IpAllocator {
    /// Returns the addresses of a Pod, and allocates them if it has none; `None` when all are in use. The first
    /// host of a range counts as its gateway.
    pub(crate) fn allocate(
        &self,
        uid: &str,
        ranges: PerFamily<IpNet>,
    ) -> Option<PerFamily<IpAddr>> {
        let mut state = self.state.lock();
        if let Some(ips) = state.allocated.get(uid) {
            return Some(*ips);
        }
        let gateways =
            ranges.iter().filter_map(|range| range.hosts().find(|ip| *ip != range.network()));
        let used = state.allocated.values().flat_map(PerFamily::iter).chain(gateways).collect();
        let ips = state.pool.allocate(ranges, &used).ok()?;
        state.allocated.insert(uid.to_owned(), ips);
        Some(ips)
    }

    /// Marks the addresses of a Pod that an earlier agent has started as in use.
    pub(crate) fn reserve(&self, uid: &str, ips: PerFamily<IpAddr>) {
        self.state.lock().allocated.insert(uid.to_owned(), ips);
    }

    pub(crate) fn release(&self, uid: &str) {
        let mut state = self.state.lock();
        if let Some(ips) = state.allocated.remove(uid) {
            state.pool.release(ips);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_belongs_to_one_pod_until_it_is_released() {
        let (allocator, range) = (IpAllocator::default(), "10.1.0.0/29".parse().unwrap());
        let allocate = |uid: &str| allocator.allocate(uid, range).map(|ip| ip.to_string());
        assert_eq!(allocate("a").as_deref(), Some("10.1.0.2"));
        assert_eq!(allocate("a").as_deref(), Some("10.1.0.2"));
        let rest: Vec<_> = ["b", "c", "d", "e"].iter().map(|uid| allocate(uid).unwrap()).collect();
        assert_eq!(rest, ["10.1.0.3", "10.1.0.4", "10.1.0.5", "10.1.0.6"]);
        assert_eq!(allocate("f"), None);
        allocator.release("c");
        assert_eq!(allocate("f").as_deref(), Some("10.1.0.4"));
        let both = allocator.allocate("g", "fd00::/64,10.2.0.0/24".parse().unwrap());
        assert_eq!(both.unwrap().to_string(), "fd00::2,10.2.0.2");
    }
}
