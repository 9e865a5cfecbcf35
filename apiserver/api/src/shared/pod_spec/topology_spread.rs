//! Topology spread constraints.

use serde_json::Value;

use crate::{
    fields::{get, has, integer, list, text},
    shared::{label_selector, pod_spec::label_keys},
    status::{Errors, Path},
};

pub(crate) fn validate(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    let path = path.child("topologySpreadConstraints");
    let all = list(spec, "topologySpreadConstraints");
    for (at, one) in all.iter().enumerate() {
        let path = path.index(at);
        let skew = integer(one, "maxSkew").unwrap_or(0);
        if skew <= 0 {
            errors.invalid(&path.child("maxSkew"), skew, "must be greater than zero");
        }
        let key = text(one, "topologyKey");
        if key.is_empty() {
            errors.required(&path.child("topologyKey"), "can not be empty");
        }
        let action = text(one, "whenUnsatisfiable");
        let known = ["DoNotSchedule", "ScheduleAnyway"];
        errors.one_of(&path.child("whenUnsatisfiable"), action, &known);
        let pair = format!("{{{key}, {action}}}");
        let same = |other: &&Value| {
            text(other, "topologyKey") == key && text(other, "whenUnsatisfiable") == action
        };
        if all[at + 1..].iter().any(|other| same(&other)) {
            errors.duplicate(&path.child("{topologyKey, whenUnsatisfiable}"), pair);
        }
        min_domains(one, action, &path, errors);
        for key in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
            if has(one, key) {
                errors.one_of(&path.child(key), text(one, key), &["Honor", "Ignore"]);
            }
        }
        let selector = get(one, "labelSelector");
        label_keys::validate(one, "matchLabelKeys", selector, &path, errors);
        label_keys::validate_not_selected(one, selector, &path, errors);
        label_selector::validate(selector, &path.child("labelSelector"), errors);
    }
}

fn min_domains(one: &Value, action: &str, path: &Path<'_>, errors: &mut Errors) {
    let Some(min) = integer(one, "minDomains") else { return };
    let at = path.child("minDomains");
    if min <= 0 {
        errors.invalid(&at, min, "must be greater than zero");
    }
    if action != "DoNotSchedule" {
        let why =
            format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {action}");
        errors.invalid(&at, min, &why);
    }
}
