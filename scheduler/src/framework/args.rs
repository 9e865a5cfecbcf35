//! Reads a part of the configuration, such as a plugin's arguments, and collects its errors.

use api::status::FieldError;
use serde::de::DeserializeOwned;
use serde_ignored::Path;
use serde_json::Value;
use std::{ops::RangeInclusive, time::Duration};

/// A part of the configuration; null if it is missing.
#[derive(Default)]
pub(crate) struct Args {
    value: Value,
    /// Path of the part with a final dot; empty for the whole.
    prefix: String,
    pub(crate) errors: Vec<String>,
}

impl Args {
    pub(crate) fn new(value: Value, prefix: String) -> Self {
        Self { value, prefix, errors: Vec::new() }
    }

    /// Decodes the part, and rejects unknown fields. The default if it is missing or malformed.
    pub(crate) fn parse<T: DeserializeOwned + Default>(&mut self) -> T {
        if self.value.is_null() {
            return T::default();
        }
        // Unlike the JSON decoder, the YAML decoder names the field of an error.
        let text = self.value.to_string();
        let parsed =
            serde_ignored::deserialize(serde_yaml_ng::Deserializer::from_str(&text), |path| {
                let field = format!("{}{}", self.prefix, field(&path).trim_start_matches('.'));
                self.errors.push(format!("unknown field {field:?}"));
            });
        parsed.unwrap_or_else(|error| {
            let error = error.to_string();
            let error = error.rsplit_once(" at line ").map_or(&*error, |(error, _)| error);
            self.errors.push(format!("{}{error}", self.prefix));
            T::default()
        })
    }

    /// Records an error whose field is relative to the part.
    pub(crate) fn reject(&mut self, error: FieldError) {
        self.errors.push(format!("{}{}: {}", self.prefix, error.field, error.body()));
    }

    pub(crate) fn invalid(&mut self, field: &str, value: impl Into<Value>, detail: &str) {
        self.reject(FieldError::invalid(field, value, detail));
    }

    pub(crate) fn check_range(&mut self, field: &str, value: i64, range: RangeInclusive<i64>) {
        if !range.contains(&value) {
            let (first, last) = range.into_inner();
            self.invalid(field, value, &format!("not in valid range [{first}, {last}]"));
        }
    }

    /// Parses a duration; `None` if it is empty or zero, which asks for the default.
    pub(crate) fn duration(&mut self, field: &str, text: &str) -> Option<Duration> {
        let parsed = (!text.is_empty()).then(|| stdx::go_duration::parse(text))?;
        parsed
            .map_err(|error| self.invalid(field, text, &error))
            .ok()
            .filter(|time| !time.is_zero())
    }

    /// Checks the name of a label or resource.
    pub(crate) fn check_name(&mut self, field: &str, name: &str) {
        for detail in api::meta::qualified_name(name) {
            self.invalid(field, name, &detail);
        }
    }
}

fn field(path: &Path) -> String {
    match path {
        Path::Root => String::new(),
        Path::Seq { parent, index } => format!("{}[{index}]", field(parent)),
        Path::Map { parent, key } => format!("{}.{key}", field(parent)),
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => field(parent),
    }
}
