//! [`Fields`]: field selectors such as `metadata.name=a,spec.nodeName!=b`. Commas, equals signs and backslashes in
//! values are escaped with a backslash.

use std::fmt;

use super::error::Error;

/// A field selector. It selects objects that meet all terms.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fields {
    terms: Vec<Term>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Term {
    path: String,
    value: String,
    equal: bool,
}

impl Fields {
    /// Parses a field selector. An empty text selects everything.
    pub fn parse(text: &str) -> Result<Fields, Error> {
        let mut terms = Vec::new();
        for term in split(text) {
            if term.is_empty() {
                continue;
            }
            let Some((path, operator, value)) = parts(term) else {
                let why = format!("invalid selector: '{text}'; can't understand '{term}'");
                return Err(Error(why));
            };
            let value = unescape(value)?;
            if path.is_empty() && value.is_empty() {
                continue;
            }
            terms.push(Term { path: path.to_owned(), value, equal: operator != "!=" });
        }
        Ok(Fields { terms })
    }

    /// Selects objects with a value at a path.
    pub fn equal(path: &str, value: &str) -> Fields {
        let term = Term { path: path.to_owned(), value: value.to_owned(), equal: true };
        Fields { terms: vec![term] }
    }

    /// The paths of the terms.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.terms.iter().map(|term| term.path.as_str())
    }

    /// The value that a path must have, if there is a term for it.
    pub fn exact(&self, path: &str) -> Option<&str> {
        let term = self.terms.iter().find(|term| term.equal && term.path == path)?;
        Some(&term.value)
    }

    /// Path and value of all terms that demand a value.
    pub fn exact_terms(&self) -> impl Iterator<Item = (&str, &str)> {
        let terms = self.terms.iter().filter(|term| term.equal);
        terms.map(|term| (term.path.as_str(), term.value.as_str()))
    }

    /// Whether the selector matches an object. `get` returns the value at a path; empty if it is missing.
    pub fn matches(&self, get: impl Fn(&str) -> String) -> bool {
        self.terms.iter().all(|term| (get(&term.path) == term.value) == term.equal)
    }

    /// Whether the selector selects everything.
    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, term) in self.terms.iter().enumerate() {
            if at > 0 {
                f.write_str(",")?;
            }
            let operator = if term.equal { "=" } else { "!=" };
            let value = term.value.replace('\\', "\\\\").replace(',', "\\,").replace('=', "\\=");
            write!(f, "{}{operator}{value}", term.path)?;
        }
        Ok(())
    }
}

/// Splits a text at commas that aren't escaped.
fn split(text: &str) -> Vec<&str> {
    let (mut out, mut start, mut escaped) = (Vec::new(), 0, false);
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            ',' => {
                out.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    out.push(&text[start..]);
    out
}

/// Splits a term at its first operator.
fn parts(term: &str) -> Option<(&str, &str, &str)> {
    term.char_indices().find_map(|(at, _)| {
        let rest = &term[at..];
        let operator = ["!=", "==", "="].into_iter().find(|operator| rest.starts_with(operator))?;
        Some((&term[..at], operator, &rest[operator.len()..]))
    })
}

fn unescape(text: &str) -> Result<String, Error> {
    let mut out = String::with_capacity(text.len());
    let mut escaped = false;
    for c in text.chars() {
        match c {
            '\\' | ',' | '=' if escaped => {
                out.push(c);
                escaped = false;
            }
            _ if escaped => {
                return Err(Error(format!(
                    "invalid field selector: invalid escape sequence: \\{c}"
                )));
            }
            '\\' => escaped = true,
            ',' | '=' => {
                let why = format!("unescaped character in value: {}", u32::from(c));
                return Err(Error(format!("invalid field selector: {why}")));
            }
            c => out.push(c),
        }
    }
    if escaped {
        return Err(Error("invalid field selector: invalid escape sequence: \\".to_owned()));
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_match_if_they_meet_all_terms() {
        let fields = Fields::parse(r"metadata.name=a\,b,spec.x!=c").expect("a selector");
        assert_eq!(fields.paths().collect::<Vec<_>>(), ["metadata.name", "spec.x"]);
        assert_eq!(fields.exact("metadata.name"), Some("a,b"));
        assert!(fields.matches(|path| if path == "spec.x" { "d" } else { "a,b" }.to_owned()));
        assert!(!fields.matches(|_| "c".to_owned()));
        assert_eq!(fields.to_string(), r"metadata.name=a\,b,spec.x!=c");
    }

    #[test]
    fn errors_are_those_of_upstream() {
        for (text, want) in [
            (
                "metadata.name",
                "invalid selector: 'metadata.name'; can't understand 'metadata.name'",
            ),
            (r"a=\x", r"invalid field selector: invalid escape sequence: \x"),
            ("a=b=c", "invalid field selector: unescaped character in value: 61"),
        ] {
            assert_eq!(Fields::parse(text).expect_err(text).to_string(), want);
        }
    }
}
