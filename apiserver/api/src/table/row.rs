//! [`Row`]: access to the fields of an object, and formatting of table cells.

use jiff::Timestamp;
use serde_json::{Map, Value};

use crate::{facts::Resource, fields, selector::Labels};

pub(crate) const NONE: &str = "<none>";
pub(crate) const UNSET: &str = "<unset>";
pub(crate) const UNKNOWN: &str = "<unknown>";

/// Endpoints, ports or hosts that are listed in a cell.
pub(crate) const MAX_SHOWN: usize = 3;

/// An object for which a row of a table is computed.
pub(crate) struct Row<'a> {
    pub(crate) resource: &'a Resource,
    pub(crate) object: &'a Value,
    /// Time that ages are relative to.
    pub(crate) now: Timestamp,
}

impl<'a> Row<'a> {
    /// The value at a path; `None` if it is missing or null.
    pub(crate) fn get(&self, path: &str) -> Option<&'a Value> {
        self.object.pointer(path).filter(|value| !value.is_null())
    }

    /// The string at a path; empty if it is missing.
    pub(crate) fn text(&self, path: &str) -> &'a str {
        fields::text(self.object, path)
    }

    /// The string at a path, or `none` if it is missing.
    pub(crate) fn text_or(&self, path: &str, none: &'a str) -> &'a str {
        match self.text(path) {
            "" => none,
            text => text,
        }
    }

    /// The integer at a path; 0 if it is missing.
    pub(crate) fn int(&self, path: &str) -> i64 {
        fields::integer(self.object, path).unwrap_or(0)
    }

    /// The boolean at a path; false if it is missing.
    pub(crate) fn flag(&self, path: &str) -> bool {
        fields::flag(self.object, path)
    }

    /// The items of the list at a path; empty if it is missing.
    pub(crate) fn list(&self, path: &str) -> &'a [Value] {
        fields::list(self.object, path)
    }

    pub(crate) fn map(&self, path: &str) -> Option<&'a Map<String, Value>> {
        self.get(path).and_then(Value::as_object)
    }

    /// The number of entries of the map or list at a path.
    pub(crate) fn count(&self, path: &str) -> usize {
        match self.get(path) {
            Some(Value::Object(map)) => map.len(),
            Some(Value::Array(items)) => items.len(),
            _ => 0,
        }
    }

    pub(crate) fn name(&self) -> Value {
        self.text("/metadata/name").into()
    }

    /// The time since the object was created.
    pub(crate) fn age(&self) -> Value {
        self.since("/metadata/creationTimestamp").into()
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.get("/metadata/deletionTimestamp").is_some()
    }

    /// The time since the timestamp at a path.
    pub(crate) fn since(&self, path: &str) -> String {
        self.since_text(self.text(path))
    }

    /// The time since a timestamp.
    pub(crate) fn since_text(&self, moment: &str) -> String {
        match moment.parse::<Timestamp>() {
            Ok(moment) => human_duration(self.now.duration_since(moment).as_secs()),
            Err(_) => UNKNOWN.to_owned(),
        }
    }

    /// The names and images of the containers of the Pod spec at a path.
    pub(crate) fn containers(&self, path: &str) -> [Value; 2] {
        let containers = self.list(&format!("{path}/containers"));
        let join = |key: &str| {
            let texts: Vec<&str> = containers.iter().map(|c| fields::text(c, key)).collect();
            Value::from(texts.join(","))
        };
        [join("/name"), join("/image")]
    }

    /// The labels at a path, or [`NONE`].
    pub(crate) fn labels(&self, path: &str) -> String {
        let labels = self.map(path).into_iter().flatten();
        let labels: Vec<String> = labels
            .map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default()))
            .collect();
        if labels.is_empty() { NONE.to_owned() } else { labels.join(",") }
    }

    /// The label selector at a path; empty if it selects everything.
    pub(crate) fn selector(&self, path: &str) -> String {
        let selector = self.get(path).map(Labels::from_selector);
        selector.and_then(Result::ok).map(|labels| labels.to_string()).unwrap_or_default()
    }

    /// The label selector at a path, or [`NONE`].
    pub(crate) fn selector_or_none(&self, path: &str) -> String {
        let text = self.selector(path);
        if text.is_empty() { NONE.to_owned() } else { text }
    }

    /// Whether a condition is true.
    pub(crate) fn is_true(&self, condition: &str) -> bool {
        self.condition(condition) == Some("True")
    }

    /// The status of a condition.
    pub(crate) fn condition(&self, kind: &str) -> Option<&'a str> {
        let mut conditions = self.list("/status/conditions").iter();
        let condition = conditions.find(|condition| fields::text(condition, "type") == kind);
        condition.map(|condition| fields::text(condition, "status"))
    }
}

/// Computes cells from the headings of the columns: name, age and creation time.
pub(crate) fn cells_by_heading(row: &Row<'_>) -> Vec<Value> {
    let cell = |heading: &str| match heading {
        "Name" => row.name(),
        "Age" => row.age(),
        "Created At" => row.text("/metadata/creationTimestamp").into(),
        _ => Value::Null,
    };
    row.resource.columns.iter().map(|column| cell(&column.name)).collect()
}

/// Formats a number or a string.
pub(crate) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Joins at most `limit` texts, and adds the number of the others.
pub(crate) fn few(mut all: Vec<String>, limit: usize, separator: &str) -> String {
    let more = all.len().saturating_sub(limit);
    all.truncate(limit);
    let text = all.join(separator);
    if more > 0 { format!("{text} + {more} more...") } else { text }
}

/// Formats a duration in one or two units. Longer durations have larger units.
pub fn human_duration(seconds: i64) -> String {
    let (minutes, hours) = (seconds / 60, seconds / 3600);
    let two = |a: i64, unit: &str, b: i64, small: &str| match b {
        0 => format!("{a}{unit}"),
        b => format!("{a}{unit}{b}{small}"),
    };
    match seconds {
        ..-1 => "<invalid>".to_owned(),
        -1 => "0s".to_owned(),
        0..120 => format!("{seconds}s"),
        _ if minutes < 10 => two(minutes, "m", seconds % 60, "s"),
        _ if minutes < 180 => format!("{minutes}m"),
        _ if hours < 8 => two(hours, "h", minutes % 60, "m"),
        _ if hours < 48 => format!("{hours}h"),
        _ if hours < 24 * 8 => two(hours / 24, "d", hours % 24, "h"),
        _ if hours < 24 * 365 * 2 => format!("{}d", hours / 24),
        _ if hours < 24 * 365 * 8 => two(hours / 24 / 365, "y", hours / 24 % 365, "d"),
        _ => format!("{}y", hours / 24 / 365),
    }
}
