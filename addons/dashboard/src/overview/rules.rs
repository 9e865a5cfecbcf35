//! Recognizes problems in the columns of `kubectl get`, which are a fraction of an object's size.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Time for a new object to become ready, and for a Pod to go after its grace period.
const SETTLE_TIME: SignedDuration = SignedDuration::from_secs(15);

pub(super) type Rule = fn(&Row<'_>) -> Option<Problem>;

pub(super) const RULES: [(&str, Rule); 5] = [
    ("pods", pod),
    ("deployments.apps", replicated),
    ("statefulsets.apps", replicated),
    ("daemonsets.apps", daemon_set),
    ("jobs.batch", job),
];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub namespace: String,
    pub name: String,
    creation_timestamp: Option<String>,
    deletion_timestamp: Option<String>,
}

#[derive(Default, Serialize)]
pub(super) struct Problem {
    pub namespace: String,
    pub name: String,
    pub status: String,
    pub detail: String,
    pub severe: bool,
    /// Time before which the state is normal.
    #[serde(skip)]
    pub from: Option<Timestamp>,
}

pub(super) struct Row<'a> {
    pub columns: &'a [Value],
    pub cells: &'a [Value],
    pub metadata: &'a Metadata,
}

impl Row<'_> {
    fn cell(&self, column: &str) -> Option<&Value> {
        self.cells.get(self.columns.iter().position(|one| one["name"] == column)?)
    }

    fn text(&self, column: &str) -> &str {
        self.cell(column).and_then(Value::as_str).unwrap_or_default()
    }

    /// The numbers of a cell such as `1/3`.
    fn ready(&self) -> Option<(u64, u64)> {
        let (ready, wanted) = self.text("Ready").split_once('/')?;
        Some((ready.parse().ok()?, wanted.parse().ok()?))
    }

    fn problem(&self, status: &str, detail: String, severe: bool) -> Problem {
        let (namespace, name) = (self.metadata.namespace.clone(), self.metadata.name.clone());
        Problem { namespace, name, status: status.into(), detail, severe, from: None }
    }

    fn settled_at(&self) -> Option<Timestamp> {
        let Metadata { creation_timestamp, deletion_timestamp, .. } = self.metadata;
        let time: Timestamp =
            deletion_timestamp.as_ref().or(creation_timestamp.as_ref())?.parse().ok()?;
        time.checked_add(SETTLE_TIME).ok()
    }
}

fn pod(row: &Row<'_>) -> Option<Problem> {
    let (status, is_transient) = match row.text("Status") {
        // A gate is its owner's decision.
        "Completed" | "Succeeded" | "SchedulingGated" => return None,
        "Running" if row.ready().is_none_or(|(ready, all)| ready == all) => return None,
        "Running" => ("NotReady", true),
        status @ ("Pending" | "ContainerCreating" | "PodInitializing" | "Terminating") => {
            (status, true)
        }
        // The progress of init containers reads `Init:1/2`.
        status => (status, status.contains('/')),
    };
    let detail = match row.text("Restarts").split(' ').next().unwrap_or_default() {
        "" | "0" => String::new(),
        "1" => "1 restart".into(),
        count => format!("{count} restarts"),
    };
    let from = row.settled_at().filter(|_| is_transient);
    Some(Problem { from, ..row.problem(status, detail, !is_transient) })
}

fn replicated(row: &Row<'_>) -> Option<Problem> {
    let (ready, wanted) = row.ready()?;
    shortage(row, ready, wanted)
}

fn daemon_set(row: &Row<'_>) -> Option<Problem> {
    shortage(row, row.cell("Ready")?.as_u64()?, row.cell("Desired")?.as_u64()?)
}

fn shortage(row: &Row<'_>, ready: u64, wanted: u64) -> Option<Problem> {
    (ready < wanted && row.metadata.deletion_timestamp.is_none()).then(|| {
        let status = if ready == 0 { "Unavailable" } else { "Degraded" };
        let detail = format!("{ready} of {wanted} Pods ready");
        Problem { from: row.settled_at(), ..row.problem(status, detail, ready == 0) }
    })
}

fn job(row: &Row<'_>) -> Option<Problem> {
    matches!(row.text("Status"), "Failed" | "FailureTarget")
        .then(|| row.problem("Failed", format!("{} completions", row.text("Completions")), true))
}
