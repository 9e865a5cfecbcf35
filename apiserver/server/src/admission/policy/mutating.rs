//! Mutating admission policies.

use api::patch::{Error, JsonPatch, merge_configuration};
use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;
use std::sync::Arc;

use super::compiled::{Binding, Mutation, Policy};
use super::dispatch::{Evaluation, evaluations};
use super::registry::Compiled;
use crate::admission::expressions::{Budget, Variables};
use crate::admission::webhook::complete;
use crate::admission::{Plugin, Review};
use crate::conversion;

/// Admission plugin that evaluates mutating policies.
pub(in crate::admission) struct MutatingPolicy(pub Arc<Compiled>);

/// Result of a mutation's expression.
enum Patch {
    Json(Value),
    Configuration(Value),
}

#[async_trait]
impl Plugin for MutatingPolicy {
    fn handles(&self, _review: &Review<'_>) -> bool {
        !self.0.load().is_empty()
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let Some(object) = object else { return Ok(()) };
        for (policy, bindings) in &*self.0.load() {
            for binding in bindings {
                let name = format!("{}/{}", policy.name, binding.name);
                if !review.is_wanted_again(&name, policy.reinvoked, Some(object)) {
                    continue;
                }
                let before = object.clone();
                invoke(review, policy, binding, object).await?;
                review.was_invoked(&name, *object != before, Some(object));
            }
        }
        Ok(())
    }
}

/// Applies the mutations of a policy with one binding.
async fn invoke(
    review: &Review<'_>,
    policy: &Policy,
    binding: &Binding,
    object: &mut Value,
) -> Result<(), Status> {
    let reject = |object: &Value, why: &str, reason: &str| match policy.ignores_failure {
        true => Ok(()),
        false => Err(status(review, object, (policy, binding), why, reason)),
    };
    let evaluations = match evaluations(review, (policy, binding), Some(object)).await? {
        Ok(evaluations) => evaluations,
        Err(why) => return reject(object, &why, "Forbidden"),
    };
    for mut evaluation in evaluations {
        let variables = &evaluation.variables;
        let held = variables.evaluate(review, |variables| policy.conditions.hold(variables)).await;
        match held {
            Ok(false) => continue,
            Ok(true) => {}
            Err(why) => return Err(status(review, object, (policy, binding), &why, "Invalid")),
        }
        for mutation in &policy.mutations {
            let variables = &evaluation.variables;
            let patch =
                variables.evaluate(review, |variables| evaluation.patch(variables, mutation)).await;
            let changed = match patch {
                Ok(patch) => evaluation.apply(review, object, &patch).await?,
                Err(why) => Err(why),
            };
            match changed {
                Ok(changed) => *object = changed,
                Err(why) => reject(object, &why, "Invalid")?,
            }
            let params = std::mem::take(&mut evaluation.variables.params);
            evaluation.variables = Variables::new(review, &evaluation.kind, Some(object)).await?;
            evaluation.variables.params = params;
        }
    }
    Ok(())
}

impl Evaluation<'_> {
    fn patch(&self, variables: &Variables, mutation: &Mutation) -> Result<Patch, String> {
        let mut activation = variables
            .policy_activation(&self.policy.variables)
            .map_err(|error| error.to_string())?;
        let mut budget = Budget::policy();
        let (Mutation::JsonPatch(expression) | Mutation::ApplyConfiguration(expression)) = mutation;
        let value = expression.evaluate(&mut activation, &mut budget)?;
        let value = value.to_json().map_err(|error| error.to_string())?;
        Ok(match mutation {
            Mutation::JsonPatch(_) => Patch::Json(value),
            Mutation::ApplyConfiguration(_) => Patch::Configuration(value),
        })
    }

    /// Returns the changed object in the version that is written. The inner error is one of the patch.
    async fn apply(
        &self,
        review: &Review<'_>,
        object: &Value,
        patch: &Patch,
    ) -> Result<Result<Value, String>, Status> {
        let kind = &self.kind;
        let seen = if review.gvk(kind) == review.gvk(review.kind) {
            object.clone()
        } else {
            conversion::object_to(kind, object.clone()).await?
        };
        let patched = match patch {
            Patch::Json(operations) => JsonPatch::parse(operations.to_string().as_bytes())
                .and_then(|patch| match patch.apply(&seen) {
                    // A failed test leaves the object as it is.
                    Err(Error::TestFailed) => Ok(seen.clone()),
                    applied => applied,
                })
                .map_err(|error| format!("JSON Patch: {error}")),
            Patch::Configuration(config) => merge_configuration(review.ty(kind), &seen, config)
                .map_err(|error| format!("error applying patch: {error}")),
        };
        match patched {
            Ok(patched) => Ok(Ok(complete(review, kind, patched).await?)),
            Err(why) => Ok(Err(why)),
        }
    }
}

/// Status of a failed policy, with upstream's message.
fn status(
    review: &Review<'_>,
    object: &Value,
    (policy, binding): (&Policy, &Binding),
    why: &str,
    reason: &str,
) -> Status {
    let message =
        format!("policy '{}' with binding '{}' denied request: {why}", policy.name, binding.name);
    let resource = &review.kind.resource;
    let name = review.name(Some(object));
    let mut status =
        Status::new(403, reason, &message).about(resource.group, resource.plural, name);
    status.add_cause("", &message, "");
    status
}
