//! Ranges from which Services get cluster IPs: those of all ready ServiceCIDRs.

use api::status::Status;
use ipnet::{IpAdd, IpNet};
use serde_json::Value;
use std::net::IpAddr;
use stdx::HasFamily;

use crate::storage::{Compare, Range, keys};
use crate::strategy::Ctx;
use crate::{document, fields};

/// Divisor for the part of a range that is reserved for explicitly requested addresses: a sixteenth, at most
/// [`STATIC_MAX`].
const STATIC_DIVISOR: u128 = 16;
/// Maximum size of that part.
const STATIC_MAX: u128 = 256;

pub(super) struct ServiceRange {
    pub cidr: IpNet,
    /// Condition that its ServiceCIDR is unchanged, so that no address is allocated after a deletion has begun.
    pub guard: Option<Compare>,
}

impl ServiceRange {
    /// Number of addresses, without those of the network and of broadcasts.
    pub(super) fn size(&self) -> u128 {
        let bits = u32::from(self.cidr.max_prefix_len() - self.cidr.prefix_len());
        let edges = if self.cidr.addr().is_ipv4() { 2 } else { 1 };
        1u128.checked_shl(bits).unwrap_or(u128::MAX).saturating_sub(edges)
    }

    /// Number of the first addresses that are allocated last, unless a Service asks for them.
    pub(super) fn reserved(&self) -> u128 {
        (self.size() / STATIC_DIVISOR).clamp(u128::from(self.size() > 32) * 16, STATIC_MAX)
    }

    /// Address at an offset below [`size`](Self::size).
    pub(super) fn address(&self, offset: u128) -> IpAddr {
        add(self.cidr.network(), offset + 1)
    }

    pub(super) fn contains(&self, ip: IpAddr) -> bool {
        self.cidr.network() < ip && ip <= add(self.cidr.network(), self.size())
    }
}

/// Reads the ranges of a family from this replica. None is empty.
///
/// That of `--service-cluster-ip-range` is the first, because nodes of all versions serve it. It counts even if no
/// ServiceCIDR has it.
pub(super) async fn ready(ctx: &Ctx<'_>, family: &str) -> Result<Vec<ServiceRange>, Status> {
    let of_family = |cidr: &IpNet| cidr.family().name() == family;
    let of_flag = ctx.cluster.service_cidrs.iter().find(of_family);
    let start = keys::prefix(&keys::folder("networking.k8s.io", "servicecidrs"), None);
    let all = Range { end: keys::prefix_end(&start), start, ..Range::default() };
    let (mut ranges, mut unlisted) = (Vec::new(), of_flag);
    for item in ctx.cluster.storage.range(all).await?.items {
        let Ok(object) = document::decode(&item.value, item.revision) else { continue };
        let cidrs = fields::texts(&object, "/spec/cidrs").into_iter();
        for cidr in cidrs.filter_map(|text| text.parse::<IpNet>().ok()).filter(of_family) {
            unlisted = unlisted.filter(|other| *other != cidr);
            if is_ready(&object) {
                let guard = Some(Compare::unchanged(item.key.clone(), Some(&item)));
                ranges.push(ServiceRange { cidr, guard });
            }
        }
    }
    ranges.extend(unlisted.map(|cidr| ServiceRange { cidr, guard: None }));
    ranges.retain(|range| range.size() > 0);
    ranges.sort_by_key(|range| Some(range.cidr) != of_flag);
    Ok(ranges)
}

/// As in upstream's `MetaAllocator`, a ServiceCIDR without the condition is ready.
fn is_ready(object: &Value) -> bool {
    let mut conditions = fields::list(object, "/status/conditions").iter();
    !fields::has(object, "/metadata/deletionTimestamp")
        && conditions.all(|one| one["type"] != "Ready" || one["status"] == "True")
}

fn add(ip: IpAddr, count: u128) -> IpAddr {
    match ip {
        IpAddr::V4(ip) => ip.saturating_add(u32::try_from(count).unwrap_or(u32::MAX)).into(),
        IpAddr::V6(ip) => ip.saturating_add(count).into(),
    }
}

/// First usable address: the cluster IP of the Service `default/kubernetes`.
pub(crate) fn first_address(range: IpNet) -> IpAddr {
    add(range.network(), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_and_broadcast_addresses_are_not_used() {
        for (cidr, size, last) in [
            ("10.96.0.0/16", 65_534, "10.96.255.254"),
            ("fd00::/112", 65_535, "fd00::ffff"),
            ("fd00::/48", (1 << 80) - 1, "fd00::ffff:ffff:ffff:ffff:ffff"),
        ] {
            let range = ServiceRange { cidr: cidr.parse().expect("a range"), guard: None };
            let last: IpAddr = last.parse().expect("an address");
            assert_eq!((range.size(), range.address(size - 1)), (size, last));
            let edges = [range.cidr.network(), range.address(0), last, add(last, 1)];
            assert_eq!(edges.map(|ip| range.contains(ip)), [false, true, true, false]);
        }
    }
}
