//! The report of a drill while it runs.

use crate::report::{Report, Times};
use crate::timeline::Timeline;
use parking_lot::Mutex;

/// The last step whose fault has begun.
#[derive(Clone, Copy)]
pub(crate) struct OpenStep {
    pub index: usize,
    pub start_ms: u64,
    pub healed_ms: Option<u64>,
}

impl OpenStep {
    /// Gives the step its times unless it has them. Without, the silence of its own hosts would count as a pause.
    pub(crate) fn end(self, report: &mut Report, end_ms: u64) {
        let (start_ms, healed_ms) = (self.start_ms, self.healed_ms.unwrap_or(end_ms));
        report.steps[self.index].times.get_or_insert(Times { start_ms, healed_ms, end_ms });
    }
}

/// Lets another task follow [`Drill::run_live`](crate::Drill::run_live).
#[derive(Default)]
pub struct Live(Mutex<Option<(Report, Timeline, Option<OpenStep>)>>);

impl Live {
    pub(crate) fn publish(&self, report: &Report, timeline: &Timeline, open: Option<OpenStep>) {
        *self.0.lock() = Some((report.clone(), timeline.clone(), open));
    }

    /// Steps, checks and timeline up to now, without a verdict; `None` before the start.
    pub fn report(&self) -> Option<Report> {
        let (mut report, timeline, open) = self.0.lock().clone()?;
        let end_ms = timeline.now();
        if let Some(step) = open {
            step.end(&mut report, end_ms);
        }
        report.duration_ms = end_ms;
        report.timeline = timeline.lanes(&report.steps, end_ms);
        Some(report)
    }
}
