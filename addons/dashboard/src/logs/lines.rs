//! Lines of a log with timestamps.

use jiff::Timestamp;

const MAX_LINE_BYTES: usize = 256 << 10;

#[derive(Debug, serde::Serialize)]
pub(super) struct Line {
    /// Empty in a message of the node itself.
    time: String,
    pub text: String,
    #[serde(skip)]
    pub timestamp: Option<Timestamp>,
}

#[derive(Default)]
pub(super) struct Splitter {
    partial: Vec<u8>,
    omitted_bytes: usize,
}

impl Splitter {
    /// Returns the lines that `data` completes.
    pub(super) fn push(&mut self, data: &[u8]) -> Vec<Line> {
        let mut lines = Vec::new();
        for (index, piece) in data.split(|byte| *byte == b'\n').enumerate() {
            if index > 0 {
                lines.extend(self.take());
            }
            let kept = piece.len().min(MAX_LINE_BYTES - self.partial.len());
            self.partial.extend_from_slice(&piece[..kept]);
            self.omitted_bytes += piece.len() - kept;
        }
        lines
    }

    /// Ends the current line.
    pub(super) fn take(&mut self) -> Option<Line> {
        let Self { partial, omitted_bytes } = std::mem::take(self);
        let line = String::from_utf8_lossy(partial.strip_suffix(b"\r").unwrap_or(&partial));
        let (time, text) = line.split_once(' ').unwrap_or((&line, ""));
        let timestamp = time.parse().ok();
        let (time, text) = if timestamp.is_some() { (time, text) } else { ("", &*line) };
        let text = match omitted_bytes {
            0 => text.to_owned(),
            count => format!("{text}… [{count} more bytes]"),
        };
        (!line.is_empty()).then(|| Line { time: time.to_owned(), text, timestamp })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_and_characters_may_span_frames() {
        let mut splitter = Splitter::default();
        let log = "2026-01-01T00:00:00Z ä b\r\n2026-01-01T00:00:00Z \nno time\n";
        let lines = log.bytes().flat_map(|byte| splitter.push(&[byte]));
        assert_eq!(lines.map(|line| line.text).collect::<Vec<_>>(), ["ä b", "", "no time"]);
    }

    #[test]
    fn an_overlong_line_is_cut_and_says_so() {
        let mut splitter = Splitter::default();
        splitter.push(&vec![b'x'; MAX_LINE_BYTES + 7]);
        assert!(splitter.push(b"\n")[0].text.ends_with("x… [7 more bytes]"));
    }
}
