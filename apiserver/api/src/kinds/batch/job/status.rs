//! Updates of a Job's status: finished Jobs stay finished, and counters don't decrease.
//!
//! Existing Jobs may break newer rules. These are checked only if their fields change.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text, texts},
    status::{Errors, Path},
};

pub(super) fn has_condition(job: &Value, condition: &str) -> bool {
    let conditions = list(get(job, "status"), "conditions").iter();
    let mut conditions = conditions.filter(|c| text(c, "type") == condition);
    conditions.any(|c| text(c, "status") == "True")
}

fn is_finished(job: &Value) -> bool {
    has_condition(job, "Complete") || has_condition(job, "Failed")
}

pub(crate) fn validate(new: &Value, old: &Value, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    if now == before {
        return;
    }
    let path = Path::new("status");
    for key in ["active", "succeeded", "failed", "ready", "terminating"] {
        errors.not_negative(&path.child(key), integer(now, key));
    }
    uncounted(now, &path, errors);
    let conditions = path.child("conditions");
    let refuse = |why: &str, errors: &mut Errors| errors.invalid_omitted(&conditions, why);
    let (complete, failed) = (has_condition(new, "Complete"), has_condition(new, "Failed"));
    if complete && failed {
        refuse("cannot set Complete=True and Failed=true conditions", errors);
    }
    if complete && has_condition(new, "FailureTarget") {
        refuse("cannot set Complete=True and FailureTarget=true conditions", errors);
    }
    times(new, old, &path, errors);
    if failed && !has_condition(new, "FailureTarget") {
        refuse("cannot set Failed=True condition without the FailureTarget=true condition", errors);
    }
    if complete && !has_condition(new, "SuccessCriteriaMet") {
        let why =
            "cannot set Complete=True condition without the SuccessCriteriaMet=true condition";
        refuse(why, errors);
    }
    finished(new, old, &path, errors);
    for condition in ["Failed", "FailureTarget"] {
        if has_condition(new, "SuccessCriteriaMet") && has_condition(new, condition) {
            refuse(
                &format!("cannot set SuccessCriteriaMet=True and {condition}=true conditions"),
                errors,
            );
        }
    }
    if complete && has(new, "/spec/successPolicy") && !has_condition(new, "SuccessCriteriaMet") {
        let why =
            "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True";
        refuse(why, errors);
    }
    for condition in ["Failed", "Complete", "FailureTarget", "SuccessCriteriaMet"] {
        if has_condition(old, condition) && !has_condition(new, condition) {
            let terminal = if condition == "SuccessCriteriaMet" { "" } else { "terminal " };
            refuse(&format!("cannot disable the {terminal}{condition}=True condition"), errors);
        }
    }
    started(new, old, &path, errors);
    // An elastic Job loses succeeded indexes when it is scaled down.
    let is_elastic = get(new, "/spec/completionMode") == "Indexed"
        && get(new, "/spec/completions") == get(new, "/spec/parallelism");
    for key in ["failed", "succeeded"] {
        let (count, past) = (integer(now, key).unwrap_or(0), integer(before, key).unwrap_or(0));
        if count < past && !(key == "succeeded" && is_elastic) {
            let why = format!("cannot decrease the {key} counter");
            errors.invalid(&path.child(key), count, &why);
        }
    }
}

/// Validates the lists of finished Pods that are not yet counted. They must not have duplicates.
fn uncounted(status: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("uncountedTerminatedPods");
    let mut seen = BTreeSet::new();
    for key in ["succeeded", "failed"] {
        let path = path.child(key);
        for (index, uid) in
            texts(get(status, "uncountedTerminatedPods"), key).into_iter().enumerate()
        {
            if uid.is_empty() {
                errors.invalid(&path.index(index), uid, "must not be empty");
            } else if !seen.insert(uid) {
                errors.duplicate(&path.index(index), uid);
            }
        }
    }
}

fn times(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    let complete = has_condition(new, "Complete");
    let at_end = path.child("completionTime");
    let end = get(now, "completionTime");
    let moved = end != get(before, "completionTime");
    if !end.is_null() && !complete && (moved || has_condition(old, "Complete")) {
        let why = "cannot set completionTime when there is no Complete=True condition";
        errors.invalid(&at_end, end.clone(), why);
    }
    if complete && end.is_null() {
        errors.required(&at_end, "completionTime is required for Complete jobs");
    }
    // Canonical times can be compared as strings.
    if let (Some(start), Some(done)) = (get(now, "startTime").as_str(), end.as_str())
        && (moved || before["startTime"] != start)
        && done < start
    {
        errors.invalid(&at_end, done, "must be equal to or after `startTime`");
    }
    if has(before, "completionTime") && moved && !end.is_null() && has_condition(old, "Complete") {
        errors.invalid(&at_end, end.clone(), "field is immutable");
    }
}

fn finished(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    let done = is_finished(new);
    let ended_now = done && !is_finished(old);
    let idle = |key: &str, errors: &mut Errors| {
        let changed = ended_now || get(now, key) != get(before, key);
        if let Some(count) = integer(now, key).filter(|count| done && changed && *count > 0) {
            let why = format!("{key}>0 is invalid for finished job");
            errors.invalid(&path.child(key), count, &why);
        }
    };
    idle("active", errors);
    let uncounted = get(now, "uncountedTerminatedPods");
    let has_uncounted = ["succeeded", "failed"].iter().any(|key| !list(uncounted, key).is_empty());
    if done && has_uncounted {
        let value = format!(
            "{{\"Succeeded\":{},\"Failed\":{}}}",
            get(uncounted, "succeeded"),
            get(uncounted, "failed")
        );
        let why = "must be empty for finished job";
        errors.invalid_raw(&path.child("uncountedTerminatedPods"), value, why);
    }
    idle("terminating", errors);
    indexes(new, old, path, errors);
    let never_ran = new["spec"]["suspend"] == true && new["spec"]["completions"] == 0;
    if (ended_now || done && has(before, "startTime")) && !never_ran && !has(now, "startTime") {
        errors.required(&path.child("startTime"), "startTime is required for finished job");
    }
    let (ready, active) = (integer(now, "ready"), integer(now, "active").unwrap_or(0));
    let changed =
        get(now, "ready") != get(before, "ready") || get(now, "active") != get(before, "active");
    if let Some(ready) = ready.filter(|ready| changed && *ready > active) {
        errors.invalid(&path.child("ready"), ready, "cannot set more ready pods than active");
    }
}

fn indexes(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    let completed = text(now, "completedIndexes");
    let indexed = get(new, "/spec/completionMode") == "Indexed";
    if !completed.is_empty() && !indexed && completed != text(before, "completedIndexes") {
        let why = "cannot set non-empty completedIndexes when non-indexed completion mode";
        errors.invalid(&path.child("completedIndexes"), completed, why);
    }
    let failed = get(now, "failedIndexes");
    let per_index = !get(new, "/spec/backoffLimitPerIndex").is_null();
    if !failed.is_null() && !per_index && failed != get(before, "failedIndexes") {
        let why = "cannot set non-null failedIndexes when backoffLimitPerIndex is null";
        errors.invalid(&path.child("failedIndexes"), failed.clone(), why);
    }
    if (failed != get(before, "failedIndexes") || completed != text(before, "completedIndexes"))
        && let Some(completions) = integer(new, "/spec/completions")
        && let Some(index) = overlap(completed, text(now, "failedIndexes"), completions)
    {
        let why = format!("failedIndexes and completedIndexes overlap at index: {index}");
        errors.invalid(&path.child("failedIndexes"), failed.clone(), &why);
    }
    for (key, applies) in [("completedIndexes", true), ("failedIndexes", per_index)] {
        if applies
            && now[key] != before[key]
            && !text(now, key).is_empty()
            && let Some(completions) = get(new, "/spec/completions").as_i64()
            && let Err(why) =
                crate::shared::job_policies::count_indexes(text(now, key), completions)
        {
            errors.invalid(
                &path.child(key),
                text(now, key),
                &format!("error parsing {key}: {why}"),
            );
        }
    }
}

/// The start time is immutable unless the Job is suspended.
fn started(new: &Value, old: &Value, path: &Path<'_>, errors: &mut Errors) {
    let (now, before) = (get(new, "status"), get(old, "status"));
    let suspended = get(get(new, "spec"), "suspend") == &Value::Bool(true);
    let moved = get(now, "startTime") != get(before, "startTime");
    let is_resumed = has_condition(old, "Suspended")
        && list(now, "conditions")
            .iter()
            .any(|one| one["type"] == "Suspended" && one["status"] == "False");
    if has(before, "startTime") && moved && !suspended && !is_resumed {
        let why = "field is immutable for unsuspended job once set";
        errors.invalid(&path.child("startTime"), get(now, "startTime").clone(), why);
    }
}

/// First index that two ascending lists of intervals have in common. Invalid intervals are skipped.
fn overlap(one: &str, other: &str, completions: i64) -> Option<i64> {
    let interval = |text: &str| {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        first.parse::<i64>().ok().zip(last.parse::<i64>().ok().filter(|last| *last < completions))
    };
    let [mut one, mut other] = [one, other].map(|text| text.split(',').filter_map(interval));
    let (mut left, mut right) = (one.next()?, other.next()?);
    while left.1 < right.0 || right.1 < left.0 {
        if left.0 <= right.0 {
            left = one.next()?;
        } else {
            right = other.next()?;
        }
    }
    Some(left.0.max(right.0))
}
