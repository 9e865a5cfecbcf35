//! SubjectAccessReview, LocalSubjectAccessReview and SelfSubjectAccessReview.

use api::status::{FieldError, Status};
use serde_json::{Map, Value, json};

use super::answered;
use crate::attributes::Attributes;
use crate::fields;
use crate::identity::UserInfo;
use crate::rest::Call;

const GROUP: &str = "authorization.k8s.io";
const RESOURCE: &str = "/spec/resourceAttributes";
const PATH: &str = "/spec/nonResourceAttributes";

pub(super) async fn of_subject(call: &Call, review: Value) -> Result<Value, Status> {
    let mut errors = check_spec(&review);
    check_subject(&review, &mut errors);
    check_metadata(&review, "must be empty", &mut errors);
    refuse(errors)?;
    Ok(answer(call, &subject(&review), review).await)
}

pub(super) async fn local(call: &Call, mut review: Value) -> Result<Value, Status> {
    let mut errors = check_spec(&review);
    check_subject(&review, &mut errors);
    let mut bare = review.clone();
    fields::remove(&mut bare, "/metadata/namespace");
    fields::remove(&mut bare, "/metadata/managedFields");
    if bare.get("metadata").and_then(Value::as_object).is_some_and(|map| !map.is_empty()) {
        let text = "must be empty except for namespace";
        errors.push(FieldError::invalid_raw("metadata", shown(&review["metadata"]), text));
    }
    if fields::has(&review, PATH) {
        let text = "disallowed on this kind of request";
        errors.push(FieldError::invalid("spec.nonResourceAttributes", go_path(&review), text));
    }
    let given = fields::text(&review, "/spec/resourceAttributes/namespace");
    if fields::has(&review, RESOURCE) && given != call.namespace() {
        let at = "spec.resourceAttributes.namespace";
        errors.push(FieldError::invalid(at, given, "must match metadata.namespace"));
    }
    refuse(errors)?;
    fields::set(&mut review, "/metadata/namespace", call.namespace());
    Ok(answer(call, &subject(&review), review).await)
}

pub(super) async fn own(call: &Call, review: Value) -> Result<Value, Status> {
    let mut errors = check_spec(&review);
    check_metadata(&review, "must be empty", &mut errors);
    refuse(errors)?;
    Ok(answer(call, &call.user, review).await)
}

/// 422 in upstream's wording, which lacks the kind.
fn refuse(errors: Vec<FieldError>) -> Result<(), Status> {
    if errors.is_empty() {
        return Ok(());
    }
    Err(Status::invalid(GROUP, "", "", errors))
}

/// Checks that the spec has either resource or non-resource attributes.
fn check_spec(review: &Value) -> Vec<FieldError> {
    let text = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
    let mut errors = match (fields::has(review, RESOURCE), fields::has(review, PATH)) {
        (true, true) => vec![FieldError::invalid("spec", go_path(review), text)],
        (false, false) => vec![FieldError::invalid("spec", Value::Null, text)],
        _ => Vec::new(),
    };
    check_selector(review, "fieldSelector", &mut errors);
    check_selector(review, "labelSelector", &mut errors);
    errors
}

/// Checks that a selector has either requirements or a text.
fn check_selector(review: &Value, key: &str, errors: &mut Vec<FieldError>) {
    let Some(selector) = review.pointer(&format!("{RESOURCE}/{key}")).filter(|s| s.is_object())
    else {
        return;
    };
    let raw = fields::text(selector, "/rawSelector");
    let path = format!("spec.resourceAttributes.{key}");
    match (raw.is_empty(), fields::list(selector, "/requirements").is_empty()) {
        (false, false) => {
            let text = "may not specified at the same time as requirements";
            errors.push(FieldError::invalid(&format!("{path}.rawSelector"), raw, text));
        }
        (true, true) => {
            let text = format!("when {path} is specified, requirements or rawSelector is required");
            errors.push(FieldError::required(&format!("{path}.requirements"), &text));
        }
        _ => {}
    }
    for (at, requirement) in fields::list(selector, "/requirements").iter().enumerate() {
        let path = format!("{path}.requirements[{at}]");
        check_requirement(requirement, key == "labelSelector", &path, errors);
    }
}

/// Checks a requirement. Unknown operators are accepted: newer clients may send them.
fn check_requirement(
    requirement: &Value,
    is_label: bool,
    path: &str,
    errors: &mut Vec<FieldError>,
) {
    let values = fields::texts(requirement, "/values");
    let at = format!("{path}.values");
    match fields::text(requirement, "/operator") {
        "In" | "NotIn" if values.is_empty() => {
            let why = "must be specified when `operator` is 'In' or 'NotIn'";
            errors.push(FieldError::required(&at, why));
        }
        "Exists" | "DoesNotExist" if !values.is_empty() => {
            let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
            errors.push(FieldError::forbidden(&at, why));
        }
        _ => {}
    }
    let (key, at) = (fields::text(requirement, "/key"), format!("{path}.key"));
    if !is_label {
        if key.is_empty() {
            errors.push(FieldError::required(&at, "must be specified"));
        }
        return;
    }
    let invalid = api::meta::label_key(key);
    errors.extend(invalid.iter().map(|why| FieldError::invalid(&at, key, why)));
    for (index, value) in values.into_iter().enumerate() {
        let at = format!("{path}.values[{index}]");
        let invalid = api::meta::label_value(value);
        errors.extend(invalid.iter().map(|why| FieldError::invalid(&at, value, why)));
    }
}

/// Errors about selectors that authorizers can't take into account, or only in part.
fn ignored_selectors(review: &Value) -> Vec<String> {
    let is_usable = |requirement: &Value, is_label: bool| {
        let values = fields::list(requirement, "/values").len();
        match fields::text(requirement, "/operator") {
            "In" | "NotIn" => is_label || values == 1,
            "Exists" | "DoesNotExist" => is_label,
            _ => false,
        }
    };
    let mut errors = Vec::new();
    for (key, is_label) in [("fieldSelector", false), ("labelSelector", true)] {
        let Some(selector) = review.pointer(&format!("{RESOURCE}/{key}")) else { continue };
        let raw = fields::text(selector, "/rawSelector");
        let (usable, count) = if raw.is_empty() {
            let all = fields::list(selector, "/requirements");
            (all.iter().filter(|one| is_usable(one, is_label)).count(), all.len())
        } else {
            let is_valid = match is_label {
                true => api::selector::Labels::parse(raw).is_ok(),
                false => api::selector::Fields::parse(raw).is_ok(),
            };
            (usize::from(is_valid), 1)
        };
        if usable < count {
            let how = if usable > 0 { "partially ignored" } else { "ignored" };
            errors.push(format!("spec.resourceAttributes.{key} {how} due to parse error"));
        }
    }
    errors
}

fn check_subject(review: &Value, errors: &mut Vec<FieldError>) {
    let lacks_subject = fields::text(review, "/spec/user").is_empty()
        && fields::list(review, "/spec/groups").is_empty();
    if lacks_subject {
        let text = "at least one of user or group must be specified";
        errors.push(FieldError::invalid("spec.user", "", text));
    }
}

fn check_metadata(review: &Value, text: &str, errors: &mut Vec<FieldError>) {
    let metadata = review.get("metadata").and_then(Value::as_object);
    let own = metadata.is_some_and(|map| map.keys().any(|key| key != "managedFields"));
    if own {
        errors.push(FieldError::invalid_raw("metadata", shown(&review["metadata"]), text));
    }
}

/// Formats metadata as upstream's error does.
fn shown(metadata: &Value) -> String {
    api::status::ordered(api::facts::registry().object_meta(), metadata)
}

/// Formats non-resource attributes as upstream's error does.
fn go_path(review: &Value) -> Value {
    let text = |key: &str| fields::text(review, &format!("{PATH}/{key}")).to_owned();
    json!({"Path": text("path"), "Verb": text("verb")})
}

fn subject(review: &Value) -> UserInfo {
    let texts = |value: &Value| {
        let list = value.as_array().map(Vec::as_slice).unwrap_or_default();
        list.iter().filter_map(Value::as_str).map(str::to_owned).collect::<Vec<_>>()
    };
    let extra = review.pointer("/spec/extra").and_then(Value::as_object).into_iter().flatten();
    UserInfo {
        name: fields::text(review, "/spec/user").to_owned(),
        uid: fields::text(review, "/spec/uid").to_owned(),
        groups: review.pointer("/spec/groups").map(texts).unwrap_or_default(),
        extra: extra.map(|(key, values)| (key.to_lowercase(), texts(values))).collect(),
    }
}

/// Text of a field selector, with the requirements for one value. Without the others the request only looks wider.
fn field_selector(selector: &Value) -> String {
    let terms = fields::list(selector, "requirements").iter().filter_map(|one| {
        let (key, values) = (fields::text(one, "key"), fields::texts(one, "values"));
        let [value] = values[..] else { return None };
        let is_plain = |text: &str| !text.contains([',', '=', '!', '\\']);
        (one["operator"] == "In" && is_plain(key) && is_plain(value))
            .then(|| format!("{key}={value}"))
    });
    match fields::text(selector, "rawSelector") {
        "" => terms.collect::<Vec<_>>().join(","),
        raw => raw.to_owned(),
    }
}

/// Sets the status to the authorizers' decision.
async fn answer(call: &Call, user: &UserInfo, review: Value) -> Value {
    let resource = review.pointer(RESOURCE).cloned().unwrap_or_default();
    let path = review.pointer(PATH).cloned().unwrap_or_default();
    let field_selector = field_selector(&resource["fieldSelector"]);
    let wanted = if fields::has(&review, RESOURCE) {
        Attributes {
            verb: fields::text(&resource, "/verb"),
            is_resource: true,
            group: fields::text(&resource, "/group"),
            version: fields::text(&resource, "/version"),
            resource: fields::text(&resource, "/resource"),
            subresource: fields::text(&resource, "/subresource"),
            namespace: fields::text(&resource, "/namespace"),
            name: fields::text(&resource, "/name"),
            field_selector: &field_selector,
            label_selector: fields::text(&resource, "/labelSelector/rawSelector"),
            ..Attributes::default()
        }
    } else {
        Attributes {
            verb: fields::text(&path, "/verb"),
            path: fields::text(&path, "/path"),
            ..Attributes::default()
        }
    };
    let verdict = call.server.access.decide(user, &wanted).await;
    let mut status = Map::new();
    status.insert("allowed".into(), verdict.allowed.into());
    if verdict.denied {
        status.insert("denied".into(), true.into());
    }
    if !verdict.reason.is_empty() {
        status.insert("reason".into(), verdict.reason.into());
    }
    let mut evaluation_errors = ignored_selectors(&review);
    if !verdict.error.is_empty() {
        evaluation_errors.insert(0, verdict.error);
    }
    if !evaluation_errors.is_empty() {
        status.insert("evaluationError".into(), evaluation_errors.join("; ").into());
    }
    answered(review, Value::Object(status))
}
