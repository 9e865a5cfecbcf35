//! Match conditions: expressions that decide whether a webhook or policy applies to a write.

use api::admission_expressions::{Environment, Output};
use serde_json::Value;

use super::expressions::{Budget, Expression, Variables};
use crate::fields;

/// Match conditions of one webhook or policy.
#[derive(Debug)]
pub(crate) struct Conditions {
    expressions: Vec<Expression>,
    /// A write for which a condition fails passes (`failurePolicy: Ignore`).
    ignores_failure: bool,
}

impl Conditions {
    /// Compiles `matchConditions`.
    pub(crate) fn new(spec: &Value, environment: &Environment) -> Self {
        let conditions = fields::list(spec, "/matchConditions").iter();
        let compile = |condition: &Value| {
            Expression::new(fields::text(condition, "/expression"), environment, Output::Bool)
        };
        Self {
            expressions: conditions.map(compile).collect(),
            ignores_failure: fields::text(spec, "/failurePolicy") == "Ignore",
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.expressions.is_empty()
    }

    /// Returns whether all conditions hold. One that is false decides, even if another one fails.
    pub(crate) fn hold(&self, variables: &Variables) -> Result<bool, String> {
        if self.is_empty() {
            return Ok(true);
        }
        let mut activation = variables.activation().map_err(|error| error.to_string())?;
        let mut budget = Budget::match_conditions();
        let mut errors = Vec::new();
        for expression in &self.expressions {
            match expression.evaluate(&mut activation, &mut budget) {
                Ok(cel::Value::Bool(true)) => {}
                Ok(_) => return Ok(false),
                Err(error) => errors.push(error),
            }
        }
        match errors.as_slice() {
            [] => Ok(true),
            _ if self.ignores_failure => Ok(false),
            [error] => Err(error.clone()),
            many => Err(format!("[{}]", many.join(", "))),
        }
    }
}
