//! OpenAPI validation of values, compatible with kube-openapi.
//!
//! If no schema of `anyOf` or `oneOf` matches, errors are those of the schema with the highest
//! match count. Alternatives are evaluated silently to find it; only that one is evaluated again to
//! report its errors.

use serde_json::{Map, Value};

use super::scalar::{self, Sink};
use crate::{
    schema::{
        correlation::Correlation,
        node::{Additional, Checks, Kind, Link, Node},
        path::Path,
        report::Report,
        types::is_implied,
    },
    status::{FieldError, quoted},
};

/// Maximum number of validation steps per object; nested alternatives multiply them.
const MAX_STEPS: u64 = 20_000_000;
/// Number of enum values, required fields or bytes that count as one step.
const UNITS_PER_STEP: usize = 16;

/// Interpretation of `x-kubernetes-int-or-string`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::schema) enum Mode {
    /// Objects: the type is integer or string.
    Object,
    /// Defaults: the keyword is ignored, like upstream.
    Default,
}

/// Validator.
pub(in crate::schema) struct Checker<'r> {
    pub(super) report: &'r mut Report,
    mode: Mode,
    pub(super) steps: u64,
    /// Depth of silent evaluation.
    silent: u32,
}

/// Validation result of a value.
#[derive(Clone, Copy, Debug, Default)]
struct Verdict {
    /// The value is invalid.
    wrong: bool,
    /// Match count: number of successful validators.
    matches: u64,
    /// The value differs from the old one; saves a comparison.
    changed: bool,
}

impl Verdict {
    fn add(&mut self, inner: Verdict) {
        self.wrong |= inner.wrong;
        self.matches += inner.matches;
        self.changed |= inner.changed;
    }
}

/// Returns whether a schema has none of `allOf`, `anyOf`, `oneOf` and `not`.
fn is_simple(checks: &Checks) -> bool {
    let joined = [&checks.all_of, &checks.any_of, &checks.one_of];
    checks.not.is_none() && joined.into_iter().all(|schemas| schemas.is_empty())
}

impl<'r> Checker<'r> {
    pub(in crate::schema) fn new(report: &'r mut Report, mode: Mode) -> Checker<'r> {
        Checker { report, mode, steps: MAX_STEPS, silent: 0 }
    }

    /// Validates a value. Errors of values that are unchanged since `old` are ignored.
    pub(in crate::schema) fn check(
        &mut self,
        node: &Node,
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
    ) {
        self.value(node, value, path, old);
        if self.steps == 0 {
            let why = "validation aborted: too many alternatives (anyOf, oneOf) for this value";
            self.report.add(|| FieldError::invalid(&path.unnamed(), "", why));
        }
    }

    /// Consumes steps; returns false when the limit is reached.
    fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_sub(steps as u64);
        self.steps > 0
    }

    /// Runs a validator. Its errors are dropped during silent evaluation.
    fn collect(&mut self, verdict: &mut Verdict, checks: impl FnOnce(&mut Sink<'_>)) {
        let report = (self.silent == 0).then_some(&mut *self.report);
        let mut sink = Sink { report, wrong: false };
        checks(&mut sink);
        verdict.wrong |= sink.wrong;
    }

    fn fail(&mut self, verdict: &mut Verdict, error: impl FnOnce() -> FieldError) {
        self.collect(verdict, |sink| sink.add(error));
    }

    /// Adds an error without a field, like upstream's plain errors.
    fn fail_unnamed(
        &mut self,
        verdict: &mut Verdict,
        path: &Path<'_>,
        what: impl FnOnce() -> String,
    ) {
        self.fail(verdict, || FieldError::invalid(&path.unnamed(), "", &what()));
    }

    fn value(
        &mut self,
        node: &Node,
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
    ) -> Verdict {
        let mark = self.report.mark();
        let mut verdict = self.body(node, value, path, old);
        if let Some(old) = old.filter(|_| verdict.wrong && !verdict.changed) {
            if old.is_unchanged() {
                self.report.rewind(mark);
                verdict.wrong = false;
            } else {
                verdict.changed = true;
            }
        }
        verdict
    }

    /// Validates a value with one schema.
    fn body(
        &mut self,
        node: &Node,
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
    ) -> Verdict {
        let checks = node.checks();
        let mut verdict = Verdict::default();
        if !self.spend(1 + (checks.values.len() + checks.required.len()) / UNITS_PER_STEP) {
            return verdict;
        }
        let mark = self.report.mark();
        self.kind(node, value, path, &mut verdict);
        if value.is_null() {
            self.values(checks, value, path, &mut verdict);
            return verdict;
        }
        verdict.matches += 4;
        self.junctors(checks, value, path, old, &mut verdict);
        match value {
            Value::String(text) => {
                verdict.matches += 1 + u64::from(checks.format.is_some());
                if self.spend(text.len() / UNITS_PER_STEP) {
                    self.collect(&mut verdict, |sink| scalar::text(checks, text, path, sink));
                }
            }
            Value::Number(number) => {
                verdict.matches += 2;
                self.collect(&mut verdict, |sink| scalar::number(node, number, path, sink));
            }
            Value::Array(items) => {
                verdict.matches += 2;
                self.items(node, items, path, old, &mut verdict);
            }
            _ => {}
        }
        self.values(checks, value, path, &mut verdict);
        if let Value::Object(map) = value {
            verdict.matches += 1;
            self.fields(node, map, path, old, &mut verdict);
        }
        if self.silent == 0 && !is_simple(checks) {
            self.report.deduplicate(mark);
        }
        verdict
    }

    /// Validates `type` and `nullable`.
    fn kind(&mut self, node: &Node, value: &Value, path: &Path<'_>, verdict: &mut Verdict) {
        let either = node.int_or_string && self.mode == Mode::Object;
        let unknown = node.checks().unknown_type.as_deref();
        if node.kind.is_none() && unknown.is_none() && !either && node.checks().format.is_none() {
            verdict.matches += u64::from(value.is_null());
            return;
        }
        let actual = scalar::kind(value);
        let allowed = match actual {
            _ if either => matches!(actual, "integer" | "string") || is_whole(value),
            "null" => node.nullable || node.kind.is_none(),
            "integer" => matches!(node.kind, Some(Kind::Integer | Kind::Number)),
            "number" => {
                node.kind == Some(Kind::Number)
                    || node.kind == Some(Kind::Integer) && is_whole(value)
            }
            // Upstream skips the type of strings and lists if there is a format.
            "string" | "array" if node.checks().format.is_some() && !is_numeric(node) => true,
            actual => node.kind.map(Kind::name) == Some(actual),
        };
        let allowed = allowed || either && actual == "null" && node.nullable;
        if allowed {
            verdict.matches += 1 + u64::from(!value.is_null());
            return;
        }
        verdict.matches += u64::from(!value.is_null());
        let wanted = if either {
            "integer,string"
        } else {
            node.kind.map(Kind::name).or(unknown).unwrap_or_default()
        };
        let (wanted, actual) = match (&node.checks().format, actual) {
            // Upstream's error shows formats instead of types.
            (Some(format), "integer") => (&*format.name, "int64"),
            (Some(format), "number") => (&*format.name, "float64"),
            (Some(format), "boolean" | "object") => (&*format.name, ""),
            _ => (wanted, actual),
        };
        self.fail(verdict, || {
            let why = format!("{} in body must be of type {wanted}: \"{actual}\"", path.name());
            FieldError::type_invalid(&path.place(), actual, &why)
        });
    }

    /// Validates `enum`.
    fn values(&mut self, checks: &Checks, value: &Value, path: &Path<'_>, verdict: &mut Verdict) {
        if checks.values.is_empty()
            || !value.is_null() && checks.values.iter().any(|known| scalar::equal(known, value))
        {
            return;
        }
        self.fail(verdict, || {
            let text = |value: &Value| value.as_str().map_or(value.to_string(), str::to_owned);
            let known: Vec<String> = checks.values.iter().map(text).collect();
            let known: Vec<&str> = known.iter().map(String::as_str).collect();
            FieldError::not_supported(&path.place(), value.clone(), &known)
        });
    }

    fn items(
        &mut self,
        node: &Node,
        items: &[Value],
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
        verdict: &mut Verdict,
    ) {
        if let Some(schema) = &node.items {
            for (at, item) in items.iter().enumerate() {
                let found = old.and_then(|old| old.item(at));
                let inner = self.value(schema, item, &path.index(at), found.as_ref());
                verdict.add(inner);
            }
        }
        let checks = node.checks();
        self.collect(verdict, |sink| {
            let limits = (checks.min_items, checks.max_items);
            scalar::count(items.len(), "items", limits, path, sink);
        });
        if checks.unique_items && scalar::has_duplicates(items) {
            self.fail(verdict, || {
                let why = format!("{} in body shouldn't contain duplicates", path.name());
                FieldError::invalid(&path.place(), "", &why)
            });
        }
    }

    fn fields(
        &mut self,
        node: &Node,
        map: &Map<String, Value>,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
        verdict: &mut Verdict,
    ) {
        let checks = node.checks();
        self.collect(verdict, |sink| {
            let limits = (checks.min_properties, checks.max_properties);
            scalar::count(map.len(), "properties", limits, path, sink);
        });
        if node.additional == Additional::Denied {
            for name in map.keys().filter(|name| node.property(name).is_none()) {
                self.fail(verdict, || {
                    let why = format!("{}.{name} in body is a forbidden property", path.name());
                    FieldError::invalid(&path.place(), name.as_str(), &why)
                });
            }
        }
        if let Additional::Schema(schema) = &node.additional {
            for (name, value) in map.iter().filter(|(name, _)| node.property(name).is_none()) {
                let inner = self.field(schema, (name, value), &path.key(name), old);
                verdict.add(inner);
            }
        }
        if !node.properties.is_empty() {
            for (name, value) in map {
                if let Some(schema) = node.property(name) {
                    let inner = self.field(schema, (name, value), &path.field(name), old);
                    verdict.add(inner);
                }
            }
        }
        for name in checks.required.iter().filter(|name| !map.contains_key(&***name)) {
            self.fail(verdict, || FieldError::required(&path.key(name).place(), ""));
        }
    }

    /// Validates one field of an object.
    fn field(
        &mut self,
        schema: &Link,
        (name, value): (&str, &Value),
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
    ) -> Verdict {
        let Some(old) = old.filter(|_| !(path.is_first() && is_implied(name))) else {
            return self.value(schema, value, path, None);
        };
        let found = old.field(name);
        let mut verdict = self.value(schema, value, path, found.as_ref());
        verdict.changed |= verdict.wrong && found.is_none();
        verdict
    }

    /// Validates `anyOf`, `oneOf`, `allOf` and `not`.
    fn junctors(
        &mut self,
        checks: &Checks,
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
        verdict: &mut Verdict,
    ) {
        if !checks.any_of.is_empty() {
            let (good, best) = self.alternatives(&checks.any_of, value, path, old, true);
            if good == 0 {
                self.fail_unnamed(verdict, path, || {
                    format!("{} must validate at least one schema (anyOf)", quoted(&path.name()))
                });
            }
            self.merge_chosen(best, good == 0, value, path, old, verdict);
        }
        if !checks.one_of.is_empty() {
            let (good, best) = self.alternatives(&checks.one_of, value, path, old, false);
            if good != 1 {
                self.fail_unnamed(verdict, path, || {
                    let found = match good {
                        0 => "Found none valid".to_owned(),
                        good => format!("Found {good} valid alternatives"),
                    };
                    let name = quoted(&path.name());
                    format!("{name} must validate one and only one schema (oneOf). {found}")
                });
            }
            if good < 2 {
                self.merge_chosen(best, good == 0, value, path, old, verdict);
            }
        }
        if !checks.all_of.is_empty() {
            let mut good = 0;
            for schema in &checks.all_of {
                let inner = self.body(schema, value, path, old);
                good += usize::from(!inner.wrong);
                verdict.add(inner);
            }
            if good < checks.all_of.len() {
                let none = if good == 0 { ". None validated" } else { "" };
                self.fail_unnamed(verdict, path, || {
                    format!("{} must validate all the schemas (allOf){none}", quoted(&path.name()))
                });
            }
        }
        if let Some(schema) = &checks.not
            && !self.validate_silently(schema, value, path, old).wrong
        {
            self.fail_unnamed(verdict, path, || {
                format!("{} must not validate the schema (not)", quoted(&path.name()))
            });
        }
    }

    /// Validates a value without reporting errors.
    fn validate_silently(
        &mut self,
        schema: &Node,
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
    ) -> Verdict {
        self.silent += 1;
        let verdict = self.body(schema, value, path, old);
        self.silent -= 1;
        verdict
    }

    /// Evaluates alternatives. Returns the number of matches and the first match, or else the
    /// closest alternative.
    fn alternatives<'s>(
        &mut self,
        schemas: &'s [Link],
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
        first: bool,
    ) -> (usize, Option<(&'s Link, Verdict)>) {
        let (mut good, mut best) = (0, None);
        for schema in schemas {
            let verdict = self.validate_silently(schema, value, path, old);
            let closest = |(_, best): &(&Link, Verdict)| verdict.matches > best.matches;
            if !verdict.wrong {
                if good == 0 {
                    best = Some((schema, verdict));
                }
                good += 1;
                if first {
                    break;
                }
            } else if good == 0 && best.as_ref().is_none_or(closest) {
                best = Some((schema, verdict));
            }
        }
        (good, best)
    }

    /// Merges the result of the chosen alternative and reports its errors if none matched.
    fn merge_chosen(
        &mut self,
        chosen: Option<(&Link, Verdict)>,
        failed: bool,
        value: &Value,
        path: &Path<'_>,
        old: Option<&Correlation<'_>>,
        verdict: &mut Verdict,
    ) {
        let Some((schema, inner)) = chosen else { return };
        verdict.add(inner);
        if failed && self.silent == 0 {
            self.body(schema, value, path, old);
        }
    }
}

fn is_numeric(node: &Node) -> bool {
    matches!(node.kind, Some(Kind::Integer | Kind::Number))
}

/// Returns whether a number is an integer within rounding errors.
fn is_whole(value: &Value) -> bool {
    value.as_f64().is_some_and(scalar::is_whole)
}
