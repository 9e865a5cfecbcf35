//! Shortcut for YAML bodies that are a line of plain JSON, as clients send for server-side apply.
//!
//! The two languages differ in escapes, numbers, line breaks, the length of keys and their errors. A body in which any
//! of that could matter is left to the YAML parser.

use serde_json::{Map, Value};

use super::{
    super::{depth::MAX_DEPTH, doc::Doc, json},
    scanner::MAX_KEY,
};

/// Escapes that YAML lacks, of a slash and of surrogates, and blanks that count to the length of a key.
const DOUBTFUL: [&str; 4] = ["\\/", "\\ud", "\\uD", " :"];
/// Bytes of a key that is short enough in quotes, even if it consists of `\u` escapes.
const MAX_KEY_BYTES: usize = (MAX_KEY - 2) / 6;

/// Parses a body; `None` unless it certainly has the same value as YAML, and no duplicate keys.
pub(super) fn parse(bytes: &[u8]) -> Option<Value> {
    let line = str::from_utf8(bytes.strip_suffix(b"\n").unwrap_or(bytes)).ok()?;
    let is_plain = line.starts_with('{')
        && line.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        && !DOUBTFUL.iter().any(|text| line.contains(text));
    is_plain.then(|| value(json::scan(line.as_bytes()).ok()?, MAX_DEPTH))?
}

fn value(doc: Doc<'_>, levels: usize) -> Option<Value> {
    let below = levels.checked_sub(1)?;
    match doc {
        Doc::Num(text) => text.parse::<i64>().ok().map(Value::from),
        Doc::Arr(items) => items.into_iter().map(|item| value(item, below)).collect(),
        Doc::Obj(fields) => {
            let mut map = Map::new();
            for (key, field) in fields {
                if key.len() > MAX_KEY_BYTES
                    || map.insert(key.into_owned(), value(field, below)?).is_some()
                {
                    return None;
                }
            }
            Some(Value::Object(map))
        }
        scalar => Some(scalar.into_plain_value()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::scan;
    use super::*;

    /// Whether the shortcut takes a body. If so, the YAML parser must agree.
    fn is_taken(body: &str) -> bool {
        let Some(value) = parse(body.as_bytes()) else { return false };
        let (doc, problems) =
            scan(body.as_bytes()).unwrap_or_else(|error| panic!("{body}: {error}"));
        assert_eq!((value, problems), (doc.into_plain_value(), vec![]), "{body}");
        true
    }

    #[test]
    fn bodies_of_clients_are_taken() {
        assert!(is_taken(
            r#"{"a":{"b":[1,-2,-0,true,null,{},[]],"<<":"\u003c\"\\\n # x"},"":"yes"}"#
        ));
        assert!(is_taken("{\"a\": 1, \"b\": \"2026-01-02\"} \n"));
    }

    #[test]
    fn bodies_with_another_meaning_are_not_taken() {
        let long_key = format!(r#"{{"{}":1}}"#, "k".repeat(MAX_KEY));
        let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(MAX_DEPTH), "]".repeat(MAX_DEPTH));
        for body in [
            r#"{"a":1,"a":2}"#,
            r#"{"a":1.0}"#,
            r#"{"a":1e3}"#,
            r#"{"a":"\/"}"#,
            r#"{"a":"\ud83d\ude00"}"#,
            "{\"a\"\n:1}",
            "{\"a\":\"\u{7f}\"}",
            "{\"a\":\"\u{85}\"}",
            &long_key,
            &deep,
        ] {
            assert!(!is_taken(body), "{body}");
        }
    }

    #[test]
    fn any_three_characters_in_a_body_have_the_value_of_yaml() {
        const CHARACTERS: &str = r#" "\':,#-?&*!|>%{}[]01nu"#;
        let mut taken = 0;
        for [a, b, c] in CHARACTERS.chars().flat_map(|a| {
            CHARACTERS.chars().flat_map(move |b| CHARACTERS.chars().map(move |c| [a, b, c]))
        }) {
            taken += usize::from(is_taken(&format!(r#"{{"{a}{b}{c}":"{a}{b}{c}"}}"#)));
            taken += usize::from(is_taken(&format!(r#"{{"k":{a}{b}{c}}}"#)));
        }
        assert!(taken > 5000, "{taken}");
    }
}
