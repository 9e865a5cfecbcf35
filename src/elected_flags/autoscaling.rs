//! Settings of the horizontal Pod autoscaler; flag names and defaults are kube-controller-manager's.

use std::time::Duration;

use crate::store::duration;

/// Settings of the horizontal Pod autoscaler.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Scheduler and controllers")]
pub(crate) struct AutoscalingFlags {
    /// Number of HorizontalPodAutoscalers evaluated at the same time.
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = positive)]
    concurrent_horizontal_pod_autoscaler_syncs: usize,
    /// Interval at which HorizontalPodAutoscalers are evaluated.
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = duration::parse)]
    horizontal_pod_autoscaler_sync_period: Duration,
    /// Time for which the highest recommendation prevents scaling down further.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    horizontal_pod_autoscaler_downscale_stabilization: Duration,
    /// Difference between metric and target that is ignored, as a share of the target.
    #[arg(long, value_name = "SHARE", default_value_t = 0.1, value_parser = super::eviction::non_negative::<f64>)]
    horizontal_pod_autoscaler_tolerance: f64,
    /// Time after the start of a Pod in which its CPU usage may be ignored.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    horizontal_pod_autoscaler_cpu_initialization_period: Duration,
    /// Time after the start of a Pod in which a change of its readiness counts as the initial one.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    horizontal_pod_autoscaler_initial_readiness_delay: Duration,
}

/// Parses a number above 0.
fn positive(text: &str) -> Result<usize, String> {
    let number = text.parse::<usize>().ok().filter(|number| *number > 0);
    number.ok_or_else(|| "must be greater than 0".to_owned())
}

impl From<&AutoscalingFlags> for controllers::Autoscaling {
    fn from(flags: &AutoscalingFlags) -> Self {
        Self {
            concurrent_syncs: flags.concurrent_horizontal_pod_autoscaler_syncs,
            sync_period: flags.horizontal_pod_autoscaler_sync_period,
            downscale_stabilization: flags.horizontal_pod_autoscaler_downscale_stabilization,
            tolerance: flags.horizontal_pod_autoscaler_tolerance,
            cpu_initialization_period: flags.horizontal_pod_autoscaler_cpu_initialization_period,
            initial_readiness_delay: flags.horizontal_pod_autoscaler_initial_readiness_delay,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    #[test]
    fn defaults_match_the_controllers() {
        let settings = |flags: &[&str]| -> Result<controllers::Autoscaling, clap::Error> {
            let command = AutoscalingFlags::augment_args(clap::Command::new("controllers"));
            let all = std::iter::once(&"controllers").chain(flags);
            let matches = command.try_get_matches_from(all)?;
            Ok((&AutoscalingFlags::from_arg_matches(&matches)?).into())
        };
        assert_eq!(settings(&[]).expect("flags"), controllers::Autoscaling::default());
        let changed = settings(&["--horizontal-pod-autoscaler-sync-period=2s"]).expect("flags");
        assert_eq!(changed.sync_period, Duration::from_secs(2));
        let error = settings(&["--concurrent-horizontal-pod-autoscaler-syncs=0"]);
        assert!(error.expect_err("refused").to_string().contains("must be greater than 0"));
    }
}
