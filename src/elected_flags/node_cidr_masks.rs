//! Sizes of the nodes' Pod CIDRs, by the rules of kube-controller-manager's `setNodeCIDRMaskSizes`.

use anyhow::{Result, ensure};
use ipnet::IpNet;
use stdx::{IpFamily, PerFamily};

/// Most bits between the prefix lengths of an IPv6 range and of its parts, as upstream.
const MAX_IPV6_SUBNET_BITS: u8 = 16;

#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct MaskFlags {
    /// Prefix length of each node's Pod CIDR in a cluster with one IP family [default: 24, or 64 for IPv6].
    #[arg(long, conflicts_with_all = ["ipv4", "ipv6"])]
    node_cidr_mask_size: Option<u8>,
    /// Prefix length of each node's IPv4 Pod CIDR [default: 24].
    #[arg(long = "node-cidr-mask-size-ipv4", value_name = "LENGTH")]
    ipv4: Option<u8>,
    /// Prefix length of each node's IPv6 Pod CIDR [default: 64].
    #[arg(long = "node-cidr-mask-size-ipv6", value_name = "LENGTH")]
    ipv6: Option<u8>,
}

impl MaskFlags {
    /// The ranges of `--cluster-cidr`, each with the prefix length of a node's part.
    pub(crate) fn of(&self, ranges: PerFamily<IpNet>) -> Result<Vec<(IpNet, u8)>> {
        ensure!(
            self.node_cidr_mask_size.is_none() || ranges.secondary().is_none(),
            "usage of --node-cidr-mask-size is not allowed with dual-stack clusters"
        );
        for (family, mask) in [(IpFamily::V4, self.ipv4), (IpFamily::V6, self.ipv6)] {
            ensure!(
                mask.is_none() || ranges.get(family).is_some(),
                "--node-cidr-mask-size-{} needs an {family} range in --cluster-cidr",
                family.name().to_lowercase()
            );
        }
        ranges.iter().map(|range| Ok((range, self.mask(range)?))).collect()
    }

    fn mask(&self, range: IpNet) -> Result<u8> {
        let is_ipv4 = range.addr().is_ipv4();
        let of_family = if is_ipv4 { self.ipv4.unwrap_or(24) } else { self.ipv6.unwrap_or(64) };
        let mask = self.node_cidr_mask_size.unwrap_or(of_family);
        ensure!(
            mask <= range.max_prefix_len(),
            "--cluster-cidr {range} has no subnets of size /{mask}"
        );
        let shortest = mask.saturating_sub(MAX_IPV6_SUBNET_BITS);
        ensure!(
            is_ipv4 || (shortest..=mask).contains(&range.prefix_len()),
            "each node gets a /{mask} of --cluster-cidr, so {range} must be between /{shortest} and /{mask}"
        );
        Ok(mask)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_fit_the_families_and_sizes_of_the_ranges() {
        for (node_cidr_mask_size, ipv6, ranges, expected) in [
            (None, None, "fd00::/56,10.0.0.0/16", "[(fd00::/56, 64), (10.0.0.0/16, 24)]"),
            (None, Some(80), "10.0.0.0/16,fd00::/64", "[(10.0.0.0/16, 24), (fd00::/64, 80)]"),
            (Some(120), None, "fd00::/112", "[(fd00::/112, 120)]"),
            (Some(24), None, "10.0.0.0/16,fd00::/56", "not allowed with dual-stack"),
            (None, Some(64), "10.0.0.0/16", "needs an IPv6 range"),
            (Some(33), None, "10.0.0.0/16", "no subnets of size /33"),
            (None, None, "fd00::/8", "between /48 and /64"),
            (None, None, "fd00::/112", "between /48 and /64"),
        ] {
            let flags = MaskFlags { node_cidr_mask_size, ipv4: None, ipv6 };
            let found = format!("{:?}", flags.of(ranges.parse().expect("ranges")));
            assert!(found.contains(expected), "{ranges}: {found}");
        }
    }
}
