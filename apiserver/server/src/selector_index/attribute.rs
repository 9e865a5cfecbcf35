//! Indexed attributes, and their values in stored objects.

use memchr::memmem::Finder;

/// Part of an object that selectors name.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Attribute {
    /// A field with a name as its value, by its path.
    Field(&'static str),
    /// A label by its key.
    Label(String),
}

/// Requirement of a selector that an attribute has exactly one value, which isn't empty.
#[derive(Debug, Clone)]
pub(crate) struct Term {
    pub attribute: Attribute,
    pub value: String,
}

/// Finds the values of an attribute in stored JSON without parsing it. Names and labels need no escape sequences, and
/// quotes within other strings have one. Fields and labels of the same name elsewhere in the object are found too.
pub(crate) struct ValueFinder {
    /// Start of the maps to search; `None` for the whole object.
    within: Option<Finder<'static>>,
    /// Text before a value.
    before: Finder<'static>,
}

impl ValueFinder {
    pub(crate) fn new(attribute: &Attribute) -> Self {
        let (within, name) = match attribute {
            Attribute::Field(path) => (None, path.rsplit('.').next().unwrap_or(path)),
            Attribute::Label(key) => (Some(Finder::new("\"labels\":{")), key.as_str()),
        };
        Self { within, before: Finder::new(&format!("\"{name}\":\"")).into_owned() }
    }

    /// Distinct values in a stored object.
    pub(crate) fn values<'s>(&self, stored: &'s [u8]) -> Vec<&'s [u8]> {
        let until = |end: u8, text: &'s [u8]| &text[..memchr::memchr(end, text).unwrap_or(0)];
        let mut values = Vec::new();
        let mut search = |part: &'s [u8]| {
            let starts = self.before.find_iter(part).map(|at| at + self.before.needle().len());
            values.extend(starts.map(|start| until(b'"', &part[start..])));
        };
        match &self.within {
            Some(maps) => maps.find_iter(stored).for_each(|at| search(until(b'}', &stored[at..]))),
            None => search(stored),
        }
        values.sort_unstable();
        values.dedup();
        values
    }
}
