//! Wording of doc comments, as limits per crate that may only fall.
//!
//! A doc comment is a noun phrase or a verb phrase about its item. Two figures show where that is forgotten: comments
//! that begin with a question word, and pronouns for persons where a component should be named.

use std::collections::BTreeMap;
use tidy::{assert_none, files};

/// Words that no doc comment should begin with.
const OPENINGS: &[&str] = &[
    "What",
    "Who",
    "Whose",
    "How",
    "Where",
    "Those",
    "None",
    "The same",
    "Nobody",
    "Somebody",
    "Whoever",
    "Whether somebody",
];
/// Pronouns for persons.
const PERSONS: &[&str] = &[
    "nobody",
    "somebody",
    "who",
    "whoever",
    "whom",
    "anybody",
    "everybody",
    "someone",
    "anyone",
    "no one",
];
/// Highest percentage of doc comments in a crate that begin with one of [`OPENINGS`].
const MAX_OPENINGS: f64 = 0.5;
/// Highest number of [`PERSONS`] per 1000 words of doc comments in a crate.
const MAX_PERSONS: f64 = 5.0;
/// Crates above these limits: directory, percentage of openings, persons per 1000 words. A row goes down with its crate.
const EXCEPTIONS: &[(&str, f64, f64)] = &[];
/// A figure below this share of its exception has to be written there.
const CLEARLY_BELOW: f64 = 0.9;

/// Doc comments of one crate.
#[derive(Default)]
struct Figures {
    comments: usize,
    words: usize,
    /// Lines with an opening, as `PATH:LINE: TEXT`.
    openings: Vec<String>,
    /// Lines with pronouns for persons, one entry for each.
    persons: Vec<String>,
}

impl Figures {
    /// Counts the comments of a file. A comment begins after a blank line of it or a line of code.
    fn add(&mut self, path: &str, text: &str) {
        let mut inside = false;
        for (at, line) in text.lines().enumerate() {
            let line = line.trim_start();
            let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
            let Some(comment) = comment.map(str::trim).filter(|comment| !comment.is_empty()) else {
                inside = false;
                continue;
            };
            let place = format!("{path}:{}: {comment}", at + 1);
            self.words += comment.split_whitespace().count();
            let persons = count(&comment.to_lowercase(), PERSONS);
            self.persons.extend(std::iter::repeat_n(place.clone(), persons));
            if !inside {
                self.comments += 1;
                if OPENINGS.iter().any(|opening| begins(comment, opening)) {
                    self.openings.push(place);
                }
            }
            inside = true;
        }
    }

    /// Percentage of openings.
    fn openings(&self) -> f64 {
        100.0 * self.openings.len() as f64 / self.comments.max(1) as f64
    }

    /// Persons per 1000 words.
    fn persons(&self) -> f64 {
        1000.0 * self.persons.len() as f64 / self.words.max(1) as f64
    }
}

/// Whether a text begins with these whole words.
fn begins(text: &str, words: &str) -> bool {
    let rest = text.strip_prefix(words);
    rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_'))
}

/// Occurrences of whole words in a text.
fn count(text: &str, words: &[&str]) -> usize {
    let starts = text.char_indices().filter(|(at, _)| {
        let before = text[..*at].chars().next_back();
        before.is_none_or(|before| !before.is_alphanumeric() && before != '_')
    });
    starts.filter(|(at, _)| words.iter().any(|word| begins(&text[*at..], word))).count()
}

/// Figures of each crate, by its directory; the binary's is the repository's root, `.`.
fn figures() -> BTreeMap<String, Figures> {
    let manifests = files("Cargo.toml");
    let directories: Vec<&str> =
        manifests.iter().filter_map(|file| file.path.strip_suffix("/Cargo.toml")).collect();
    let mut all: BTreeMap<String, Figures> = BTreeMap::new();
    for file in files(".rs") {
        let holds = |directory: &&&str| {
            file.path.strip_prefix(**directory).is_some_and(|rest| rest.starts_with('/'))
        };
        let directory = directories.iter().filter(holds).max_by_key(|directory| directory.len());
        let directory = directory.map_or(".", |directory| directory);
        all.entry(directory.to_owned()).or_default().add(&file.path, &file.text);
    }
    all
}

/// Violations of one figure of a crate: the places if it is above its limit, or the exception that can be lowered.
fn check(
    name: &str,
    found: f64,
    limit: f64,
    exception: Option<f64>,
    places: &[String],
) -> Vec<String> {
    let allowed = exception.unwrap_or(limit);
    if found > allowed {
        let mut violations = vec![format!("{name}: {found:.1}, at most {allowed}:")];
        violations.extend(places.iter().map(|place| format!("  {place}")));
        return violations;
    }
    match exception {
        Some(allowed) if allowed > limit && found <= limit => {
            vec![format!("{name}: {found:.1}: write {limit} into EXCEPTIONS, or remove the row")]
        }
        Some(allowed) if allowed > limit && found < CLEARLY_BELOW * allowed => {
            vec![format!(
                "{name}: write {:.1} into EXCEPTIONS instead of {allowed}",
                (10.0 * found).ceil() / 10.0
            )]
        }
        _ => Vec::new(),
    }
}

#[test]
fn doc_comments_name_things_instead_of_persons_and_questions() {
    let all = figures();
    let mut violations = Vec::new();
    for (directory, figures) in &all {
        let (openings, persons) = (figures.openings(), figures.persons());
        println!(
            "{directory:<28}{openings:>5.1} % bad openings{persons:>6.1} persons per 1000 words"
        );
        let row = EXCEPTIONS.iter().find(|row| row.0 == directory);
        let name = format!("{directory}: % of comments with a bad opening");
        let exception = row.map(|row| row.1);
        violations.extend(check(
            &name,
            figures.openings(),
            MAX_OPENINGS,
            exception,
            &figures.openings,
        ));
        let name = format!("{directory}: persons per 1000 words");
        let exception = row.map(|row| row.2);
        violations.extend(check(
            &name,
            figures.persons(),
            MAX_PERSONS,
            exception,
            &figures.persons,
        ));
    }
    let unknown = EXCEPTIONS.iter().filter(|row| !all.contains_key(row.0));
    violations.extend(unknown.map(|row| format!("{}: no such crate, remove its row", row.0)));
    assert_none("doc comments", &violations);
}

#[test]
fn openings_and_persons_are_counted_by_whole_words() {
    let mut figures = Figures::default();
    let text =
        "/// What it is.\n/// Whoever asks.\n///\n/// Whatever: no one, anyone.\nfn x() {}\n";
    figures.add("a.rs", text);
    assert_eq!((figures.comments, figures.words), (2, 9));
    assert_eq!(figures.openings, ["a.rs:1: What it is."]);
    assert_eq!(figures.persons.len(), 3);
}

#[test]
fn limits_are_kept_and_exceptions_go_down() {
    let places = ["a.rs:1: What".to_owned()];
    assert_eq!(check("a", 0.4, 0.5, None, &places), Vec::<String>::new());
    assert_eq!(check("a", 0.6, 0.5, None, &places), ["a: 0.6, at most 0.5:", "  a.rs:1: What"]);
    assert_eq!(check("a", 6.8, 0.5, Some(7.0), &places), Vec::<String>::new());
    let lower = check("a", 3.02, 0.5, Some(7.0), &places);
    assert_eq!(lower, ["a: write 3.1 into EXCEPTIONS instead of 7"]);
    assert!(check("a", 0.4, 0.5, Some(7.0), &places)[0].contains("remove the row"));
}
