//! A drill that has been started.

use drill::report::Report;
use drill::{Drill, Live, Plan, Progress};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use stdx::Shutdown;

pub(super) struct Run {
    /// Keeps a request that was meant for an earlier drill from acting on this one.
    pub id: u32,
    pub user: String,
    pub stop: Shutdown,
    /// Set after the cleanup.
    pub result: OnceLock<Report>,
    planned: Report,
    live: Live,
    activity: Mutex<String>,
    finished_steps: AtomicUsize,
}

impl Run {
    pub(super) fn new(user: String, planned: Report, stop: Shutdown) -> Self {
        let (result, live, activity, finished_steps) = Default::default();
        Self { id: rand::random(), user, stop, result, planned, live, activity, finished_steps }
    }

    pub(super) async fn execute(&self, drill: Drill, plan: Plan) {
        tracing::info!(user = self.user, scenario = self.planned.scenario, "drill started");
        let note = |progress: Progress<'_>| match progress {
            Progress::Activity(text) => *self.activity.lock() = text,
            Progress::Step(at, _) => self.finished_steps.store(at + 1, Ordering::Relaxed),
        };
        let report = drill.run_live(plan, &self.stop, &note, &self.live).await;
        drill.target.release().await;
        tracing::info!(verdict = %report.verdict, reason = report.reason, notes = ?report.notes, "drill ended");
        self.result.get_or_init(|| report);
    }

    pub(super) fn message(&self) -> Value {
        let (phase, report) = match self.result.get() {
            Some(report) => ("finished", titled(report)),
            None => {
                let phase = if self.stop.is_triggered() { "stopping" } else { "running" };
                (phase, titled(self.live.report().as_ref().unwrap_or(&self.planned)))
            }
        };
        json!({
            "id": self.id, "user": self.user, "phase": phase, "report": report,
            "activity": *self.activity.lock(), "finishedSteps": self.finished_steps.load(Ordering::Relaxed),
        })
    }
}

/// A report with the titles of its steps and checks.
pub(super) fn titled(report: &Report) -> Value {
    let mut json = json!(report);
    for (at, step) in report.steps.iter().enumerate() {
        json["steps"][at]["title"] = step.title().into();
    }
    for (at, check) in report.checks.iter().enumerate() {
        json["checks"][at]["title"] = check.name.title().into();
    }
    json
}
