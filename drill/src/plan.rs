//! Resolves the steps of a scenario to faults of hosts, and refuses those that would cost the quorum.

use crate::report::{Status, StepReport};
use crate::scenario::{Action, Scenario, Selector, Step};
use crate::target::{Fault, FaultKind, Host, Role, Topology};
use rand::{RngExt as _, SeedableRng, rngs::Xoshiro256PlusPlus};
use std::time::Duration;

/// Range of the delay before a fault in milliseconds, so that faults meet heartbeats in varying phases.
const DELAY_MS: std::ops::Range<u64> = 500..1000;

/// One fault. Its hosts are chosen when its turn comes, because roles move.
#[derive(Debug, Clone)]
pub(crate) struct Planned {
    step: Step,
    /// Random number that chooses among candidates.
    choice: usize,
    pub delay: Duration,
}

/// Draws the random numbers, and splits rolling restarts into one step for each host.
pub(crate) fn expand(scenario: &Scenario, topology: &Topology, seed: u64) -> Vec<Planned> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut all = Vec::new();
    for step in &scenario.steps {
        let delay = Duration::from_millis(random.random_range(DELAY_MS));
        let planned = Planned { step: step.clone(), choice: random.random::<u16>().into(), delay };
        let hosts = planned.hosts(topology);
        if step.fault != Action::RollingRestart || hosts.len() < 2 {
            all.push(planned);
            continue;
        }
        for host in hosts {
            let step = Step { target: Selector::Hosts(vec![host]), ..step.clone() };
            all.push(Planned { step, ..planned });
        }
    }
    all
}

impl Planned {
    fn hosts(&self, topology: &Topology) -> Vec<String> {
        let sorted = |mut names: Vec<String>| {
            names.sort();
            names.dedup();
            names
        };
        let all = |wanted: &dyn Fn(&Host) -> bool| {
            sorted(
                topology
                    .hosts
                    .iter()
                    .filter(|host| wanted(host))
                    .map(|host| host.name.clone())
                    .collect(),
            )
        };
        let choose = |names: Vec<String>| names.get(self.choice % names.len().max(1)).cloned();
        let one =
            |wanted: &dyn Fn(&Host) -> bool| choose(all(&|host| host.is_healthy && wanted(host)));
        let is_master = |host: &Host| host.is_voter || host.api_url.is_some();
        let leader = topology.roles.get(&Role::StoreLeader);
        match &self.step.target {
            Selector::Role(role) => Vec::from_iter(topology.roles.get(role).cloned()),
            Selector::Follower => Vec::from_iter(one(&|host| {
                host.is_voter && leader.is_some_and(|name| *name != host.name)
            })),
            Selector::Master => Vec::from_iter(one(&is_master)),
            Selector::Masters => all(&is_master),
            Selector::Node => Vec::from_iter(
                one(&|host| host.is_node && !is_master(host)).or_else(|| one(&|host| host.is_node)),
            ),
            Selector::Nodes => all(&|host| host.is_node),
            Selector::Zone(name) => {
                let zones = topology.hosts.iter().filter_map(|host| host.zone.clone()).collect();
                let zone = name.clone().or_else(|| choose(sorted(zones)));
                all(&|host| zone.is_some() && host.zone == zone)
            }
            Selector::Hosts(names) => sorted(names.clone()),
        }
    }

    /// The fault in this topology, and its report: planned, skipped or refused.
    pub(crate) fn resolve(&self, topology: &Topology) -> (Fault, StepReport) {
        let Step { target, duration, optional, .. } = &self.step;
        let (kind, hosts) = (self.step.fault.kind(), self.hosts(topology));
        let role = if let Selector::Role(role) = target { Some(*role) } else { None };
        let fault = Fault { kind, hosts, role, duration: *duration };
        let mut report = StepReport::new(&fault, target.to_string());
        let is_supported =
            |name: &String| topology.host(name).is_some_and(|host| host.faults.contains(&kind));
        let is_possible = !fault.hosts.is_empty() && fault.hosts.iter().all(is_supported);
        let is_down = |name: &&String| topology.host(name).is_some_and(|host| !host.is_healthy);
        let refusal = match topology.check(&fault) {
            _ if fault.hosts.is_empty() => Some(format!("the cluster has no {target}")),
            Err(error) => Some(error.to_string()),
            // The end of the fault would start a host that was stopped on purpose.
            Ok(()) => fault.hosts.iter().find(is_down).map(|name| format!("{name} is not healthy")),
        };
        match refusal {
            Some(reason) if *optional && !is_possible => report.set(Status::Skipped, reason),
            Some(reason) => report.set(Status::Refused, reason),
            None => report.set(Status::Planned, prediction(topology, &fault)),
        }
        (fault, report)
    }
}

fn prediction(topology: &Topology, fault: &Fault) -> String {
    let is_hit = |name: &String| fault.hosts.contains(name);
    let left = topology.voters().filter(|host| host.is_healthy && !is_hit(&host.name)).count();
    let mut text = format!("{left} of {} members remain", topology.voters().count());
    if fault.kind != FaultKind::Restart {
        text += &format!(" for {:?}", fault.duration);
    }
    let roles = topology.roles.iter().filter(|(_, host)| is_hit(host));
    let roles: Vec<String> = roles.map(|(role, _)| role.to_string()).collect();
    if !roles.is_empty() {
        text += &format!("; roles there: {}", roles.join(", "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn plan(steps: &str, seed: u64) -> Vec<(Status, String)> {
        let host = |(name, zone): (&str, &str)| Host {
            name: name.into(),
            zone: Some(zone.into()),
            is_voter: name.starts_with('m'),
            is_node: true,
            is_healthy: name != "down",
            api_url: None,
            faults: vec![FaultKind::Kill, FaultKind::Restart],
        };
        let hosts =
            [("m1", "a"), ("m2", "a"), ("m3", "b"), ("n1", "b"), ("n2", "c"), ("down", "c")];
        let roles = [(Role::StoreLeader, "m2".into())].into();
        let topology = Topology { hosts: hosts.map(host).into(), roles, ..Topology::default() };
        let scenario = Scenario::parse(&format!("steps: [{{{steps}}}]")).unwrap();
        let steps =
            expand(&scenario, &topology, seed).into_iter().map(|step| step.resolve(&topology).1);
        steps.map(|step| (step.status, step.hosts.join(" "))).collect()
    }

    #[test]
    fn steps_are_planned_skipped_or_refused() {
        for (step, status, hosts) in [
            ("fault: kill, target: store-leader", Status::Planned, "m2"),
            ("fault: kill, target: zone/b", Status::Planned, "m3 n1"),
            ("fault: kill, target: zone/a, optional: true", Status::Refused, "m1 m2"),
            ("fault: kill, target: host/m1+m3", Status::Refused, "m1 m3"),
            ("fault: kill, target: host/down", Status::Refused, "down"),
            ("fault: kill, target: address", Status::Refused, ""),
            ("fault: kill, target: address, optional: true", Status::Skipped, ""),
            ("fault: cut, target: host/m1, optional: true", Status::Skipped, "m1"),
        ] {
            assert_eq!(plan(step, 0), [(status, hosts.to_owned())], "{step}");
        }
        let one_by_one = ["m1", "m2", "m3"].map(|name| (Status::Planned, name.to_owned()));
        assert_eq!(plan("fault: rolling-restart, target: masters", 0), one_by_one);
    }

    #[test]
    fn the_seed_chooses_among_healthy_workers() {
        let chosen = || (0..20).map(|seed| plan("fault: kill, target: node", seed).remove(0).1);
        assert!(chosen().eq(chosen()));
        assert_eq!(chosen().collect::<BTreeSet<_>>(), ["n1".to_owned(), "n2".to_owned()].into());
    }
}
