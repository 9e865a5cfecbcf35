//! IP families of a cluster, and the checks that its ranges and machines fit them.

use anyhow::{Result, ensure};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::{fmt, net::IpAddr};
use stdx::{HasFamily, IpFamily, PerFamily};

use crate::elected_flags::node_cidr_masks::MaskFlags;

/// Value of `--ip-family`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum IpFamilies {
    #[default]
    Ipv4,
    Dual,
    Ipv6,
}

impl IpFamilies {
    /// Selects the values of these families; with both, IPv4 is the primary one.
    pub(crate) fn select<T: HasFamily>(self, ipv4: T, ipv6: T) -> PerFamily<T> {
        match self {
            Self::Ipv4 => ipv4.into(),
            Self::Dual => PerFamily::new([ipv4, ipv6]).expect("one value of each family"),
            Self::Ipv6 => ipv6.into(),
        }
    }

    fn of(ranges: PerFamily<IpNet>) -> Self {
        match (ranges.primary().family(), ranges.secondary()) {
            (_, Some(_)) => Self::Dual,
            (IpFamily::V4, None) => Self::Ipv4,
            (IpFamily::V6, None) => Self::Ipv6,
        }
    }
}

impl fmt::Display for IpFamilies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Ipv4 => "ipv4",
            Self::Dual => "dual",
            Self::Ipv6 => "ipv6",
        })
    }
}

/// Checks the ranges of a new cluster against each other, and against `--ip-family` if that is given.
pub(super) fn check_ranges(
    given: Option<IpFamilies>,
    pods: PerFamily<IpNet>,
    services: PerFamily<IpNet>,
) -> Result<()> {
    ensure!(
        pods.families().eq(services.families()),
        "--cluster-cidr {pods} and --service-cluster-ip-range {services} must have the same IP families in the same order"
    );
    let families = IpFamilies::of(pods);
    ensure!(
        given.is_none_or(|given| given == families),
        "--cluster-cidr {pods} needs --ip-family {families}"
    );
    MaskFlags::default().of(pods).map(drop)
}

/// Checks that a machine's address has the family of the Service `kubernetes`, through which Pods reach the masters.
pub(super) fn check_address(address: IpAddr, services: PerFamily<IpNet>) -> Result<()> {
    let primary = services.primary().family();
    ensure!(
        address.family() == primary,
        "the primary IP family of the cluster is {primary}, but this machine's address is {address}: name an {primary} \
         address first in --advertise-address, or create the cluster with another --ip-family"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_do_not_fit_together_are_rejected_with_the_cause() {
        for (given, pods, services, expected) in [
            (None, "fd00::/56,10.0.0.0/16", "fd01::/64,10.1.0.0/16", "Ok"),
            (None, "10.0.0.0/16,fd00::/56", "fd01::/64,10.1.0.0/16", "same order"),
            (None, "10.0.0.0/16,fd00::/56", "10.1.0.0/16", "same IP families"),
            (Some(IpFamilies::Dual), "fd00::/56", "fd01::/112", "needs --ip-family ipv6"),
            (None, "fd00::/96", "fd01::/112", "each node gets a /64"),
        ] {
            let [pods, services] = [pods, services].map(|text| text.parse().expect("ranges"));
            let found = format!("{:?}", check_ranges(given, pods, services));
            assert!(found.contains(expected), "{pods}: {found}");
        }
    }
}
