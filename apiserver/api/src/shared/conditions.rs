//! Conditions of a status (`metav1.Condition`).

use std::collections::HashSet;

use serde_json::Value;

use crate::{
    fields::{integer, text},
    meta,
    status::{Errors, Path},
};

pub(crate) fn validate(all: &[Value], path: &Path<'_>, errors: &mut Errors) {
    let mut seen = HashSet::new();
    for (at, one) in all.iter().enumerate() {
        let path = path.index(at);
        let kind = text(one, "type");
        if kind.is_empty() {
            errors.required(&path.child("type"), "is required");
        } else {
            errors.invalid_each(&path.child("type"), kind, meta::qualified_name(kind));
        }
        match text(one, "status") {
            "" => errors.required(&path.child("status"), ""),
            status => errors.one_of(&path.child("status"), status, &["False", "True", "Unknown"]),
        }
        if let Some(number) = integer(one, "observedGeneration").filter(|number| *number < 0) {
            errors.invalid(
                &path.child("observedGeneration"),
                number,
                "must be greater than or equal to zero",
            );
        }
        if text(one, "lastTransitionTime").is_empty() {
            errors.required(&path.child("lastTransitionTime"), "");
        }
        let reason = text(one, "reason");
        if reason.is_empty() {
            errors.required(&path.child("reason"), "");
        } else if !is_reason(reason) {
            let why = "a condition reason must start with alphabetic character, optionally \
                       followed by a string of alphanumeric characters or '_,:', and must end with \
                       an alphanumeric character or '_' (e.g. 'my_name',  or 'MY_NAME',  or \
                       'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', regex used for \
                       validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";
            errors.invalid(&path.child("reason"), reason, why);
        }
        if reason.len() > 1024 {
            errors.too_long(&path.child("reason"), 1024);
        }
        if text(one, "message").len() > 32 * 1024 {
            errors.too_long(&path.child("message"), 32 * 1024);
        }
        if !seen.insert(kind) {
            errors.duplicate(&path, kind);
        }
    }
}

fn is_reason(text: &str) -> bool {
    let is_word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    let bytes = text.as_bytes();
    bytes.first().is_some_and(u8::is_ascii_alphabetic)
        && bytes.last().is_some_and(|b| is_word(*b))
        && bytes.iter().all(|b| is_word(*b) || matches!(b, b',' | b':'))
}
