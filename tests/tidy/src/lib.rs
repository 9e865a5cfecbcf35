//! Reads the repository as text, for rules that no lint covers: layers, tables, file sizes, wording.

use std::fs;
use std::path::{Path, PathBuf};

/// Root directory of the repository.
pub fn root() -> PathBuf {
    // Cargo sets the variable at run time, too; the compiled-in path may be of another checkout.
    let here = std::env::var("CARGO_MANIFEST_DIR");
    let here = here.unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").to_owned());
    Path::new(&here).ancestors().nth(2).expect("tests/tidy is two levels below the root").to_owned()
}

/// A file of the repository.
pub struct File {
    /// Path relative to the root, with `/`.
    pub path: String,
    pub text: String,
}

impl File {
    /// Whether the whole file is test code.
    pub fn is_test(&self) -> bool {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        self.path.starts_with("tests/")
            || self.path.contains("/tests/")
            || name.ends_with("tests.rs")
            || name == "testing.rs"
    }

    /// Number of lines before the test module.
    pub fn code_lines(&self) -> usize {
        let code =
            self.text.find("#[cfg(test)]\nmod tests {").map_or(&*self.text, |at| &self.text[..at]);
        code.lines().count()
    }
}

/// All text files whose path ends with `ending`, sorted by path.
pub fn files(ending: &str) -> Vec<File> {
    let root = root();
    let mut found = Vec::new();
    walk(&root, &root, ending, &mut found);
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

fn walk(root: &Path, directory: &Path, ending: &str, found: &mut Vec<File>) {
    for entry in fs::read_dir(directory).expect("a readable directory").flatten() {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if path.is_dir() {
            if !matches!(name.as_str(), ".git" | "target") {
                walk(root, &path, ending, found);
            }
        } else if name.ends_with(ending) {
            let Ok(text) = fs::read_to_string(&path) else { continue };
            let path =
                path.strip_prefix(root).expect("below the root").to_string_lossy().into_owned();
            found.push(File { path, text });
        }
    }
}

/// Panics with all violations of a rule, if there are any.
pub fn assert_none(rule: &str, violations: &[String]) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}
