//! Scenarios: the faults of a drill and their targets, in YAML.

use crate::error::{Error, Result};
use crate::target::{FaultKind, MAX_DURATION, Role};
use serde::{Deserialize, Deserializer, Serialize};
use std::{fmt, time::Duration};

/// Scenario of a drill that names none.
pub const DEFAULT: &str = include_str!("scenario/default.yaml");
const MAX_STEPS: usize = 100;
/// Limit of the durations of all faults together; it bounds the history and the objects of a drill.
const MAX_TOTAL: Duration = Duration::from_secs(1800);
/// A shorter fault can't be told from a slow request.
const MIN_DURATION: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    #[serde(default)]
    pub name: String,
    pub steps: Vec<Step>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Step {
    pub fault: Action,
    pub target: Selector,
    #[serde(default = "default_duration", deserialize_with = "duration")]
    pub duration: Duration,
    /// Skips the step in a cluster that lacks its target or its kind of fault.
    #[serde(default)]
    pub optional: bool,
}

fn default_duration() -> Duration {
    Duration::from_secs(3)
}

fn duration<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    stdx::go_duration::parse(&String::deserialize(from)?).map_err(serde::de::Error::custom)
}

/// Fault of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    Kill,
    Freeze,
    Cut,
    OneWayCut,
    /// Restarts one host after the other has recovered.
    RollingRestart,
}

impl Action {
    pub(crate) fn kind(self) -> FaultKind {
        match self {
            Self::Kill => FaultKind::Kill,
            Self::Freeze => FaultKind::Freeze,
            Self::Cut => FaultKind::Cut,
            Self::OneWayCut => FaultKind::OneWayCut,
            Self::RollingRestart => FaultKind::Restart,
        }
    }
}

/// Hosts of a step. The seed chooses where there are several candidates.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum Selector {
    Role(Role),
    Follower,
    Master,
    Masters,
    Node,
    Nodes,
    Zone(Option<String>),
    Hosts(Vec<String>),
}

/// Selectors without an argument.
const NAMED: [Selector; 10] = [
    Selector::Role(Role::StoreLeader),
    Selector::Follower,
    Selector::Role(Role::Scheduler),
    Selector::Role(Role::Controllers),
    Selector::Role(Role::Address),
    Selector::Master,
    Selector::Masters,
    Selector::Node,
    Selector::Nodes,
    Selector::Zone(None),
];

impl fmt::Display for Selector {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Role(role) => write!(out, "{role}"),
            Self::Follower => out.write_str("store-follower"),
            Self::Master => out.write_str("master"),
            Self::Masters => out.write_str("masters"),
            Self::Node => out.write_str("node"),
            Self::Nodes => out.write_str("nodes"),
            Self::Zone(None) => out.write_str("zone"),
            Self::Zone(Some(name)) => write!(out, "zone/{name}"),
            Self::Hosts(names) => write!(out, "host/{}", names.join("+")),
        }
    }
}

impl TryFrom<String> for Selector {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        match text.split_once('/').filter(|(_, name)| !name.is_empty()) {
            Some(("zone", name)) => Ok(Self::Zone(Some(name.to_owned()))),
            Some(("host", names)) => Ok(Self::Hosts(names.split('+').map(str::to_owned).collect())),
            _ => NAMED.into_iter().find(|one| one.to_string() == text).ok_or_else(|| {
                let known = NAMED.map(|one| one.to_string()).join(", ");
                format!("unknown target {text:?}, expected one of {known}, zone/NAME, host/NAME")
            }),
        }
    }
}

impl Scenario {
    pub fn parse(yaml: &str) -> Result<Self> {
        let invalid = |text| Err(Error::Refused(text));
        let scenario: Self =
            serde_yaml_ng::from_str(yaml).map_err(|error| Error::Refused(error.to_string()))?;
        if !(1..=MAX_STEPS).contains(&scenario.steps.len()) {
            return invalid(format!("a scenario must have 1 to {MAX_STEPS} steps"));
        }
        let durations = || scenario.steps.iter().map(|step| step.duration);
        if let Some(at) = durations().position(|one| !(MIN_DURATION..=MAX_DURATION).contains(&one))
        {
            return invalid(format!(
                "steps[{at}].duration: must be {MIN_DURATION:?} to {MAX_DURATION:?}"
            ));
        }
        if durations().sum::<Duration>() > MAX_TOTAL {
            return invalid(format!("all faults together may last {MAX_TOTAL:?}"));
        }
        Ok(scenario)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shipped_scenarios_are_valid() {
        for text in [DEFAULT, include_str!("../../examples/drill/scenario.yaml")] {
            assert!(Scenario::parse(text).unwrap().steps.len() > 1);
        }
    }

    #[test]
    fn errors_name_their_cause() {
        let long = "{fault: cut, target: node, duration: 10m},".repeat(4);
        for (steps, cause) in [
            ("", "1 to 100 steps"),
            ("{fault: burn, target: node}", "rolling-restart"),
            ("{fault: cut, target: zone/}", "store-leader"),
            ("{fault: cut, target: node, for: 1s}", "unknown field `for`"),
            ("{fault: cut, target: node, duration: 5}", "missing unit"),
            ("{fault: cut, target: node, duration: 1h}", "steps[0].duration"),
            (&long, "together"),
        ] {
            let error = Scenario::parse(&format!("steps: [{steps}]")).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
