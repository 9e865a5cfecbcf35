//! Converts YAML 1.1 to JSON, with the results and errors of upstream's `sigs.k8s.io/yaml`.
//!
//! Upstream's converter uses a port of libyaml. This module has the same stages: `text` decodes bytes, `scanner` (with
//! `scalar` and `properties`) produces tokens, `compose` nodes, and `decode` the document, with `resolve` for the types
//! of scalars. `json_subset` is a shortcut past all of them for bodies that are plain JSON.
//!
//! Only the first document is read. Plain `yes`, `on` and `y` are booleans. Keys become strings and are sorted. The
//! last of duplicate keys wins, and each is reported with its line. Limits on nesting and aliases are lower than
//! upstream's.
//!
//! An empty `[]` or `{}` as a key is an error here. Upstream's scanner doesn't recognize it as a key and ends the
//! document after it.

mod alias;
mod compose;
mod decode;
mod json_subset;
mod line;
mod properties;
mod resolve;
mod scalar;
mod scanner;
mod text;

#[cfg(test)]
mod tests;

use serde_json::Value;

use super::{doc::Doc, error::Error};

/// Parses the first document. Also returns an error about its duplicate keys, if there are any.
pub(super) fn scan(bytes: &[u8]) -> Result<(Doc<'static>, Vec<String>), Error> {
    let nodes = compose::compose(&text::decode(bytes)).map_err(Error::Yaml)?;
    let (doc, duplicates) = decode::decode(&nodes).map_err(Error::Yaml)?;
    let mut problems = Vec::new();
    if !duplicates.is_empty() {
        let lines: Vec<String> = duplicates.iter().map(|d| format!("\n  {d}")).collect();
        problems.push(format!("yaml: unmarshal errors:{}", lines.concat()));
    }
    Ok((doc, problems))
}

/// Parses a body to a value, without a type. Also returns an error about duplicate keys.
pub(super) fn parse(bytes: &[u8]) -> Result<(Value, Vec<String>), Error> {
    if let Some(value) = json_subset::parse(bytes) {
        return Ok((value, Vec::new()));
    }
    let (doc, problems) = scan(bytes)?;
    Ok((doc.into_plain_value(), problems))
}
