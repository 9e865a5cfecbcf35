//! Links in Markdown files, and paths of pages that any file names, lead somewhere.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tidy::{assert_none, files, root};

/// Lines of a Markdown text outside fenced code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Anchors of the headings, by GitHub's rule.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in prose(text).filter(|line| line.starts_with('#')) {
        let mut name = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        name.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
        let numbered = (1..=anchors.len()).map(|number| format!("{name}-{number}"));
        let free =
            std::iter::once(name.clone()).chain(numbered).find(|name| !anchors.contains(name));
        anchors.extend(free);
    }
    anchors
}

/// Targets of the inline links of a Markdown text, except URLs.
fn links(text: &str) -> Vec<String> {
    let prose = prose(text).collect::<Vec<_>>().join("\n");
    let outside_code = prose.split("\n\n").flat_map(|block| block.split('`').step_by(2));
    let targets = outside_code.flat_map(|part| part.split("](").skip(1));
    let targets = targets.filter_map(|rest| rest.split([')', ' ']).next());
    targets.filter(|target| !target.contains(':')).map(str::to_owned).collect()
}

/// Paths below a top-level directory that a text names. Those within URLs and other paths don't count.
fn paths_below<'a>(directory: &str, text: &'a str) -> Vec<&'a str> {
    let lines = text.lines().filter(|line| line.contains(directory));
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"/._-#".contains(letter);
    let words = lines.flat_map(|line| line.split(is_separator));
    let paths = words.map(|word| word.trim_start_matches("../").trim_start_matches("./"));
    paths
        .filter(|path| path.starts_with(directory))
        .map(|path| path.trim_end_matches('.'))
        .collect()
}

/// Resolves `PATH#ANCHOR`, of which either part may be absent, relative to a file of the repository.
fn resolve(from: &str, target: &str) -> Result<PathBuf, &'static str> {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let from = root().join(from);
    let path = if path.is_empty() { from } else { from.with_file_name(path) };
    let path = path.canonicalize().map_err(|_| "no such file")?;
    if !root().canonicalize().is_ok_and(|root| path.starts_with(root)) {
        return Err("outside the repository");
    }
    let has_anchor = |text: String| anchors(&text).contains(anchor);
    if !anchor.is_empty() && !std::fs::read_to_string(&path).is_ok_and(has_anchor) {
        return Err("no such heading");
    }
    Ok(path)
}

#[test]
fn links_and_their_anchors_resolve() {
    let mut violations = Vec::new();
    for file in files(".md") {
        for target in links(&file.text) {
            let error = resolve(&file.path, &target).err();
            violations.extend(error.map(|error| format!("{}: {target}: {error}", file.path)));
        }
    }
    assert_none("links", &violations);
}

#[test]
fn pages_that_code_messages_and_scripts_name_exist() {
    let mut violations = Vec::new();
    for file in files("") {
        for path in paths_below("docs/", &file.text) {
            let error = resolve("README.md", path).err();
            violations.extend(error.map(|error| format!("{}: {path}: {error}", file.path)));
        }
    }
    assert_none("paths of pages", &violations);
}

#[test]
fn each_page_is_listed_in_the_nearest_index() {
    let pages = files(".md");
    let mut violations = Vec::new();
    for page in pages.iter().filter(|page| page.path.starts_with("docs/")) {
        let candidates = Path::new(&page.path).ancestors().map(|path| path.join("README.md"));
        let mut indexes =
            candidates.filter_map(|path| pages.iter().find(|file| Path::new(&file.path) == path));
        let index = indexes.find(|index| index.path != page.path).expect("the root has a README");
        let wanted = resolve(&page.path, "");
        if !links(&index.text).iter().any(|target| resolve(&index.path, target) == wanted) {
            violations.push(format!("{}: not listed in {}", page.path, index.path));
        }
    }
    assert_none("index", &violations);
}

#[test]
fn links_headings_and_paths_are_found_outside_code_and_urls() {
    let text = "# A `b`, c\n[`d`](e.md#f) `[g](h)` [i](https://j)\n```\n# k [l](m)\n```\n## A b c";
    assert_eq!(links(text), ["e.md#f"]);
    assert_eq!(Vec::from_iter(anchors(text)), ["a-b-c", "a-b-c-1"]);
    let text = "See man/a.md. (\"../../man/b.md#c\") https://example.com/man/d other/man/e";
    assert_eq!(paths_below("man/", text), ["man/a.md", "man/b.md#c"]);
}

#[test]
fn broken_targets_are_reported_with_their_cause() {
    assert!(resolve("docs/README.md", "../README.md#trireme").is_ok());
    assert_eq!(resolve("README.md", "#absent"), Err("no such heading"));
    assert_eq!(resolve("README.md", "absent.md"), Err("no such file"));
}
