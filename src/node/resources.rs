//! Flags of `trireme node` for reservations and eviction, with the kubelet's names.

use crate::store::duration;
use agent::{Amount, EvictionConfig, Reservation, ResourceConfig, Signal};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::time::Duration;

/// Highest `pids.max` that the kernel accepts.
const MAX_PIDS: i64 = 1 << 22;
/// Values of `--enforce-node-allocatable`.
const ENFORCEMENTS: [&str; 6] = [
    "pods",
    "none",
    "system-reserved",
    "kube-reserved",
    "system-reserved-compressible",
    "kube-reserved-compressible",
];

#[derive(Debug, clap::Args)]
pub(super) struct ResourceArgs {
    /// Resources for the operating system, such as cpu=200m,memory=500Mi,ephemeral-storage=1Gi,pid=1000.
    #[arg(long, value_name = "LIST")]
    system_reserved: Option<Reservation>,
    /// Resources for the agent, the container runtime and a master on this machine, in the same form.
    #[arg(long, value_name = "LIST")]
    kube_reserved: Option<Reservation>,
    /// Cgroups to limit: pods, system-reserved, kube-reserved, the last two with -compressible for CPU alone; or none.
    #[arg(long, value_name = "LIST", default_value = "pods")]
    enforce_node_allocatable: String,
    /// Existing cgroup to limit to --system-reserved.
    #[arg(long, value_name = "CGROUP")]
    system_reserved_cgroup: Option<String>,
    /// Existing cgroup to limit to --kube-reserved.
    #[arg(long, value_name = "CGROUP")]
    kube_reserved_cgroup: Option<String>,
    /// Maximum number of processes and threads of a new Pod; -1 for no limit of its own.
    #[arg(long, value_name = "N", default_value_t = -1, allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(i64).range(-1..=MAX_PIDS))]
    pod_max_pids: i64,
    /// Thresholds below which Pods are evicted at once. Other signals keep their default; 0% turns one off, an empty
    /// list all [default: memory.available<100Mi, nodefs.available<10%, nodefs.inodesFree<5%, pid.available<5%; for
    /// images on a file system of their own also imagefs.available<15%, imagefs.inodesFree<5%].
    #[arg(long, value_name = "LIST", value_parser = thresholds)]
    eviction_hard: Option<BTreeMap<Signal, Amount>>,
    /// Thresholds below which Pods are evicted after a grace period, such as memory.available<1Gi.
    #[arg(long, value_name = "LIST", value_parser = thresholds)]
    eviction_soft: Option<BTreeMap<Signal, Amount>>,
    /// Grace periods of the soft thresholds, such as memory.available=1m30s.
    #[arg(long, value_name = "LIST", value_parser = periods)]
    eviction_soft_grace_period: Option<BTreeMap<Signal, Duration>>,
    /// Maximum time to stop for a Pod that a soft threshold evicts; negative for the Pod's own grace period.
    #[arg(long, value_name = "SECONDS", default_value_t = 0, allow_negative_numbers = true)]
    eviction_max_pod_grace_period: i32,
    /// Amounts to free beyond a threshold, such as nodefs.available=1Gi.
    #[arg(long, value_name = "LIST", value_parser = amounts)]
    eviction_minimum_reclaim: Option<BTreeMap<Signal, Amount>>,
    /// Time for which a pressure condition outlasts its cause.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    eviction_pressure_transition_period: Duration,
}

fn thresholds(text: &str) -> Result<BTreeMap<Signal, Amount>, String> {
    Signal::parse_list(text, '<', str::parse::<Amount>)
}

fn amounts(text: &str) -> Result<BTreeMap<Signal, Amount>, String> {
    Signal::parse_list(text, '=', str::parse::<Amount>)
}

fn periods(text: &str) -> Result<BTreeMap<Signal, Duration>, String> {
    Signal::parse_list(text, '=', duration::parse)
}

impl ResourceArgs {
    /// Settings of a node with this cgroup of all Pods, if it has one.
    pub(super) fn config(&self, cgroup_parent: Option<String>) -> Result<ResourceConfig> {
        let enforced = self.enforcements()?;
        let system = self.system_reserved.unwrap_or_default();
        let kube = self.kube_reserved.unwrap_or_default();
        let mut reserved_cgroups = Vec::new();
        for (name, all, cgroup) in [
            ("system-reserved", system, &self.system_reserved_cgroup),
            ("kube-reserved", kube, &self.kube_reserved_cgroup),
        ] {
            for given in enforced.iter().filter(|given| given.starts_with(name)) {
                let missing =
                    || format!("--enforce-node-allocatable={given} needs --{name}-cgroup");
                let cpu = Reservation { milli_cpus: all.milli_cpus, ..Reservation::default() };
                let amounts = if *given == name { all } else { cpu };
                reserved_cgroups.push((cgroup.clone().with_context(missing)?, amounts));
            }
        }
        Ok(ResourceConfig {
            cgroup_parent,
            reserved: system.plus(kube),
            enforces_allocatable: enforced.contains(&"pods"),
            reserved_cgroups,
            pod_max_pids: Some(self.pod_max_pids).filter(|most| *most > 0),
            eviction: self.eviction()?,
        })
    }

    fn enforcements(&self) -> Result<Vec<&str>> {
        let given = self.enforce_node_allocatable.split(',').map(str::trim);
        let given: Vec<&str> = given.filter(|name| !name.is_empty()).collect();
        let (flag, known) = ("--enforce-node-allocatable", ENFORCEMENTS.join(", "));
        for name in &given {
            ensure!(ENFORCEMENTS.contains(name), "{flag}: {name:?} is not one of {known}");
            ensure!(*name != "none" || given.len() == 1, "{flag}: none must stand alone");
        }
        Ok(given)
    }

    fn eviction(&self) -> Result<EvictionConfig> {
        let mut soft = BTreeMap::new();
        for (signal, threshold) in self.eviction_soft.iter().flatten() {
            let grace = self.eviction_soft_grace_period.as_ref().and_then(|all| all.get(signal));
            let missing = || format!("--eviction-soft-grace-period has no period for {signal}");
            soft.insert(*signal, (*threshold, *grace.with_context(missing)?));
        }
        let max_pod_grace = u64::try_from(self.eviction_max_pod_grace_period).ok();
        Ok(EvictionConfig {
            hard: self.eviction_hard.clone(),
            soft,
            minimum_reclaim: self.eviction_minimum_reclaim.clone().unwrap_or_default(),
            max_pod_grace: max_pod_grace.map(Duration::from_secs),
            transition_period: self.eviction_pressure_transition_period,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, Command, FromArgMatches};

    fn config(flags: &str) -> Result<ResourceConfig> {
        let command = ResourceArgs::augment_args(Command::new("node").no_binary_name(true));
        let matches = command.try_get_matches_from(flags.split(' '))?;
        ResourceArgs::from_arg_matches(&matches)?.config(None)
    }

    #[test]
    fn reservations_add_up_and_a_compressible_one_limits_only_cpu() {
        let flags = "--system-reserved=cpu=1,memory=1Gi --kube-reserved=memory=1Gi \
                     --enforce-node-allocatable=pods,system-reserved-compressible \
                     --system-reserved-cgroup=/s";
        let config = config(flags).unwrap();
        assert_eq!(config.reserved, "cpu=1,memory=2Gi".parse().unwrap());
        assert_eq!(config.reserved_cgroups, vec![("/s".to_owned(), "cpu=1".parse().unwrap())]);
    }

    #[test]
    fn wrong_flags_are_rejected_with_their_cause() {
        for (flags, cause) in [
            ("--eviction-soft=memory.available<1Gi", "no period for memory.available"),
            ("--kube-reserved=gpu=1", "cannot reserve \"gpu\""),
            ("--kube-reserved=cpu=-1", "positive quantity"),
            ("--enforce-node-allocatable=kube-reserved", "needs --kube-reserved-cgroup"),
            ("--enforce-node-allocatable=none,pods", "must stand alone"),
            ("--enforce-node-allocatable=all", "\"all\" is not one of"),
        ] {
            let error = config(flags).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
