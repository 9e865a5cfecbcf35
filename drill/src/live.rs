//! The report of a drill while it runs.

use crate::report::{Report, Times};
use crate::timeline::Timeline;
use parking_lot::Mutex;

/// A step whose fault has begun, and that has no result yet.
#[derive(Clone, Copy)]
pub(crate) struct OpenStep {
    pub index: usize,
    pub start_ms: u64,
    pub healed_ms: Option<u64>,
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
        if let Some(OpenStep { index, start_ms, healed_ms }) = open {
            let healed_ms = healed_ms.unwrap_or(end_ms);
            report.steps[index].times.get_or_insert(Times { start_ms, healed_ms, end_ms });
        }
        report.duration_ms = end_ms;
        report.timeline = timeline.lanes(&report.steps, end_ms);
        Some(report)
    }
}
