//! Live output of a drill: finished steps, and in a terminal one line with the current activity below them.

use drill::{Progress, report::text::Text};
use std::io::{IsTerminal, Write, stderr, stdout};

use crate::terminal::{self, Output};

pub(super) struct Screen {
    pub text: Text,
    output: Output,
    is_live: bool,
}

impl Screen {
    pub(super) fn new(output: Output) -> Self {
        let is_live =
            stderr().is_terminal() && std::env::var("TERM").is_ok_and(|term| term != "dumb");
        let has_color = is_live && stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none();
        Self { text: Text { has_color }, output, is_live }
    }

    /// Prints lines that stay; beside JSON, to standard error.
    pub(super) fn print(&self, lines: &str) {
        self.replace_activity("");
        match self.output {
            Output::Text => terminal::line(lines),
            Output::Json => terminal::note(lines),
        }
    }

    pub(super) fn show(&self, progress: Progress<'_>) {
        match progress {
            Progress::Activity(text) => self.replace_activity(&format!("    … {text}")),
            Progress::Step(at, step) => self.print(&self.text.step(at, step)),
        }
    }

    fn replace_activity(&self, text: &str) {
        if self.is_live {
            // Wrapping is turned off, because only the last row could be erased.
            let line = format!("\r\x1b[K\x1b[?7l{}\x1b[?7h\r", text.replace(char::is_control, " "));
            let _ = stderr().write_all(line.as_bytes());
        }
    }
}
