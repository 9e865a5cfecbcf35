//! Job specs, in Jobs and CronJobs.

use serde_json::Value;

use crate::{
    fields::{get, has, integer, text},
    shared::{domain_path, job_policies, pod_template},
    status::{Errors, Path},
};

/// Pods and failed indexes of an indexed Job.
const MANY: i64 = 100_000;

/// The same if the Job has more completions than [`MANY`].
const FEW: i64 = 10_000;

const MAX_MANAGER: usize = 63;

pub(crate) fn validate(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    for key in [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
    ] {
        errors.not_negative(&path.child(key), integer(spec, key));
    }
    indexed(spec, path, errors);
    manager(spec, path, errors);
    let template = get(spec, "template");
    let under = path.child("template");
    if has(spec, "podFailurePolicy") {
        job_policies::validate_failure_policy(spec, path, errors);
    }
    if has(spec, "successPolicy") {
        job_policies::validate_success_policy(spec, path, errors);
    }
    replacement(spec, path, errors);
    pod_template::validate(template, &under, errors);
    let policy = text(get(template, "spec"), "restartPolicy");
    let at_policy = under.child("spec");
    let at_policy = at_policy.child("restartPolicy");
    match policy {
        "" | "Always" => {
            errors.required(&at_policy, "valid values: \"OnFailure\", \"Never\"");
        }
        "OnFailure" if has(spec, "podFailurePolicy") => {
            let why = "only \"Never\" is supported when podFailurePolicy is specified";
            errors.invalid(&at_policy, policy, why);
        }
        _ => errors.one_of(&at_policy, policy, &["OnFailure", "Never"]),
    }
}

/// Validates the fields of Jobs whose Pods have an index.
fn indexed(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let mode = spec["completionMode"].as_str().unwrap_or("NonIndexed");
    let completions = integer(spec, "completions");
    let parallelism = integer(spec, "parallelism").unwrap_or(0);
    let failed = integer(spec, "maxFailedIndexes");
    let limited = has(spec, "backoffLimitPerIndex");
    if failed.is_some() {
        errors.not_negative(&path.child("maxFailedIndexes"), failed);
        if !limited {
            let why = "when maxFailedIndexes is specified";
            errors.required(&path.child("backoffLimitPerIndex"), why);
        }
    }
    if !matches!(mode, "NonIndexed" | "Indexed") {
        errors.not_supported(&path.child("completionMode"), mode, &["NonIndexed", "Indexed"]);
    }
    if mode == "NonIndexed" {
        for key in ["backoffLimitPerIndex", "maxFailedIndexes"] {
            if has(spec, key) {
                let why = "requires indexed completion mode";
                errors.invalid(&path.child(key), get(spec, key).clone(), why);
            }
        }
    }
    if mode != "Indexed" {
        return;
    }
    if completions.is_none() {
        errors.required(&path.child("completions"), "when completion mode is Indexed");
    }
    let mut at_most = |key: &str, value: i64, limit: i64, why: &str| {
        if value > limit {
            let why = format!("must be less than or equal to {limit}{why}");
            errors.invalid(&path.child(key), value, &why);
        }
    };
    at_most("parallelism", parallelism, MANY, " when completion mode is Indexed");
    let completions = completions.unwrap_or(0);
    let failures = failed.unwrap_or(0);
    at_most("maxFailedIndexes", failures, MANY, "");
    if completions > MANY && limited {
        let why =
            format!(" when completions are above {MANY} and used with backoff limit per index");
        at_most("parallelism", parallelism, FEW, &why);
        at_most("maxFailedIndexes", failures, FEW, &why);
        if failed.is_none() {
            let why = format!("must be specified when completions is above {MANY}");
            errors.required(&path.child("maxFailedIndexes"), &why);
        }
    }
    if has(spec, "completions") && failures > completions {
        let why = "must be less than or equal to completions";
        errors.invalid(&path.child("maxFailedIndexes"), failures, why);
    }
}

fn manager(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(name) = get(spec, "managedBy").as_str() else { return };
    let path = path.child("managedBy");
    if name.is_empty() {
        errors.required(&path, "");
    } else {
        domain_path::validate(name, &path, errors);
    }
    if name.len() > MAX_MANAGER {
        errors.too_long(&path, MAX_MANAGER);
    }
}

fn replacement(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let policy = text(spec, "podReplacementPolicy");
    if !has(spec, "podReplacementPolicy") {
        return;
    }
    let at = path.child("podReplacementPolicy");
    if has(spec, "podFailurePolicy") {
        errors.one_of(&at, policy, &["Failed"]);
    } else {
        errors.one_of(&at, policy, &["Failed", "TerminatingOrFailed"]);
    }
}
