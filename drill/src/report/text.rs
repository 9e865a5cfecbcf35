//! The report in a terminal.

use super::{Report, Status, StepReport};

/// Warnings of a step that are shown.
const MAX_WARNINGS: usize = 5;

pub(crate) fn time(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { format!("{:.1} s", ms as f64 / 1000.0) }
}

pub(super) fn symbol(status: Status) -> char {
    match status {
        Status::Passed => '✓',
        Status::Failed | Status::Refused => '✗',
        Status::Inconclusive => '?',
        Status::Planned => '·',
        Status::Skipped => '–',
    }
}

/// Formatter of the parts of a report.
#[derive(Clone, Copy)]
pub struct Text {
    pub has_color: bool,
}

impl Text {
    fn paint(self, status: Status, text: impl std::fmt::Display) -> String {
        let code = match status {
            Status::Passed => "1;32",
            Status::Failed | Status::Refused => "1;31",
            Status::Inconclusive => "1;33",
            Status::Planned | Status::Skipped => "2",
        };
        if self.has_color { format!("\x1b[{code}m{text}\x1b[0m") } else { text.to_string() }
    }

    pub fn heading(self, report: &Report) -> String {
        let Report { cluster, scenario, seed, members, may_fail, .. } = report;
        format!(
            "{cluster}: {may_fail} of {members} members may fail; scenario {scenario}, --seed {seed}\n"
        )
    }

    pub fn step(self, at: usize, step: &StepReport) -> String {
        let mark = self.paint(step.status, symbol(step.status));
        let reason = match step.status {
            Status::Passed | Status::Planned => self.paint(Status::Planned, &step.reason),
            status => self.paint(status, format!("{status}: {}", step.reason)),
        };
        let mut lines = vec![format!("{:>3} {mark} {:<36} {reason}", at + 1, step.title())];
        let pauses: Vec<String> = step
            .pauses
            .iter()
            .map(|pause| format!("{} {:>6}", pause.probe, time(pause.ms)))
            .collect();
        lines.extend((!pauses.is_empty()).then(|| pauses.join("  ")));
        lines.extend(step.warnings.iter().take(MAX_WARNINGS).map(|text| format!("! {text}")));
        if step.warnings.len() > MAX_WARNINGS {
            lines.push(format!("! and {} more, see -o json", step.warnings.len() - MAX_WARNINGS));
        }
        lines.join("\n      ")
    }

    /// Heading, steps and notes.
    pub fn plan(self, report: &Report) -> String {
        let mut lines = vec![self.heading(report)];
        lines.extend(report.steps.iter().enumerate().map(|(at, step)| self.step(at, step)));
        lines.extend(report.notes.iter().map(|note| format!("    ! {note}")));
        lines.join("\n")
    }

    /// Checks, notes and verdict.
    pub fn summary(self, report: &Report) -> String {
        let mut lines = vec![String::new()];
        for check in &report.checks {
            let (mark, reason) = (
                self.paint(check.status, symbol(check.status)),
                self.paint(Status::Planned, &check.reason),
            );
            lines.push(format!("    {mark} {:<36} {reason}", check.name.title()));
            lines.extend(check.violations.iter().map(|text| format!("      {text}")));
        }
        lines.extend(report.notes.iter().map(|note| format!("    ! {note}")));
        let verdict = self.paint(report.verdict, report.verdict);
        lines.push(format!("\n{verdict} after {}: {}", time(report.duration_ms), report.reason));
        lines.join("\n")
    }
}
