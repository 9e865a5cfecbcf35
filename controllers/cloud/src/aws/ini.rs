//! The INI syntax that upstream's cloud configuration and AWS's shared files have in common.

use super::error::{Result, invalid};

pub(super) struct Section {
    pub(super) name: String,
    /// Keys and values in the order of the file. A key may repeat; alone, it has the value `true`.
    pub(super) entries: Vec<(String, String)>,
}

/// Parses a file. Errors quote none of its text, which may be secret.
pub(super) fn parse(text: &str) -> Result<Vec<Section>> {
    let mut sections: Vec<Section> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = without_comment(line).trim();
        let malformed = || invalid(format!("line {number}: expected [SECTION]"));
        if let Some(header) = line.strip_prefix('[') {
            let name = header.strip_suffix(']').ok_or_else(malformed)?.trim().to_owned();
            sections.push(Section { name, entries: Vec::new() });
        } else if !line.is_empty() {
            let (key, value) = line.split_once('=').unwrap_or((line, "true"));
            let entry = (key.trim().to_owned(), value.trim().trim_matches('"').to_owned());
            sections.last_mut().ok_or_else(malformed)?.entries.push(entry);
        }
    }
    Ok(sections)
}

fn without_comment(line: &str) -> &str {
    let mut prefixes = line.match_indices(['#', ';']).map(|(at, _)| &line[..at]);
    prefixes.find(|text| text.is_empty() || text.ends_with(char::is_whitespace)).unwrap_or(line)
}
