//! Ends of log files, to explain a failure.

use std::path::Path;

/// Lines shown of each file.
const LINES: usize = 12;

/// Last lines of a file, below its path.
pub(crate) fn tail(path: &Path) -> String {
    let content = std::fs::read(path).unwrap_or_default();
    let content = String::from_utf8_lossy(&content);
    let lines: Vec<&str> = content.lines().collect();
    let from = lines.len().saturating_sub(LINES);
    format!("--- {}\n{}\n", path.display(), lines[from..].join("\n"))
}

/// [`tail`] of every file in a directory.
pub(crate) fn tails(dir: &Path) -> String {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|log| tail(&log.path())).collect()
}
