//! The errors that validation of an object collects.

use std::collections::HashSet;

use serde_json::Value;

use super::{field::FieldError, path::Path};
use crate::go_text;

/// Errors in upstream's order: those of hand-written validation, then those of declarative validation, which upstream
/// generates from tags of its Go types.
#[derive(Default)]
pub(crate) struct Errors {
    handwritten: Vec<FieldError>,
    declarative: Vec<FieldError>,
}

impl Errors {
    /// Returns all errors in upstream's order. Equal ones of hand-written validation are reported once.
    pub(crate) fn finish(mut self) -> Vec<FieldError> {
        let mut seen = HashSet::new();
        self.handwritten.retain(|error| seen.insert(error.to_string()));
        self.handwritten.append(&mut self.declarative);
        self.handwritten
    }

    /// Runs a check that is declarative validation upstream.
    pub(crate) fn declarative(&mut self, check: impl FnOnce(&mut Errors)) {
        let mut errors = Errors::default();
        check(&mut errors);
        self.declarative.append(&mut errors.handwritten);
    }

    /// Runs a check and keeps only the errors of declarative validation.
    pub(crate) fn only_declarative(&mut self, check: impl FnOnce(&mut Errors)) {
        let mut errors = Errors::default();
        check(&mut errors);
        self.declarative.append(&mut errors.declarative);
    }

    /// Removes the errors about a field.
    pub(crate) fn tolerate(&mut self, field: &str) {
        self.handwritten.retain(|error| error.field != field);
    }

    /// Whether a field was reported as forbidden.
    pub(crate) fn is_forbidden(&self, path: &Path<'_>) -> bool {
        let field = path.to_string();
        self.handwritten
            .iter()
            .any(|error| error.field == field && error.kind == super::field::Kind::Forbidden)
    }

    pub(crate) fn len(&self) -> usize {
        self.handwritten.len()
    }

    pub(crate) fn push(&mut self, error: FieldError) {
        self.handwritten.push(error);
    }

    pub(crate) fn required(&mut self, path: &Path<'_>, detail: &str) {
        self.push(FieldError::required(&path.to_string(), detail));
    }

    pub(crate) fn forbidden(&mut self, path: &Path<'_>, detail: &str) {
        self.push(FieldError::forbidden(&path.to_string(), detail));
    }

    pub(crate) fn invalid(&mut self, path: &Path<'_>, value: impl Into<Value>, detail: &str) {
        self.push(FieldError::invalid(&path.to_string(), value, detail));
    }

    /// Reports an invalid value that is shown as this text.
    pub(crate) fn invalid_raw(&mut self, path: &Path<'_>, shown: String, detail: &str) {
        self.push(FieldError::invalid_raw(&path.to_string(), shown, detail));
    }

    /// Reports an invalid value that is not shown.
    pub(crate) fn invalid_omitted(&mut self, path: &Path<'_>, detail: &str) {
        self.push(FieldError::invalid_omitted(&path.to_string(), detail));
    }

    pub(crate) fn duplicate(&mut self, path: &Path<'_>, value: impl Into<Value>) {
        self.push(FieldError::duplicate(&path.to_string(), value));
    }

    /// Reports a duplicate value that is shown as this text.
    pub(crate) fn duplicate_raw(&mut self, path: &Path<'_>, shown: String) {
        self.push(FieldError::duplicate_raw(&path.to_string(), shown));
    }

    pub(crate) fn not_found(&mut self, path: &Path<'_>, value: impl Into<Value>, detail: &str) {
        self.push(FieldError::not_found(&path.to_string(), value).because(detail));
    }

    pub(crate) fn not_supported(
        &mut self,
        path: &Path<'_>,
        value: impl Into<Value>,
        supported: &[&str],
    ) {
        self.push(FieldError::not_supported(&path.to_string(), value, supported));
    }

    /// Reports an unsupported value that is shown as this text.
    pub(crate) fn not_supported_raw(&mut self, path: &Path<'_>, shown: String, supported: &[&str]) {
        self.push(FieldError::not_supported_raw(&path.to_string(), shown, supported));
    }

    /// Reports a value of more than `limit` bytes.
    pub(crate) fn too_long(&mut self, path: &Path<'_>, limit: usize) {
        self.push(FieldError::too_long(&path.to_string(), limit));
    }

    /// Reports a list of more than `limit` items.
    pub(crate) fn too_many(&mut self, path: &Path<'_>, count: usize, limit: usize) {
        self.push(FieldError::too_many(&path.to_string(), count, limit));
    }

    /// Reports each of the details about one value.
    pub(crate) fn invalid_each(&mut self, path: &Path<'_>, value: &str, details: Vec<String>) {
        for detail in details {
            self.invalid(path, value, &detail);
        }
    }

    /// Reports all details about one value as one error.
    pub(crate) fn invalid_joined(
        &mut self,
        path: &Path<'_>,
        value: &str,
        details: &[String],
        separator: &str,
    ) {
        if !details.is_empty() {
            self.invalid(path, value, &details.join(separator));
        }
    }

    /// Checks a value of an enumeration that must not be empty.
    pub(crate) fn required_one_of(&mut self, path: &Path<'_>, value: &str, supported: &[&str]) {
        if value.is_empty() {
            self.required(path, "");
        } else {
            self.one_of(path, value, supported);
        }
    }

    pub(crate) fn one_of(&mut self, path: &Path<'_>, value: &str, supported: &[&str]) {
        if !supported.contains(&value) {
            self.not_supported(path, value, supported);
        }
    }

    pub(crate) fn not_negative(&mut self, path: &Path<'_>, number: Option<i64>) {
        if let Some(number) = number.filter(|number| *number < 0) {
            self.invalid(path, number, "must be greater than or equal to 0");
        }
    }

    /// Checks a number against a range that includes both ends.
    pub(crate) fn in_range(&mut self, path: &Path<'_>, number: i64, low: i64, high: i64) {
        if number < low || number > high {
            let why = format!("must be between {low} and {high}, inclusive");
            self.invalid(path, number, &why);
        }
    }

    /// Checks a port number.
    pub(crate) fn port(&mut self, path: &Path<'_>, number: i64) {
        self.in_range(path, number, 1, 65_535);
    }

    pub(crate) fn immutable(&mut self, path: &Path<'_>, new: &Value, old: &Value) {
        if new != old {
            self.invalid(path, new.clone(), "field is immutable");
        }
    }

    /// Checks an immutable field whose type is a struct: it is shown in Go's syntax.
    pub(crate) fn immutable_struct(
        &mut self,
        path: &Path<'_>,
        type_name: &str,
        new: &Value,
        old: &Value,
    ) {
        if new != old && new.is_object() {
            self.invalid_raw(path, go_text::shown(type_name, new), "field is immutable");
        } else {
            self.immutable(path, new, old);
        }
    }
}
