//! A condition on names with its replacement. Names are in lower case and end with a dot.

use crate::corefile::{CorefileError, Directive};
use hickory_proto::rr::Name;
use regex::Regex;

pub(super) const KINDS: [&str; 5] = ["exact", "prefix", "suffix", "substring", "regex"];

pub(super) struct Pattern {
    matcher: Matcher,
    to: String,
}

enum Matcher {
    Exact(String),
    Prefix(String),
    Suffix(String),
    Substring(String),
    Regex(Regex),
}

impl Pattern {
    pub(super) fn new(
        directive: &Directive,
        kind: &str,
        from: &str,
        to: &str,
    ) -> Result<Self, CorefileError> {
        // Without any final dot, a prefix or substring may end inside a label.
        let is_partial =
            matches!(kind, "prefix" | "substring") && !from.ends_with('.') && !to.ends_with('.');
        let normal = |text: &str| match text.to_lowercase() {
            text if is_partial || text.is_empty() || text.ends_with('.') => text,
            text => text + ".",
        };
        let matcher = match kind {
            "exact" => Matcher::Exact(normal(from)),
            "prefix" => Matcher::Prefix(normal(from)),
            "suffix" => Matcher::Suffix(normal(from)),
            "substring" => Matcher::Substring(normal(from)),
            "regex" => Matcher::Regex(directive.regex(from)?),
            _ => {
                let known = KINDS.join(", ");
                return Err(directive.error(format!(
                    "rewrite: unknown match type {kind:?}; supported are {known}"
                )));
            }
        };
        Ok(Self { matcher, to: normal(to) })
    }

    /// The replacement of a name that matches; an error if that is no name.
    pub(super) fn apply(&self, name: &Name) -> Option<Result<Name, String>> {
        let (name, to) = (name.to_lowercase().to_ascii(), &self.to);
        let replaced = match &self.matcher {
            Matcher::Exact(from) => (name == *from).then(|| to.clone())?,
            Matcher::Prefix(from) => format!("{to}{}", name.strip_prefix(from)?),
            Matcher::Suffix(from) => format!("{}{to}", name.strip_suffix(from)?),
            Matcher::Substring(from) => name.contains(from).then(|| name.replace(from, to))?,
            Matcher::Regex(regex) => {
                // Patterns may omit the trailing dot.
                let found =
                    regex.captures(&name).or_else(|| regex.captures(name.trim_end_matches('.')))?;
                found.iter().enumerate().fold(to.clone(), |text, (at, group)| {
                    text.replace(&format!("{{{at}}}"), group.map_or("", |group| group.as_str()))
                })
            }
        };
        Some(crate::names::zone(replaced.trim_end_matches('.')))
    }

    /// Replaces a name that matches, and returns whether it did.
    pub(super) fn replace(&self, name: &mut Name) -> bool {
        self.apply(name).and_then(Result::ok).map(|new| *name = new).is_some()
    }
}
