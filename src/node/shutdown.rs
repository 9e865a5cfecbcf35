//! Flags of graceful node shutdown. The systemd unit turns it on through the environment, so that it applies to
//! installed nodes alone, and their config file can override it.

use agent::GracefulShutdown;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::time::Duration;

use crate::store::duration;

const MAX_PERIOD: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, clap::Args)]
pub(crate) struct ShutdownArgs {
    /// Time for Pods to stop when the machine shuts down, at most 24h; 0 disables graceful node shutdown [default: 30s
    /// in the systemd unit, else 0].
    #[arg(long, env = "TRIREME_SHUTDOWN_GRACE_PERIOD", value_name = "DURATION", value_parser = period)]
    shutdown_grace_period: Option<Duration>,
    /// Part of --shutdown-grace-period for critical Pods, which stop last [default: a third].
    #[arg(long, value_name = "DURATION", value_parser = period)]
    shutdown_grace_period_critical_pods: Option<Duration>,
    /// Time for the Pods from each priority on, such as 0=1m,100000=10s. Replaces the other two shutdown periods.
    #[arg(long, value_name = "PRIORITY=DURATION", value_delimiter = ',', value_parser = group)]
    shutdown_grace_period_by_pod_priority: Vec<(i32, Duration)>,
}

impl ShutdownArgs {
    /// Settings of the agent; `None` if graceful shutdown is disabled.
    pub(crate) fn config(&self) -> Result<Option<GracefulShutdown>> {
        let mut periods = BTreeMap::new();
        for &(priority, period) in &self.shutdown_grace_period_by_pod_priority {
            ensure!(
                periods.insert(priority, period).is_none(),
                "--shutdown-grace-period-by-pod-priority has the priority {priority} twice"
            );
        }
        if !periods.is_empty() {
            return Ok(Some(GracefulShutdown::by_priority(periods)));
        }
        let total = self.shutdown_grace_period.unwrap_or_default();
        let critical = self.shutdown_grace_period_critical_pods.unwrap_or(total / 3);
        let regular = total.checked_sub(critical).with_context(|| {
            format!(
                "--shutdown-grace-period-critical-pods ({critical:?}) must not exceed --shutdown-grace-period ({total:?})"
            )
        })?;
        Ok((!total.is_zero()).then(|| GracefulShutdown::new(regular, critical)))
    }
}

fn period(text: &str) -> Result<Duration> {
    let period = duration::parse(text)?;
    let is_valid = period.is_zero() || (Duration::from_secs(1)..=MAX_PERIOD).contains(&period);
    ensure!(is_valid, "the period must be 0 or between 1s and 24h");
    Ok(period)
}

fn group(text: &str) -> Result<(i32, Duration)> {
    let (priority, time) = text.split_once('=').context("expected PRIORITY=DURATION")?;
    Ok((priority.parse().context("the priority must be a 32-bit integer")?, period(time)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, FromArgMatches};

    /// Priorities and seconds for flags without their common prefix.
    fn periods(flags: &[&str]) -> Result<Vec<(i32, u64)>> {
        let command = ShutdownArgs::augment_args(clap::Command::new("node").no_binary_name(true));
        let flags = flags.iter().map(|flag| format!("--shutdown-grace-period{flag}"));
        let args = ShutdownArgs::from_arg_matches(&command.try_get_matches_from(flags)?)?;
        let periods = args.config()?.into_iter().flat_map(|config| config.periods);
        Ok(periods.map(|(priority, period)| (priority, period.as_secs())).collect())
    }

    #[test]
    fn periods_are_split_by_priority() {
        assert!(periods(&[]).unwrap().is_empty() && periods(&["=0"]).unwrap().is_empty());
        assert_eq!(periods(&["=30s"]).unwrap(), [(0, 20), (2_000_000_000, 10)]);
        assert_eq!(periods(&["=30s", "-by-pod-priority=7=1m,-1=2s"]).unwrap(), [(-1, 2), (7, 60)]);
    }

    #[test]
    fn invalid_periods_are_rejected_with_the_cause() {
        for (flag, cause) in [
            ("=25h", "between 1s and 24h"),
            ("-critical-pods=5s", "must not exceed"),
            ("-by-pod-priority=1=1s,1=2s", "twice"),
            ("-by-pod-priority=high=1s", "integer"),
        ] {
            let error = periods(&[flag]).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
