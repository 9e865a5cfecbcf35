//! Position in a log. `sinceTime` counts whole seconds and lines may share a timestamp, so a response that resumes
//! begins with lines that the page has.

use super::lines::Line;
use jiff::Timestamp;

#[derive(Default)]
pub(super) struct Cursor {
    /// Latest timestamp that was sent.
    time: Option<Timestamp>,
    /// First line that was sent with it; `tailLines` may have cut off earlier ones. `None` if the page has them all.
    first: Option<String>,
    /// Number of lines that were sent with it.
    sent: usize,
    /// Number of those that the response has repeated; `None` once it is past them.
    repeated: Option<usize>,
}

impl Cursor {
    pub(super) fn after(time: Option<Timestamp>) -> Self {
        Self { time, ..Self::default() }
    }

    /// Begins a response; returns the time from which to ask for it.
    pub(super) fn resume(&mut self) -> Option<Timestamp> {
        self.repeated = self.time.map(|_| 0);
        self.time
    }

    pub(super) fn is_new(&mut self, line: &Line) -> bool {
        if line.timestamp > self.time {
            *self = Self {
                time: line.timestamp,
                first: Some(line.text.clone()),
                sent: 1,
                repeated: None,
            };
            return true;
        }
        let is_latest = line.timestamp == self.time;
        let Some(repeated) = self.repeated else {
            self.sent += usize::from(is_latest);
            return true;
        };
        if is_latest && (repeated > 0 || self.first.as_ref() == Some(&line.text)) {
            self.repeated = Some(repeated + 1).filter(|count| *count < self.sent);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::super::lines::Splitter;
    use super::*;

    /// New lines of a response in which `1a` is the text `a` at second 1.
    fn read(cursor: &mut Cursor, log: &str) -> String {
        cursor.resume();
        let line = |word: &str| format!("2026-01-01T00:00:0{}Z {}\n", &word[..1], &word[1..]);
        let lines =
            Splitter::default().push(log.split(' ').map(line).collect::<String>().as_bytes());
        lines.into_iter().filter(|line| cursor.is_new(line)).map(|line| line.text).collect()
    }

    #[test]
    fn a_log_resumes_between_equal_lines_of_one_timestamp() {
        let mut cursor = Cursor::default();
        assert_eq!(read(&mut cursor, "1a 2b 2b"), "abb");
        assert_eq!(read(&mut cursor, "1a 2b"), "");
        assert_eq!(read(&mut cursor, "1a 2b 2b 2b 3c"), "bc");
    }

    #[test]
    fn lines_before_the_tail_do_not_shift_the_position() {
        let mut cursor = Cursor::default();
        assert_eq!(read(&mut cursor, "1c 1d"), "cd");
        assert_eq!(read(&mut cursor, "1a 1b 1c 1d 1e"), "e");
    }

    #[test]
    fn lines_are_kept_when_the_clock_steps_back() {
        assert_eq!(read(&mut Cursor::default(), "5a 1b 2c"), "abc");
    }

    #[test]
    fn a_page_that_reconnects_gets_only_later_lines() {
        let mut cursor = Cursor::after("2026-01-01T00:00:02Z".parse().ok());
        assert_eq!(read(&mut cursor, "1a 2b 2c 3d"), "d");
    }
}
