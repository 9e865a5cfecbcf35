//! Conditions and load of the nodes.

use api::fields::{flag, list, text};
use api::placement::interference::LOADS_PATH;
use client::Client;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::{sync::watch, time::Instant};

use super::census::{Summary, tally};
use super::rules::Problem;

/// Nodes that the page gets.
pub(super) const MAX_ROWS: usize = 8;
const LOAD_INTERVAL: Duration = Duration::from_secs(3);
/// A request connects to each agent, so the pause after it is at least this multiple of its duration.
const LOAD_PAUSE_FACTOR: u32 = 4;
const MAX_LOAD_INTERVAL: Duration = Duration::from_secs(40);
/// Conditions that are faults when they are true.
const FAULTS: [&str; 4] = ["NetworkUnavailable", "MemoryPressure", "DiskPressure", "PIDPressure"];

/// Loads by node name, or the reason for their absence.
type Loads = Result<Value, String>;

/// Reads the loads until it is dropped.
pub(super) async fn poll_loads(client: &Client, loads: &watch::Sender<Loads>) {
    loop {
        let began = Instant::now();
        let _ = loads.send(match client.request(http::Method::GET, LOADS_PATH, None).await {
            Ok(mut body) => Ok(api::fields::remove(&mut body, "/nodes").unwrap_or_default()),
            Err(error) if error.is_not_found() => Err("this cluster doesn't report it".into()),
            Err(error) => Err(stdx::chain(&error)),
        });
        let pause = began.elapsed() * LOAD_PAUSE_FACTOR;
        tokio::time::sleep(pause.clamp(LOAD_INTERVAL, MAX_LOAD_INTERVAL)).await;
    }
}

struct Node {
    is_ready: bool,
    is_cordoned: bool,
    problem: Option<Problem>,
}

impl Node {
    fn of(object: &Value) -> Self {
        let conditions = list(object, "/status/conditions");
        let condition =
            |name: &str| conditions.iter().find(|one| one["type"] == name).unwrap_or(&Value::Null);
        let is_ready = condition("Ready")["status"] == "True";
        let fault = match is_ready {
            true => FAULTS
                .into_iter()
                .map(|name| (name, condition(name)))
                .find(|(_, one)| one["status"] == "True"),
            false => Some(("NotReady", condition("Ready"))),
        };
        let problem = fault.map(|(status, condition)| Problem {
            name: text(object, "/metadata/name").into(),
            status: status.into(),
            detail: text(condition, "message").into(),
            severe: !is_ready,
            ..Problem::default()
        });
        Self { is_ready, is_cordoned: flag(object, "/spec/unschedulable"), problem }
    }

    /// As in `kubectl get nodes`.
    fn status(&self) -> String {
        let cordon = if self.is_cordoned { ",SchedulingDisabled" } else { "" };
        format!("{}{cordon}", if self.is_ready { "Ready" } else { "NotReady" })
    }
}

pub(super) struct Nodes {
    all: BTreeMap<String, Node>,
    loads: watch::Receiver<Loads>,
}

impl Nodes {
    pub(super) fn new(loads: watch::Receiver<Loads>) -> Self {
        Self { all: BTreeMap::new(), loads }
    }
}

/// The higher of CPU and memory usage, in percent.
fn busyness(load: &Value) -> u64 {
    let [cpu, memory] = ["cpu", "memory"].map(|name| load[name]["usage"].as_f64().unwrap_or(0.0));
    (cpu.max(memory) * 100.0) as u64
}

impl Summary for Nodes {
    fn clear(&mut self) {
        self.all.clear();
    }

    fn put(&mut self, json: &[u8]) -> serde_json::Result<()> {
        let object = serde_json::from_slice(json)?;
        self.all.insert(text(&object, "/metadata/name").into(), Node::of(&object));
        Ok(())
    }

    fn remove(&mut self, json: &[u8]) -> serde_json::Result<()> {
        self.all.remove(text(&serde_json::from_slice(json)?, "/metadata/name"));
        Ok(())
    }

    fn message(&self, _: Timestamp) -> Value {
        let read = self.loads.borrow();
        let loads = read.as_ref().unwrap_or(&Value::Null);
        let mut shown = Vec::from_iter(&self.all);
        if shown.len() > MAX_ROWS {
            shown.sort_by_cached_key(|(name, node)| {
                (node.problem.is_none(), Reverse(busyness(&loads[name])))
            });
            shown.truncate(MAX_ROWS);
        }
        let problems = Vec::from_iter(self.all.values().flat_map(|node| &node.problem));
        let mut message = tally(self.all.len(), &problems);
        message["ready"] = self.all.values().filter(|node| node.is_ready).count().into();
        message["loadError"] = json!(read.as_ref().err());
        message["rows"] = shown
            .iter()
            .map(|(name, node)| json!({"name": name, "status": node.status(), "load": loads[name]}))
            .collect();
        message
    }
}
