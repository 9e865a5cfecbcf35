//! `import`: inserts snippets of the same file, and other files.

use super::CorefileError;
use super::tokens::{self, Line};
use std::collections::HashMap;
use std::path::{Path, PathBuf};

/// Maximum depth of nested imports.
const MAX_DEPTH: usize = 8;
/// Maximum number of lines with all imports.
const MAX_LINES: usize = 100_000;

/// Lines of snippets by name.
type Snippets = HashMap<String, Vec<Line>>;

/// Removes snippet definitions and replaces `import` lines. Lines of other files get the number of
/// their `import`.
pub(super) fn expand(lines: Vec<Line>, directory: &Path) -> Result<Vec<Line>, CorefileError> {
    replace_imports(lines, &mut Snippets::new(), directory, 0)
}

/// Separates snippets `(name) { … }` from other lines.
fn snippets(lines: Vec<Line>) -> Result<(Snippets, Vec<Line>), CorefileError> {
    let (mut found, mut others) = (HashMap::new(), Vec::new());
    let mut lines = lines.into_iter();
    while let Some(line) = lines.next() {
        let name = line.words[0].strip_prefix('(').and_then(|word| word.strip_suffix(')'));
        let Some(name) = name.map(str::to_owned) else {
            others.push(line);
            continue;
        };
        let (mut depth, mut body) = (1, Vec::new());
        for inner in lines.by_ref() {
            depth += i32::from(inner.words.last().is_some_and(|word| word == "{"));
            depth -= i32::from(inner.is_closing_brace());
            if depth == 0 {
                break;
            }
            body.push(inner);
        }
        if depth != 0 {
            return Err(line.error(format!("missing }} of snippet ({name})")));
        }
        found.insert(name, body);
    }
    Ok((found, others))
}

fn replace_imports(
    lines: Vec<Line>,
    snippets: &mut Snippets,
    directory: &Path,
    depth: usize,
) -> Result<Vec<Line>, CorefileError> {
    let (defined, lines) = self::snippets(lines)?;
    snippets.extend(defined);
    let mut all = Vec::with_capacity(lines.len());
    for line in lines {
        if all.len() >= MAX_LINES {
            return Err(line.error(format!("more than {MAX_LINES} lines")));
        }
        if line.words[0] != "import" {
            all.push(line);
            continue;
        }
        let bad = |cause: String| line.error(cause);
        if depth == MAX_DEPTH {
            return Err(bad(format!("import: more than {MAX_DEPTH} nested imports")));
        }
        let Some(target) = line.words.get(1) else {
            return Err(bad("import requires the name of a snippet or a file".into()));
        };
        if let Some(snippet) = snippets.get(target).cloned() {
            all.extend(replace_imports(snippet, snippets, directory, depth + 1)?);
            continue;
        }
        for file in files(&directory.join(target)).map_err(bad)? {
            let text = stdx::file::read_text(&file);
            let text = text.map_err(|error| bad(format!("import {}: {error}", file.display())))?;
            let inner = tokens::lines(&text);
            let inner = inner
                .and_then(balanced)
                .map_err(|error| bad(format!("{}, {error}", file.display())))?;
            let inner = inner.into_iter().map(|inner| Line {
                number: line.number,
                origin: format!("{}, line {}: ", file.display(), inner.number),
                words: inner.words,
            });
            let directory = file.parent().unwrap_or(directory);
            all.extend(replace_imports(inner.collect(), snippets, directory, depth + 1)?);
        }
    }
    Ok(all)
}

/// Checks the braces of an imported file, so that the error names that file.
fn balanced(lines: Vec<Line>) -> Result<Vec<Line>, CorefileError> {
    let mut open = Vec::new();
    for line in &lines {
        if line.words.last().is_some_and(|word| word == "{") {
            open.push(line);
        } else if line.is_closing_brace() && open.pop().is_none() {
            return Err(line.error("unexpected }"));
        }
    }
    match open.pop() {
        Some(line) => Err(line.error("missing } for this {")),
        None => Ok(lines),
    }
}

/// Files that match a path, whose last component may contain one `*`. A pattern may match nothing.
fn files(pattern: &Path) -> Result<Vec<PathBuf>, String> {
    let name = pattern.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let Some((begin, end)) = name.split_once('*') else {
        if pattern.exists() {
            return Ok(vec![pattern.to_owned()]);
        }
        return Err(format!("import: no snippet or file {}", pattern.display()));
    };
    let directory = pattern.parent().unwrap_or(Path::new("."));
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let matches = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.len() >= begin.len() + end.len() && name.starts_with(begin) && name.ends_with(end)
    };
    let mut found: Vec<PathBuf> =
        entries.map(|entry| entry.path()).filter(matches).filter(|path| path.is_file()).collect();
    found.sort();
    Ok(found)
}
