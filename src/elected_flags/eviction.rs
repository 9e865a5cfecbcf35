//! Eviction rates of Pods on failed nodes; flag names and defaults are kube-controller-manager's.

use std::str::FromStr;

/// Eviction rates of Pods on failed nodes.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Scheduler and controllers")]
pub(crate) struct EvictionFlags {
    /// Failed nodes per second whose Pods are evicted, per zone [default: 0.1; unlimited with --profile fast].
    #[arg(long, value_name = "RATE", value_parser = non_negative::<f32>)]
    node_eviction_rate: Option<f32>,
    /// Eviction rate in an unhealthy zone. In small zones it is 0.
    #[arg(long, value_name = "RATE", default_value_t = 0.01, value_parser = non_negative::<f32>)]
    secondary_node_eviction_rate: f32,
    /// Fraction of a zone's nodes, at least three, that must fail for the zone to be unhealthy.
    #[arg(long, value_name = "SHARE", default_value_t = 0.55, value_parser = non_negative::<f32>)]
    unhealthy_zone_threshold: f32,
    /// Largest number of nodes in a small zone.
    #[arg(long, value_name = "NODES", default_value_t = 50)]
    large_cluster_size_threshold: usize,
}

/// Parses a non-negative number.
pub(super) fn non_negative<T: FromStr + Default + PartialOrd>(text: &str) -> Result<T, String> {
    let number = text.parse::<T>().ok().filter(|number| *number >= T::default());
    number.ok_or_else(|| "must be a non-negative number".to_owned())
}

impl From<&EvictionFlags> for controllers::EvictionLimits {
    fn from(flags: &EvictionFlags) -> Self {
        Self {
            node_eviction_rate: flags.node_eviction_rate,
            secondary_node_eviction_rate: flags.secondary_node_eviction_rate,
            unhealthy_zone_threshold: flags.unhealthy_zone_threshold,
            large_cluster_size_threshold: flags.large_cluster_size_threshold,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    fn limits(flags: &[&str]) -> Result<controllers::EvictionLimits, clap::Error> {
        let command = EvictionFlags::augment_args(clap::Command::new("controllers"));
        let all = std::iter::once(&"controllers").chain(flags);
        let flags = EvictionFlags::from_arg_matches(&command.try_get_matches_from(all)?)?;
        Ok((&flags).into())
    }

    #[test]
    fn defaults_match_the_controllers() {
        assert_eq!(limits(&[]).expect("flags"), controllers::EvictionLimits::default());
        let changed = limits(&["--node-eviction-rate=2", "--large-cluster-size-threshold=3"]);
        let changed = changed.expect("flags");
        assert_eq!(changed.node_eviction_rate, Some(2.0));
        assert_eq!(changed.large_cluster_size_threshold, 3);
    }

    #[test]
    fn negative_rates_are_rejected() {
        for bad in ["-1", "NaN", "fast"] {
            let error = limits(&[&format!("--secondary-node-eviction-rate={bad}")]);
            let error = error.expect_err("refused").to_string();
            assert!(error.contains("must be a non-negative number"), "{error}");
        }
    }
}
