//! Validating admission policies.

use api::status::Status;
use async_trait::async_trait;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::compiled::{Binding, Policy};
use super::dispatch::{Evaluation, evaluations};
use super::registry::Compiled;
use crate::admission::expressions::{Budget, Variables};
use crate::admission::{Plugin, Review};
use crate::audit;

/// Maximum length of a message from `messageExpression`.
const MAX_MESSAGE: usize = 5 << 10;

/// Maximum length of an audit annotation.
const MAX_AUDIT_VALUE: usize = 10 << 10;
/// Maximum number of failures in the audit event.
const MAX_AUDIT_FAILURES: usize = 50;

/// Admission plugin that evaluates validating policies.
pub(in crate::admission) struct ValidatingPolicy(pub Arc<Compiled>);

/// Rejection by a policy.
struct Rejection {
    message: String,
    /// Empty for the default.
    reason: String,
    /// Index of the validation.
    index: usize,
}

/// Failures and values for the audit event.
#[derive(Default)]
struct Audited {
    failures: Vec<Value>,
    /// Values by the policies' keys.
    values: BTreeMap<String, Vec<String>>,
}

#[async_trait]
impl Plugin for ValidatingPolicy {
    fn handles(&self, _review: &Review<'_>) -> bool {
        !self.0.load().is_empty()
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let mut denied = None;
        let mut audited = Audited::default();
        for (policy, bindings) in &*self.0.load() {
            for binding in bindings {
                for rejection in rejections(review, policy, binding, object, &mut audited).await? {
                    let (policy, name) = (&policy.name, &binding.name);
                    let by = format!("ValidatingAdmissionPolicy '{policy}' with binding '{name}'");
                    if binding.warns {
                        let warning = format!("Validation failed for {by}: {}", rejection.message);
                        review.warn(warning);
                    }
                    if binding.audits {
                        audited.failures.push(
                            json!({"message": rejection.message, "policy": policy,
                            "binding": name, "expressionIndex": rejection.index,
                            "validationActions": binding.actions}),
                        );
                    }
                    if binding.denies && denied.is_none() {
                        denied = Some(status(review, object, &by, &rejection));
                    }
                }
            }
        }
        audited.publish();
        denied.map_or(Ok(()), Err)
    }
}

/// Evaluates a policy with one binding.
async fn rejections(
    review: &Review<'_>,
    policy: &Policy,
    binding: &Binding,
    object: Option<&Value>,
    audited: &mut Audited,
) -> Result<Vec<Rejection>, Status> {
    let failed = |message| Rejection { message, reason: String::new(), index: 0 };
    let evaluations = match evaluations(review, (policy, binding), object).await? {
        Ok(evaluations) => evaluations,
        Err(_) if policy.ignores_failure => return Ok(vec![]),
        Err(why) => return Ok(vec![failed(why)]),
    };
    let mut rejections = Vec::new();
    for evaluation in &evaluations {
        let variables = &evaluation.variables;
        let held = variables.evaluate(review, |variables| policy.conditions.hold(variables)).await;
        match held {
            Ok(false) => continue,
            Ok(true) => {}
            Err(why) => {
                rejections.push(failed(why));
                continue;
            }
        }
        rejections.extend(variables.evaluate(review, |variables| evaluation.run(variables)).await);
        if policy.audit_annotations.is_empty() {
            continue;
        }
        for (key, value) in
            variables.evaluate(review, |variables| evaluation.audit(variables)).await
        {
            match value {
                Ok(value) => audited.add(format!("{}/{key}", policy.name), value),
                Err(why) if !policy.ignores_failure => rejections.push(failed(why)),
                Err(_) => {}
            }
        }
    }
    Ok(rejections)
}

impl Evaluation<'_> {
    fn run(&self, variables: &Variables) -> Vec<Rejection> {
        let failed = |index, message| match self.policy.ignores_failure {
            true => None,
            false => Some(Rejection { message, reason: String::new(), index }),
        };
        let mut activation = match variables.policy_activation(&self.policy.variables) {
            Ok(activation) => activation,
            Err(error) => return Vec::from_iter(failed(0, error.to_string())),
        };
        let mut budget = Budget::policy();
        let mut rejections = Vec::new();
        for (index, validation) in self.policy.validations.iter().enumerate() {
            match validation.expression.evaluate(&mut activation, &mut budget) {
                Ok(cel::Value::Bool(true)) => continue,
                Ok(_) => {}
                Err(why) => {
                    rejections.extend(failed(index, why));
                    continue;
                }
            }
            let message = validation.message_expression.as_ref().and_then(|expression| {
                let message = expression.evaluate(&mut activation, &mut budget).ok()?;
                let message = message.as_text()?.trim().to_owned();
                let is_usable =
                    !message.is_empty() && message.len() <= MAX_MESSAGE && !message.contains('\n');
                is_usable.then_some(message)
            });
            let message = message.unwrap_or_else(|| match validation.message.as_str() {
                "" => format!("failed expression: {}", validation.expression.source.trim()),
                message => message.to_owned(),
            });
            rejections.push(Rejection { message, reason: validation.reason.clone(), index });
        }
        rejections
    }

    /// Values of the audit annotations that have one.
    fn audit(&self, variables: &Variables) -> Vec<(&str, Result<String, String>)> {
        let mut activation = match variables.policy_activation(&self.policy.variables) {
            Ok(activation) => activation,
            Err(error) => return vec![("", Err(error.to_string()))],
        };
        let mut budget = Budget::policy();
        let mut values = Vec::new();
        for (key, expression) in &self.policy.audit_annotations {
            let value = expression.evaluate(&mut activation, &mut budget);
            let value = value.map(|value| value.as_text().unwrap_or_default().trim().to_owned());
            if value.as_ref().is_ok_and(String::is_empty) {
                continue;
            }
            values.push((key.as_str(), value));
        }
        values
    }
}

impl Audited {
    fn add(&mut self, key: String, mut value: String) {
        value.truncate(value.floor_char_boundary(MAX_AUDIT_VALUE));
        let values = self.values.entry(key).or_default();
        if !values.contains(&value) {
            values.push(value);
        }
    }

    fn publish(mut self) {
        for (key, values) in self.values {
            audit::annotate(key, values.join(", "));
        }
        if !self.failures.is_empty() {
            self.failures.truncate(MAX_AUDIT_FAILURES);
            let failures = Value::from(self.failures).to_string();
            audit::annotate("validation.policy.admission.k8s.io/validation_failure", failures);
        }
    }
}

/// Status of a denied request, with upstream's message.
fn status(review: &Review<'_>, object: Option<&Value>, by: &str, rejection: &Rejection) -> Status {
    let why = format!("{by} denied request: {}", rejection.message);
    let resource = &review.kind.resource;
    let name = Some(review.name(object)).filter(|name| !name.is_empty()).unwrap_or("Unknown");
    let mut status = Status::forbidden(resource.group, resource.plural, name, &why);
    status.add_cause("", &why, "");
    let reason = Some(rejection.reason.as_str()).filter(|reason| !reason.is_empty());
    let reason = reason.unwrap_or("Invalid");
    reason.clone_into(&mut status.reason);
    status.code = match reason {
        "Forbidden" => 403,
        "RequestEntityTooLarge" => 413,
        _ => 422,
    };
    status
}
