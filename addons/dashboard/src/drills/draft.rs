//! A drill as the page describes it, and the scenarios on offer.

use api::status::Status;
use drill::report::{self, Probe, Report};
use drill::scenario::{self, Scenario};
use drill::{Drill, Options};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

use super::DrillCluster;

const MAX_SCENARIO_BYTES: usize = 32 << 10;
/// The default of `trireme drill`.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Title, description and the single step.
const SCENARIOS: [(&str, &str, &str); 4] = [
    (
        "Leader crash",
        "Kill the master that leads the store.",
        "fault: kill, target: store-leader, duration: 3s",
    ),
    (
        "Network partition",
        "Cut the leading master off from the others.",
        "fault: cut, target: store-leader, duration: 5s",
    ),
    (
        "Rolling restart",
        "Restart the masters in turn, as in an upgrade.",
        "fault: rolling-restart, target: masters",
    ),
    ("Node outage", "Cut off a node and its Pods.", "fault: cut, target: node, duration: 15s"),
];

pub(crate) fn scenarios() -> Value {
    let single = SCENARIOS.map(|(title, description, step)| {
        let name = title.to_lowercase().replace(' ', "-");
        (title, description, format!("name: {name}\nsteps:\n  - {{{step}}}\n"))
    });
    let full = ("Full drill", "Each kind of fault, in about a minute.", scenario::DEFAULT.into());
    let all = single.into_iter().chain([full]);
    let all =
        all.map(|(title, about, text)| json!({"title": title, "description": about, "text": text}));
    json!({"scenarios": Value::from_iter(all)})
}

/// There are no URLs to probe: they would be requested from the gateway's network instead of the user's.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Draft {
    /// YAML.
    scenario: String,
    seed: Option<u64>,
    interval_ms: u64,
    /// A duration, or empty.
    max_pause: String,
    probes_services: bool,
    /// Title and status of the steps that the user has confirmed.
    confirmed: Vec<(String, report::Status)>,
}

impl Draft {
    /// Returns the scenario and the longest pause.
    fn validate(&self) -> Result<(Scenario, Option<Duration>), String> {
        if self.scenario.len() > MAX_SCENARIO_BYTES {
            return Err(format!("the scenario is longer than {MAX_SCENARIO_BYTES} bytes"));
        }
        let mut scenario = Scenario::parse(self.scenario.trim_start_matches('\u{feff}'))
            .map_err(|error| format!("invalid scenario: {error}"))?;
        if scenario.name.is_empty() {
            scenario.name = "custom".into();
        }
        if !(5..=250).contains(&self.interval_ms) {
            return Err("the time between writes must be 5 ms to 250 ms".into());
        }
        let limit = Some(self.max_pause.trim()).filter(|text| !text.is_empty());
        let limit = limit.map(stdx::go_duration::parse).transpose();
        Ok((scenario, limit.map_err(|error| format!("invalid longest pause: {error}"))?))
    }

    pub(super) fn drill(&self, cluster: &DrillCluster) -> Result<Drill, Status> {
        let (scenario, max_pause) = self.validate().map_err(|text| Status::bad_request(&text))?;
        let unwanted = [Probe::Services, Probe::Dns].into_iter().filter(|_| !self.probes_services);
        let options = Options {
            api: cluster.api.clone(),
            cluster: cluster.name.clone(),
            scenario,
            seed: self.seed.unwrap_or_else(|| rand::random_range(0..100_000)),
            interval: Duration::from_millis(self.interval_ms),
            recovery_timeout: RECOVERY_TIMEOUT,
            max_pauses: Vec::from_iter(max_pause.map(|limit| (None, limit))),
            urls: Vec::new(),
            skipped: unwanted.collect(),
            image: Some(cluster.image.clone()),
            ignores_budgets: false,
        };
        Ok(Drill { target: cluster.target.clone(), options })
    }

    /// Whether a plan has the faults and hosts that the user saw, perhaps hours ago.
    pub(super) fn confirms(&self, plan: &Report) -> bool {
        plan.steps.iter().map(|step| (step.title(), step.status)).eq(self.confirmed.iter().cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(scenario: &str, interval_ms: u64, max_pause: &str) -> Option<String> {
        let (scenario, max_pause) = (scenario.into(), max_pause.into());
        Draft { scenario, interval_ms, max_pause, ..Draft::default() }.validate().err()
    }

    #[test]
    fn the_offered_scenarios_are_valid_also_as_windows_writes_them() {
        for one in scenarios()["scenarios"].as_array().unwrap() {
            let text = one["text"].as_str().unwrap();
            assert_eq!(error(text, 25, ""), None);
            assert_eq!(error(&format!("\u{feff}{}", text.replace('\n', "\r\n")), 25, " 5s"), None);
        }
    }

    #[test]
    fn errors_name_their_cause() {
        for (error, cause) in [
            (error("steps: [{fault: burn, target: node}]", 25, ""), "burn"),
            (error(&"#".repeat(MAX_SCENARIO_BYTES + 1), 25, ""), "longer than"),
            (error(scenario::DEFAULT, 0, ""), "between writes"),
            (error(scenario::DEFAULT, 25, "5"), "longest pause"),
        ] {
            assert!(error.unwrap().contains(cause), "{cause}");
        }
    }
}
