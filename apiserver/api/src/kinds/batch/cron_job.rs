//! CronJobs.

use std::borrow::Cow;

use serde_json::Value;

use crate::{
    cron::Schedule,
    fields::{get, has, integer, object_mut, set_if_null, set_if_zero, text},
    kinds::definition::{KindDef, StatusMetadata},
    shared::{job_policies, job_spec, label_selector, pod_template, workload},
    status::{Errors, Path},
    table::row::{NONE, Row, UNSET},
};

pub(crate) const DEFINITION: KindDef = KindDef {
    group: Cow::Borrowed("batch"),
    kind: Cow::Borrowed("CronJob"),
    update_checks_name: false,
    defaults,
    validate_create,
    validate_update,
    warnings,
    cells,
    status_metadata: StatusMetadata::None,
    ..KindDef::DEFAULT
};

/// Bytes of a name. The names of its Jobs are eleven bytes longer.
const MAX_NAME: usize = 52;

fn validate_create(object: &Value, errors: &mut Errors) {
    let spec = get(object, "spec");
    let path = Path::new("spec");
    schedule(spec, &path, errors);
    errors.not_negative(
        &path.child("startingDeadlineSeconds"),
        integer(spec, "startingDeadlineSeconds"),
    );
    time_zone(spec, &path, errors);
    let policy = path.child("concurrencyPolicy");
    match text(spec, "concurrencyPolicy") {
        "" => errors.required(&policy, ""),
        other => errors.one_of(&policy, other, &["Allow", "Forbid", "Replace"]),
    }
    template(get(spec, "jobTemplate"), &path.child("jobTemplate"), errors);
    for key in ["successfulJobsHistoryLimit", "failedJobsHistoryLimit"] {
        errors.not_negative(&path.child(key), integer(spec, key));
    }
    let name = text(get(object, "metadata"), "name");
    if name.len() > MAX_NAME {
        let metadata = Path::new("metadata");
        let why = format!("must be no more than {MAX_NAME} characters");
        errors.invalid(&metadata.child("name"), name, &why);
    }
}

fn template(template: &Value, path: &Path<'_>, errors: &mut Errors) {
    let spec = get(template, "spec");
    let path = path.child("spec");
    job_spec::validate(spec, &path, errors);
    if has(spec, "selector") {
        let shown = label_selector::shown(get(spec, "selector"));
        errors.invalid_raw(&path.child("selector"), shown, "`selector` will be auto-generated");
    }
    if get(spec, "manualSelector") == &Value::Bool(true) {
        errors.not_supported(&path.child("manualSelector"), true, &["nil", "false"]);
    }
}

fn schedule(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let schedule = text(spec, "schedule");
    let at = path.child("schedule");
    if schedule.is_empty() {
        errors.declarative(|errors| errors.required(&at, ""));
        return;
    }
    if schedule.contains("TZ") {
        let why = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead";
        errors.invalid(&at, schedule, why);
    }
    if let Err(why) = without_zone(schedule).and_then(Schedule::parse) {
        errors.invalid(&at, schedule, &why);
    }
}

/// Removes a leading `TZ=ZONE` or `CRON_TZ=ZONE`. Fails if the zone is unknown or nothing follows it.
fn without_zone(schedule: &str) -> Result<&str, String> {
    let zoned = schedule.strip_prefix("TZ=").or_else(|| schedule.strip_prefix("CRON_TZ="));
    let Some(zoned) = zoned else { return Ok(schedule) };
    let Some((zone, rest)) = zoned.split_once(' ') else {
        let why = "invalid schedule format: runtime error: slice bounds out of range [:-1]";
        return Err(why.to_owned());
    };
    if !matches!(zone, "" | "Local") && jiff::tz::TimeZone::get(zone).is_err() {
        return Err(format!("provided bad location {zone}: unknown time zone {zone}"));
    }
    Ok(rest.trim())
}

fn time_zone(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let Some(zone) = get(spec, "timeZone").as_str() else { return };
    let at = path.child("timeZone");
    if zone.is_empty() {
        errors.invalid(&at, zone, "timeZone must be nil or non-empty string");
    } else if zone.eq_ignore_ascii_case("local") {
        let why = "timeZone must be an explicit time zone as defined in \
                   https://www.iana.org/time-zones";
        errors.invalid(&at, zone, why);
    } else if jiff::tz::TimeZone::get(zone).is_err() {
        errors.invalid(&at, zone, &format!("unknown time zone {zone}"));
    }
}

fn validate_update(new: &Value, old: &Value, errors: &mut Errors) {
    if get(new, "spec") != get(old, "spec") {
        validate_create(new, errors);
    }
}

/// The defaults of the Job itself are set when it is created.
fn defaults(object: &mut Value) {
    let Some(spec) = object_mut(object, "spec") else { return };
    set_if_zero(spec, "concurrencyPolicy", "Allow");
    set_if_null(spec, "suspend", false);
    set_if_null(spec, "successfulJobsHistoryLimit", 3);
    set_if_null(spec, "failedJobsHistoryLimit", 1);
    let template =
        object_mut(spec, "jobTemplate").and_then(|template| object_mut(template, "spec"));
    if let Some(job) = template {
        job_policies::set_defaults(job);
        pod_template::set_defaults(job, "template");
    }
}

fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut out = Vec::from_iter(workload::name_warning(new, old));
    if old.is_none_or(|old| old.get("spec") != new.get("spec")) {
        let path = "spec.jobTemplate.spec.template";
        pod_template::warnings(get(new, "/spec/jobTemplate/spec/template"), path, &mut out);
    }
    out
}

fn cells(row: &Row<'_>) -> Vec<Value> {
    let [names, images] = row.containers("/spec/jobTemplate/spec/template/spec");
    let suspend = match get(row.object, "/spec/suspend").as_bool() {
        Some(true) => "True",
        Some(false) => "False",
        None => UNSET,
    };
    let last = match row.text("/status/lastScheduleTime") {
        "" => NONE.to_owned(),
        moment => row.since_text(moment),
    };
    vec![
        row.name(),
        row.text("/spec/schedule").into(),
        row.text_or("/spec/timeZone", NONE).into(),
        suspend.into(),
        row.count("/status/active").into(),
        last.into(),
        row.age(),
        names,
        images,
        row.selector_or_none("/spec/jobTemplate/spec/selector").into(),
    ]
}
