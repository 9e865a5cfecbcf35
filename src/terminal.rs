//! Terminal output: results on standard output; progress, remarks and errors on standard error.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "this is where output to people happens"
)]

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Output formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Output {
    Text,
    Json,
}

/// Prints a result to standard output.
pub(crate) fn line(text: impl Display) {
    use std::io::Write;
    let mut out = std::io::stdout().lock();
    // Ignores a closed pipe.
    let _ = writeln!(out, "{text}");
    let _ = out.flush();
}

/// Prints a remark to standard error.
pub(crate) fn note(text: impl Display) {
    use std::io::Write;
    // Ignores a closed pipe, on which `eprintln` would panic.
    let _ = writeln!(std::io::stderr().lock(), "{text}");
}

/// Prints an error and its causes on one line.
pub(crate) fn error(error: &anyhow::Error) {
    note(format_args!("error: {error:#}"));
}

/// Asks whether to continue after a warning; fails unless the answer is yes.
pub(crate) fn confirm(warning: &str) -> anyhow::Result<()> {
    use std::io::IsTerminal;
    anyhow::ensure!(std::io::stdin().is_terminal(), "{warning}: confirm with --yes");
    note(format_args!("Warning: {warning}. Continue? [y/N]"));
    let mut response = String::new();
    std::io::stdin().read_line(&mut response)?;
    anyhow::ensure!(matches!(response.trim(), "y" | "Y" | "yes"), "cancelled");
    Ok(())
}

/// Progress of a command: prints each completed step with its duration.
pub(crate) struct Steps {
    started: Instant,
    last: Instant,
    is_quiet: bool,
}

impl Steps {
    /// Starts the timer.
    pub(crate) fn start() -> Self {
        let now = Instant::now();
        Self { started: now, last: now, is_quiet: false }
    }

    /// Progress that prints nothing, for steps that run concurrently.
    pub(crate) fn quiet() -> Self {
        Self { is_quiet: true, ..Self::start() }
    }

    /// Prints a completed step.
    pub(crate) fn done(&mut self, text: impl Display) {
        let now = Instant::now();
        if !self.is_quiet {
            note(format_args!("  \u{2713} {text:<58} {:>8}", short(now - self.last)));
        }
        self.last = now;
    }

    /// Time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}

/// Formats the time since a moment, as kubectl does.
pub(crate) fn age(since: jiff::Timestamp) -> String {
    api::table::human_duration(jiff::Timestamp::now().duration_since(since).as_secs().max(0))
}

/// Formats a duration.
pub(crate) fn short(time: Duration) -> String {
    if time < Duration::from_secs(1) {
        format!("{} ms", time.as_millis())
    } else {
        format!("{:.2} s", time.as_secs_f64())
    }
}
