//! Result of a drill, as `-o json` prints it. Times are milliseconds; moments count from the start of the drill.

pub mod html;
pub mod text;

use crate::target::{Fault, FaultKind, Topology};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Violations of a check that a report lists.
const MAX_VIOLATIONS: usize = 5;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Passed, failed or inconclusive.
    pub verdict: Status,
    pub reason: String,
    pub cluster: String,
    pub scenario: String,
    pub seed: u64,
    /// RFC 3339; empty in a plan.
    pub started_at: String,
    pub duration_ms: u64,
    /// Voting members of the store.
    pub members: usize,
    /// Members that could fail at the start without costing the quorum.
    pub may_fail: usize,
    pub steps: Vec<StepReport>,
    pub checks: Vec<CheckReport>,
    pub notes: Vec<String>,
    pub timeline: Vec<Lane>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    Passed,
    Failed,
    Inconclusive,
    Planned,
    Refused,
    Skipped,
}

impl fmt::Display for Status {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StepReport {
    pub fault: FaultKind,
    pub target: String,
    pub hosts: Vec<String>,
    pub status: Status,
    /// Predicted or observed effect, or the cause of another status.
    pub reason: String,
    pub warnings: Vec<String>,
    pub times: Option<Times>,
    pub pauses: Vec<Pause>,
}

/// Start and end of a fault, and the end of its step.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Times {
    pub start_ms: u64,
    pub healed_ms: u64,
    pub end_ms: u64,
}

/// Measured function of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Probe {
    Writes,
    /// Writes through the common address of the masters.
    Address,
    Watches,
    Scheduling,
    Controllers,
    Services,
    Dns,
    /// Health of a node's agent; only a sign of a fault's effect.
    Agent,
    #[serde(untagged)]
    Url(String),
}

impl Probe {
    /// Probes that a user can name.
    pub const NAMED: [Self; 7] = [
        Self::Writes,
        Self::Address,
        Self::Watches,
        Self::Scheduling,
        Self::Controllers,
        Self::Services,
        Self::Dns,
    ];
}

impl fmt::Display for Probe {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(out)
    }
}

/// Longest time without a success of a probe in a step.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pause {
    pub probe: Probe,
    pub ms: u64,
    pub from_ms: u64,
    /// Failed requests in the step.
    pub errors: usize,
}

/// A probe throughout the drill.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lane {
    pub probe: Probe,
    /// Median time between two successes: the resolution of its pauses.
    pub usual_ms: u64,
    /// Longest pause that touches each of equal parts of the drill; 0 without a measurement.
    pub gaps_ms: Vec<u64>,
}

/// Violation that a check looks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Check {
    LostWrite,
    StaleRead,
    WatchGap,
    DeposedLeader,
    PodTwice,
    FalseEviction,
}

impl Check {
    pub fn title(self) -> &'static str {
        match self {
            Self::LostWrite => "No acknowledged write lost",
            Self::StaleRead => "No stale read",
            Self::WatchGap => "No gap in a watch",
            Self::DeposedLeader => "No write of a deposed leader",
            Self::PodTwice => "No Pod twice",
            Self::FalseEviction => "No false eviction",
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CheckReport {
    pub name: Check,
    pub status: Status,
    /// Extent of the check, or the cause of another status.
    pub reason: String,
    /// The first violations.
    pub violations: Vec<String>,
}

impl CheckReport {
    pub(crate) fn new(
        name: Check,
        evidence: String,
        violations: impl IntoIterator<Item = String>,
    ) -> Self {
        let mut violations = Vec::from_iter(violations);
        let (status, reason) = match violations.len() {
            0 => (Status::Passed, evidence),
            1 => (Status::Failed, "violated".to_owned()),
            count => (Status::Failed, format!("violated {count} times")),
        };
        violations.truncate(MAX_VIOLATIONS);
        Self { name, status, reason, violations }
    }

    pub(crate) fn skipped(name: Check, reason: &str) -> Self {
        Self { name, status: Status::Skipped, reason: reason.to_owned(), violations: Vec::new() }
    }

    /// Makes a passed check inconclusive if its evidence is incomplete.
    pub(crate) fn doubted(self, doubt: Option<impl Into<String>>) -> Self {
        match doubt.filter(|_| self.status == Status::Passed) {
            Some(reason) => Self { status: Status::Inconclusive, reason: reason.into(), ..self },
            None => self,
        }
    }
}

impl StepReport {
    pub(crate) fn new(fault: &Fault, target: String) -> Self {
        let (reason, warnings, times, pauses) = Default::default();
        Self {
            fault: fault.kind,
            target,
            hosts: fault.hosts.clone(),
            status: Status::Planned,
            reason,
            warnings,
            times,
            pauses,
        }
    }

    pub(crate) fn set(&mut self, status: Status, reason: impl Into<String>) {
        (self.status, self.reason) = (status, reason.into());
    }

    /// For example `kill store-leader (master-1)`.
    pub fn title(&self) -> String {
        let (fault, target, hosts) = (self.fault, &self.target, self.hosts.join(", "));
        match (hosts.is_empty(), target.starts_with("host/")) {
            (true, _) => format!("{fault} {target}"),
            (false, true) => format!("{fault} {hosts}"),
            (false, false) => format!("{fault} {target} ({hosts})"),
        }
    }
}

impl Report {
    pub(crate) fn new(cluster: &str, scenario: &str, seed: u64, topology: &Topology) -> Self {
        let healthy = || topology.voters().filter(|host| host.is_healthy);
        let may_fail = healthy().count().saturating_sub(topology.quorum());
        let zones: std::collections::BTreeSet<&String> =
            healthy().flat_map(|host| &host.zone).collect();
        let is_critical = |zone: &&String| {
            healthy().filter(|host| host.zone.as_ref() == Some(zone)).count() > may_fail
        };
        let critical = zones.into_iter().filter(is_critical).filter(|_| may_fail > 0);
        let unhealthy = topology.hosts.iter().filter(|host| !host.is_healthy);
        let mut notes: Vec<String> =
            unhealthy.map(|host| format!("{} is not healthy", host.name)).collect();
        notes.extend(critical.map(|zone| format!("the loss of zone {zone} would cost the quorum")));
        Self {
            verdict: Status::Inconclusive,
            reason: String::new(),
            cluster: cluster.to_owned(),
            scenario: scenario.to_owned(),
            seed,
            started_at: String::new(),
            duration_ms: 0,
            members: topology.voters().count(),
            may_fail,
            steps: Vec::new(),
            checks: Vec::new(),
            notes,
            timeline: Vec::new(),
        }
    }

    fn first(&self, status: Status) -> Option<String> {
        let at = self.steps.iter().position(|step| step.status == status)?;
        Some(format!("step {}: {}", at + 1, self.steps[at].reason))
    }

    /// Reason why the scenario can't run to its end.
    pub fn refusal(&self) -> Option<String> {
        let is_empty = self.steps.iter().all(|step| step.status == Status::Skipped);
        let refused = self.first(Status::Refused).map(|step| format!("refused {step}"));
        refused.or_else(|| {
            is_empty.then(|| "no step of the scenario applies to this cluster".to_owned())
        })
    }

    /// Longest pause of a probe in any step.
    pub fn longest(&self, probe: &Probe) -> Option<u64> {
        let pauses = self.steps.iter().flat_map(|step| &step.pauses);
        pauses.filter(|pause| pause.probe == *probe).map(|pause| pause.ms).max()
    }

    /// Sets the verdict. `error` has ended the drill early.
    pub(crate) fn conclude(&mut self, error: Option<String>) {
        let check = self.checks.iter().find(|check| check.status == Status::Inconclusive);
        let doubt = error
            .clone()
            .or(self.refusal())
            .or(self.first(Status::Inconclusive))
            .or(check.map(|check| check.reason.clone()));
        (self.verdict, self.reason) = match (self.first(Status::Failed), doubt) {
            (Some(failure), _) => {
                self.notes.extend(error);
                (Status::Failed, failure)
            }
            (None, Some(doubt)) => (Status::Inconclusive, doubt),
            (None, None) => {
                let pause = self
                    .longest(&Probe::Writes)
                    .map(|ms| format!(", and writes paused for at most {}", text::time(ms)));
                (Status::Passed, format!("nothing was lost{}", pause.unwrap_or_default()))
            }
        };
        for step in self.steps.iter_mut().filter(|step| step.status == Status::Planned) {
            step.set(Status::Skipped, "the drill had ended");
            step.warnings.clear();
        }
    }
}
