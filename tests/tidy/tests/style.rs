//! Sizes, names and forbidden contents of files.

use tidy::{assert_none, files, root};

/// Longest file in lines, without its test module.
const MAX_LINES: usize = 500;
/// File names without a subject.
const VAGUE_NAMES: &[&str] = &["utils.rs", "helpers.rs", "common.rs", "misc.rs"];
/// Files that may be longer. The list only shrinks.
const LONG: &[&str] = &[];

#[test]
fn files_are_short_and_begin_with_a_description() {
    let mut violations = Vec::new();
    for file in files(".rs") {
        let lines = file.code_lines();
        if lines > MAX_LINES && !file.is_test() && !LONG.contains(&file.path.as_str()) {
            violations.push(format!("{}: {lines} lines, at most {MAX_LINES}", file.path));
        }
        if lines <= MAX_LINES && LONG.contains(&file.path.as_str()) {
            violations.push(format!("{}: is short, remove it from LONG", file.path));
        }
        if !file.text.starts_with("//!") {
            violations.push(format!("{}: must begin with a //! description", file.path));
        }
        let name = file.path.rsplit('/').next().unwrap_or_default();
        if VAGUE_NAMES.contains(&name) {
            violations.push(format!("{}: name it after its subject", file.path));
        }
    }
    print_lengths();
    assert_none("files", &violations);
}

/// Prints the lengths of the product's files and functions, without tests.
#[allow(clippy::print_stdout, reason = "`make tidy` shows the output of the test that calls it")]
fn print_lengths() {
    let (mut of_files, mut of_functions) = (Vec::new(), Vec::new());
    for file in files(".rs").iter().filter(|file| !file.is_test()) {
        let code: Vec<&str> = file.text.lines().take(file.code_lines()).collect();
        of_files.push(code.len());
        of_functions.extend(function_lengths(&code));
    }
    for (what, mut lengths) in [("files", of_files), ("functions", of_functions)] {
        lengths.sort_unstable();
        let [median, high] = [50, 90].map(|percent| lengths[lengths.len() * percent / 100]);
        println!("lines of {} {what}: median {median}, 90th percentile {high}", lengths.len());
    }
}

/// Lines of each function with a body, in formatted code: from `fn` to the brace with the same indentation.
fn function_lengths(code: &[&str]) -> Vec<usize> {
    let is_modifier = |word: &&str| word.starts_with("pub") || matches!(*word, "async" | "const");
    let length = |(at, line): (usize, &&str)| {
        line.split_whitespace().find(|word| !is_modifier(word)).filter(|word| *word == "fn")?;
        let opening = code[at..].iter().find(|line| line.ends_with(['{', '}', ';']))?;
        let end = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let last = code[at..].iter().position(|line| *line == end);
        last.filter(|_| opening.ends_with('{')).map(|last| last + 1)
    };
    code.iter().enumerate().filter_map(length).collect()
}

#[test]
fn functions_are_measured_to_their_closing_brace() {
    let code = "trait A {\n    fn a();\n    async fn b() {\n        if x {\n        }\n    }\n}\npub fn c() {\n}";
    assert_eq!(function_lengths(&code.lines().collect::<Vec<_>>()), [4, 2]);
}

#[test]
fn no_unfinished_code_machine_paths_or_registry_hosts() {
    // Split, so that this file contains none of them.
    let words = [
        concat!("todo", "!("),
        concat!("unimplemented", "!("),
        concat!("#[", "ignore"),
        concat!("FIX", "ME"),
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("index.crates", ".io"),
        concat!("static.crates", ".io"),
        concat!("proxy.golang", ".org"),
        concat!("registry.npmjs", ".org"),
        concat!("pypi", ".org"),
        concat!("deb.debian", ".org"),
    ];
    let mut violations = Vec::new();
    for ending in [".rs", ".toml", ".sh", ".md", ".yaml", "Makefile"] {
        for file in files(ending).iter().filter(|file| file.path != "Cargo.lock") {
            for word in words.iter().filter(|word| file.text.contains(**word)) {
                violations.push(format!("{}: {word}", file.path));
            }
        }
    }
    assert_none("words", &violations);
}

#[test]
fn documents_stay_short() {
    for (name, limit) in [("src/main.rs", 70), ("ARCHITECTURE.md", 300), ("Makefile", 100)] {
        let text = std::fs::read_to_string(root().join(name)).expect(name);
        let lines = text.lines().count();
        assert!(lines <= limit, "{name}: {lines} lines, at most {limit}");
    }
}
