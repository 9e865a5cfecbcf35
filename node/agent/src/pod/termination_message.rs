//! Termination messages: a container's message file or, with `FallbackToLogsOnError`, the end of
//! its log.

use runtime::Container;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

const MAX_MESSAGE_BYTES: u64 = 4096;
const MAX_LOG_BYTES: usize = 2048;
const MAX_LOG_LINES: u64 = 80;

/// Reads the termination message of a container that has exited.
pub(crate) fn read(container: &Container) -> Option<String> {
    let labels = &container.config.labels;
    let file = labels.get(crate::labels::MESSAGE_FILE);
    let text = file.and_then(|file| tail(Path::new(file), MAX_MESSAGE_BYTES)).unwrap_or_default();
    if !text.is_empty() {
        return Some(text);
    }
    let policy = labels.get(crate::labels::MESSAGE_POLICY).map(String::as_str);
    let failed = super::runtime_pod::exit_code(container) != Some(0);
    let log = container.config.log_path.as_deref().filter(|_| failed);
    match (policy, log) {
        (Some("FallbackToLogsOnError"), Some(log)) => log_tail(log),
        _ => None,
    }
}

/// The last bytes of a regular file as text.
fn tail(path: &Path, max_bytes: u64) -> Option<String> {
    let mut file = File::open(path).ok()?;
    let length = file.metadata().ok().filter(std::fs::Metadata::is_file)?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(max_bytes))).ok()?;
    let mut bytes = Vec::new();
    file.take(max_bytes).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

fn log_tail(log: &Path) -> Option<String> {
    let output = runtime::log::tail(log, MAX_LOG_LINES).ok()?;
    Some(
        String::from_utf8_lossy(&output[output.len().saturating_sub(MAX_LOG_BYTES)..]).into_owned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use runtime::log::{Stream, Writer};

    #[test]
    fn a_message_from_the_log_is_the_end_of_the_output() {
        let message = |output: &str| {
            let file = tempfile::NamedTempFile::new().unwrap();
            let mut log = Writer::open(file.path(), 1 << 20, 2).unwrap();
            log.write(Stream::Stdout, output.as_bytes()).unwrap();
            log.finish(Stream::Stdout).unwrap();
            log_tail(file.path()).unwrap()
        };
        assert_eq!(message("one two\nDONE"), "one two\nDONE");
        assert_eq!(message(&"a\n".repeat(100)), "a\n".repeat(80));
        assert_eq!(message(&"a".repeat(17_000)), "a".repeat(2048));
    }
}
