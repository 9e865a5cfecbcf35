//! The objects of a file, read as kubectl does: YAML 1.1 documents or JSON values, and Lists.

use api::codec::{self, ContentType};
use api::fields;
use serde_json::Value;

pub(super) struct Object {
    /// First line of its document.
    pub(super) line: usize,
    pub(super) value: Value,
    /// Error of the last attempt to apply it.
    pub(super) error: Option<String>,
}

/// Parses all of a file or nothing. Objects need names to be applied.
pub(super) fn parse(text: &str) -> Result<Vec<Object>, String> {
    let objects = read(text)?;
    match objects.iter().find(|one| fields::text(&one.value, "/metadata/name").is_empty()) {
        Some(one) => Err(format!("line {}: metadata.name is missing or not a string", one.line)),
        None => Ok(objects),
    }
}

/// The objects of a manifest, with or without names. An error names its line.
pub fn objects(text: &str) -> Result<Vec<Value>, String> {
    Ok(read(text)?.into_iter().map(|one| one.value).collect())
}

fn read(text: &str) -> Result<Vec<Object>, String> {
    let mut objects = Vec::new();
    for (line, document) in split(&text.replace("\r\n", "\n").replace('\r', "\n")) {
        // The second attempt is for an error with the line numbers of the file.
        let values = values(&document).or_else(|_| values(&("\n".repeat(line - 1) + &document)))?;
        for value in values {
            add(&mut objects, line, value).map_err(|cause| format!("line {line}: {cause}"))?;
        }
    }
    Ok(objects)
}

/// Splits a text into documents, each with the number of its first line.
fn split(text: &str) -> Vec<(usize, String)> {
    let (mut all, mut current) = (Vec::new(), (1, String::new()));
    for (number, line) in (1..).zip(text.lines()) {
        // Concatenated files keep their byte order marks.
        let mut line = line.trim_start_matches('\u{feff}');
        let rest = line.strip_prefix("---").or_else(|| line.strip_prefix("..."));
        if let Some(rest) =
            rest.filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '#']))
        {
            all.push(std::mem::replace(&mut current, (number, String::new())));
            line = rest.trim_start();
        }
        if current.1.is_empty() && (line.trim().is_empty() || line.starts_with(['#', '%'])) {
            current.0 = number + 1;
        } else {
            current.1.extend([line, "\n"]);
        }
    }
    all.push(current);
    all.retain(|(_, text)| !text.is_empty());
    all
}

fn values(document: &str) -> Result<Vec<Value>, String> {
    let mut json = serde_json::Deserializer::from_str(document).into_iter::<Value>();
    if let Some(Ok(first @ Value::Object(_))) = json.next() {
        let is_comment = |line: &str| line.trim().is_empty() || line.trim().starts_with('#');
        if document[json.byte_offset()..].lines().all(is_comment) {
            return Ok(vec![first]);
        }
        return [Ok(first)]
            .into_iter()
            .chain(json)
            .collect::<Result<_, _>>()
            .map_err(|error| format!("json: {error}"));
    }
    let (value, duplicates) =
        codec::parse(document.as_bytes(), ContentType::Yaml).map_err(|error| error.to_string())?;
    // Charts often repeat a label, which kubectl accepts. A second kind would hide an object.
    if document.lines().filter(|line| line.starts_with("kind:")).count() > 1
        && !duplicates.is_empty()
    {
        return Err(format!(
            "missing --- between two objects: {}",
            duplicates.concat().replace("\n ", "")
        ));
    }
    Ok(vec![value])
}

fn add(objects: &mut Vec<Object>, line: usize, mut value: Value) -> Result<(), String> {
    if value.is_null() {
        return Ok(());
    }
    let item_kind = fields::text(&value, "/kind").strip_suffix("List").map(str::to_owned);
    let is_list = value.get("items").is_some_and(|items| items.is_array() || items.is_null());
    if let Some(kind) = item_kind.filter(|_| is_list) {
        let api_version = value["apiVersion"].take();
        for item in fields::list_mut(&mut value, "/items") {
            // The items of a list such as a PodList have no type of their own.
            if item.is_object() && item.get("kind").is_none() {
                (item["kind"], item["apiVersion"]) = (kind.as_str().into(), api_version.clone());
            }
            add(objects, line, item.take())?;
        }
        return Ok(());
    }
    for field in ["/apiVersion", "/kind"] {
        if fields::text(&value, field).is_empty() {
            return Err(format!("{} is missing or not a string", &field[1..]));
        }
    }
    if !matches!(value["metadata"]["namespace"], Value::Null | Value::String(_)) {
        return Err("metadata.namespace is not a string".into());
    }
    objects.push(Object { line, value, error: None });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const YAML: &str = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\n";
    const JSON: &str = r#"{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}"#;

    #[test]
    fn all_forms_give_their_objects_with_lines() {
        for (text, lines) in [
            (" # nothing\n---\n".into(), &[][..]),
            (
                format!("%YAML 1.1\n---\n{YAML}--- # b\n---\n\u{feff}{YAML}...\n{JSON} # c"),
                &[3, 8, 12],
            ),
            (format!("{YAML}stringData:\n  a: |\n    ---\n--- {JSON}"), &[1, 7]),
            (format!("{JSON}\n\t{JSON}"), &[1, 1]),
            (format!("kind: List\nitems:\n- {JSON}\n- {{kind: List, items: [{JSON}]}}"), &[1, 1]),
            ("{apiVersion: v1, kind: SecretList, items: [metadata: {name: a}]}".into(), &[1]),
        ] {
            for end in ["\n", "\r\n", "\r"] {
                let objects = parse(&text.replace('\n', end)).expect(&text);
                assert_eq!(objects.iter().map(|one| one.line).collect::<Vec<_>>(), lines, "{text}");
                assert!(objects.iter().all(|one| one.value["kind"] == "Secret"), "{text}");
            }
        }
    }

    #[test]
    fn errors_have_the_line_in_the_file() {
        for (rest, expected) in [
            ("---\na: b\nc: d: e", "line 6: mapping values"),
            ("---\napiVersion: v1\nkind: Pod", "line 5: metadata.name is missing"),
            ("---\n- a", "line 5: apiVersion is missing"),
            (&format!("---\n{JSON}\n{{]"), "line 6"),
            (YAML, "missing ---"),
        ] {
            let error = parse(&[YAML, rest].concat()).err().expect(rest);
            assert!(error.contains(expected), "{error}");
        }
    }
}
