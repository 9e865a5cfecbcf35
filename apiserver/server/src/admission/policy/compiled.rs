//! Compiled policies and bindings.

use api::admission_expressions::{Environment, Output};
use api::selector;
use serde_json::Value;

use crate::admission::conditions::Conditions;
use crate::admission::expressions::Expression;
use crate::admission::matching::Matcher;
use crate::fields;

/// Policy of either kind.
#[derive(Debug)]
pub(crate) struct Policy {
    pub name: String,
    pub matcher: Matcher,
    pub conditions: Conditions,
    /// API version and kind of the parameters.
    pub param_kind: Option<(String, String)>,
    /// Names and expressions of `variables`, in their order.
    pub variables: Vec<(String, Expression)>,
    pub ignores_failure: bool,
    pub validations: Vec<Validation>,
    /// Keys and value expressions of `auditAnnotations`.
    pub audit_annotations: Vec<(String, Expression)>,
    pub mutations: Vec<Mutation>,
    /// The policy changes the object again if others changed it after the policy (`reinvocationPolicy: IfNeeded`).
    pub reinvoked: bool,
}

/// One of `validations`.
#[derive(Debug)]
pub(crate) struct Validation {
    pub expression: Expression,
    pub message: String,
    pub message_expression: Option<Expression>,
    pub reason: String,
}

/// One of `mutations`.
#[derive(Debug)]
pub(crate) enum Mutation {
    JsonPatch(Expression),
    ApplyConfiguration(Expression),
}

/// Binding of a policy.
#[derive(Debug)]
pub(crate) struct Binding {
    pub name: String,
    pub policy: String,
    pub matcher: Option<Matcher>,
    /// `paramRef`
    pub params: Option<Value>,
    /// `validationActions`
    pub actions: Vec<String>,
    pub denies: bool,
    pub warns: bool,
    /// Failures go to the audit event.
    pub audits: bool,
}

impl Policy {
    pub(crate) fn new(policy: &Value) -> Result<Self, selector::Error> {
        let spec = policy.get("spec").unwrap_or(&Value::Null);
        let text = |value: &Value, path: &str| fields::text(value, path).to_owned();
        let param_kind = spec.get("paramKind").filter(|kind| !kind.is_null());
        let environment = Environment::match_conditions().with_params(param_kind.is_some());
        let conditions = Conditions::new(spec, &environment);
        let mut environment = environment.with_variables();
        let mut variables = Vec::new();
        for variable in fields::list(spec, "/variables") {
            let name = text(variable, "/name");
            let source = fields::text(variable, "/expression");
            let expression = Expression::new(source, &environment, Output::Any);
            if let Some(program) = expression.program() {
                environment.add_variable(&name, program.output_type().clone());
            }
            variables.push((name, expression));
        }
        let environment = environment.with_mutations();
        let constraints = spec.get("matchConstraints").unwrap_or(&Value::Null);
        Ok(Self {
            name: text(policy, "/metadata/name"),
            matcher: Matcher::new(constraints)?,
            conditions,
            param_kind: param_kind.map(|kind| (text(kind, "/apiVersion"), text(kind, "/kind"))),
            variables,
            ignores_failure: fields::text(spec, "/failurePolicy") == "Ignore",
            validations: fields::list(spec, "/validations")
                .iter()
                .map(|validation| Validation::new(validation, &environment))
                .collect(),
            audit_annotations: fields::list(spec, "/auditAnnotations")
                .iter()
                .map(|one| {
                    let source = fields::text(one, "/valueExpression");
                    (text(one, "/key"), Expression::new(source, &environment, Output::OptionalText))
                })
                .collect(),
            mutations: fields::list(spec, "/mutations")
                .iter()
                .map(|mutation| Mutation::new(mutation, &environment))
                .collect(),
            reinvoked: fields::text(spec, "/reinvocationPolicy") == "IfNeeded",
        })
    }
}

impl Validation {
    fn new(validation: &Value, environment: &Environment) -> Self {
        let text = |path| fields::text(validation, path);
        let message = Some(text("/messageExpression")).filter(|source| !source.is_empty());
        Self {
            expression: Expression::new(text("/expression"), environment, Output::Bool),
            message: text("/message").trim().to_owned(),
            message_expression: message
                .map(|source| Expression::new(source, environment, Output::Text)),
            reason: text("/reason").to_owned(),
        }
    }
}

impl Mutation {
    fn new(mutation: &Value, environment: &Environment) -> Self {
        let compile =
            |path, output| Expression::new(fields::text(mutation, path), environment, output);
        match fields::text(mutation, "/patchType") {
            "JSONPatch" => Self::JsonPatch(compile("/jsonPatch/expression", Output::JsonPatch)),
            _ => {
                Self::ApplyConfiguration(compile("/applyConfiguration/expression", Output::Object))
            }
        }
    }
}

impl Binding {
    pub(crate) fn new(binding: &Value) -> Result<Self, selector::Error> {
        let spec = binding.get("spec").unwrap_or(&Value::Null);
        let field = |name: &str| spec.get(name).filter(|value| !value.is_null());
        let actions = fields::texts(spec, "/validationActions");
        Ok(Self {
            name: fields::text(binding, "/metadata/name").to_owned(),
            policy: fields::text(spec, "/policyName").to_owned(),
            matcher: field("matchResources").map(Matcher::of_binding).transpose()?,
            params: field("paramRef").cloned(),
            denies: actions.contains(&"Deny"),
            warns: actions.contains(&"Warn"),
            audits: actions.contains(&"Audit"),
            actions: actions.into_iter().map(str::to_owned).collect(),
        })
    }
}
