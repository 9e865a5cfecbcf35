//! An annotation with a typed value.

use std::collections::BTreeMap;

/// Maximum number of items in a list.
const MAX_ITEMS: usize = 1000;

/// Key of an annotation, with the parser of its value.
pub struct Annotation<T> {
    pub key: &'static str,
    pub(super) parser: fn(&str) -> Result<T, String>,
}

impl<T> Annotation<T> {
    /// Parses a value; the error says what is expected.
    pub fn parse(&self, text: &str) -> Result<T, String> {
        (self.parser)(text.trim())
    }

    /// Value among an object's annotations. A malformed one counts as absent: its writer got a warning.
    pub fn of(&self, annotations: Option<&BTreeMap<String, String>>) -> Option<T> {
        self.parse(annotations?.get(self.key)?).ok()
    }
}

/// Parses a list whose items are separated by commas or line ends.
pub(super) fn list<T>(text: &str, item: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let items = text.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty());
    let items = items.take(MAX_ITEMS + 1).map(item).collect::<Result<Vec<_>, _>>()?;
    if items.len() > MAX_ITEMS {
        return Err(format!("must have at most {MAX_ITEMS} items"));
    }
    Ok(items)
}
