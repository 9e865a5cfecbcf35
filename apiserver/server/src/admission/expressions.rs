//! Evaluation of CEL expressions for a write.

use api::admission_expressions::{self, Environment, Output};
use api::cel_library::authorizer::{Authorizer, Check, Decision, Resource, Target};
use api::status::Status;
use cel::{Activation, ErrorKind, Outcome, Program, limits};
use serde_json::Value;

use super::webhook::review;
use super::{Operation, Review};
use crate::attributes::Attributes;
use crate::identity::{ACCOUNT_PREFIX, UserInfo};
use crate::kind::Kind;

/// Values of `object`, `oldObject`, `request`, `namespaceObject` and `params`.
#[derive(Debug)]
pub(crate) struct Variables {
    object: Value,
    old: Value,
    request: Value,
    namespace: Value,
    /// `Null` unless a policy has parameters.
    pub params: Value,
    authorizer: Authorizer,
    /// Resource of the request, for `authorizer.requestResource`.
    resource: Resource,
}

/// An expression with its source.
#[derive(Debug)]
pub(crate) struct Expression {
    pub source: String,
    /// The error of one that an earlier version accepted.
    program: Result<Program, String>,
}

/// Cost that the expressions of a request may still have.
#[derive(Debug)]
pub(crate) struct Budget(u64);

impl Variables {
    /// Variables for a webhook or policy that sees the write as `kind`.
    pub(crate) async fn new(
        review: &Review<'_>,
        kind: &Kind,
        object: Option<&Value>,
    ) -> Result<Self, Status> {
        let mut request = review::request(review, kind, object, "").await?;
        let mut take = |name: &str| {
            request.as_object_mut().and_then(|request| request.remove(name)).unwrap_or_default()
        };
        let (object, old) = (take("object"), take("oldObject"));
        take("uid");
        let name = crate::fields::text(&request, "/namespace");
        let is_new_namespace =
            review.kind.is("", "namespaces") && review.operation == Operation::Create;
        let namespace = match name {
            "" => Value::Null,
            _ if is_new_namespace => object.clone(),
            name => {
                let found = review.lister.object("", "namespaces", "", name).await?;
                found.as_deref().cloned().unwrap_or_default()
            }
        };
        let info = review.info;
        let resource = Resource {
            group: info.group.clone(),
            resource: info.resource.clone(),
            subresource: info.subresource.as_str().to_owned(),
            namespace: info.namespace.clone(),
            name: review.name(Some(&object)).to_owned(),
            ..Resource::default()
        };
        let authorizer = Authorizer::default();
        Ok(Self { object, old, request, namespace, params: Value::Null, authorizer, resource })
    }

    /// Runs an evaluation, again as often as it lacks an authorization decision.
    pub(crate) async fn evaluate<T>(&self, review: &Review<'_>, run: impl Fn(&Self) -> T) -> T {
        loop {
            let result = run(self);
            let pending = self.authorizer.take_pending();
            if pending.is_empty() {
                return result;
            }
            for check in pending {
                let decision = decide(review, &check).await;
                self.authorizer.decide(check, decision);
            }
        }
    }

    /// Variables of a policy's expressions, with those that the policy defines.
    pub(crate) fn policy_activation<'a>(
        &'a self,
        variables: &'a [(String, Expression)],
    ) -> Result<Activation<'a>, cel::Error> {
        let mut activation = self.activation()?.with("variables", cel::Value::Computed);
        for (name, expression) in variables {
            if let Some(program) = expression.program() {
                activation.compute(name, program);
            }
        }
        Ok(activation)
    }

    /// Variables of an evaluation.
    pub(crate) fn activation(&self) -> Result<Activation<'_>, cel::Error> {
        let mut activation = Activation::new();
        for (name, value) in [
            ("object", &self.object),
            ("oldObject", &self.old),
            ("request", &self.request),
            ("namespaceObject", &self.namespace),
            ("params", &self.params),
        ] {
            activation.set(name, admission_expressions::variable(name, value)?);
        }
        activation.set("authorizer", self.authorizer.value());
        let resource = self.authorizer.request_resource(self.resource.clone());
        activation.set("authorizer.requestResource", resource);
        Ok(activation)
    }
}

/// Makes an authorization decision for an expression.
async fn decide(review: &Review<'_>, check: &Check) -> Decision {
    let account = check.service_account.as_ref().map(|(namespace, name)| {
        let user = format!("{ACCOUNT_PREFIX}{namespace}:{name}");
        let group = format!("system:serviceaccounts:{namespace}");
        UserInfo::new(&user, &["system:serviceaccounts", &group]).authenticated()
    });
    let attributes = match &check.target {
        Target::Path(path) => Attributes { verb: &check.verb, path, ..Attributes::default() },
        Target::Resource(resource) => Attributes {
            verb: &check.verb,
            is_resource: true,
            group: &resource.group,
            resource: &resource.resource,
            subresource: &resource.subresource,
            namespace: &resource.namespace,
            name: &resource.name,
            field_selector: &resource.field_selector,
            ..Attributes::default()
        },
    };
    let user = account.as_ref().unwrap_or(review.user);
    let verdict = review.authorizer.decide(user, &attributes).await;
    Decision { allowed: verdict.allowed, reason: verdict.reason, error: verdict.error }
}

impl Expression {
    pub(crate) fn new(source: &str, environment: &Environment, output: Output) -> Self {
        Self { source: source.to_owned(), program: environment.compile(source, output) }
    }

    /// The program, unless the expression has errors.
    pub(crate) fn program(&self) -> Option<&Program> {
        self.program.as_ref().ok()
    }

    /// Evaluates the expression. The error is the message for the client.
    pub(crate) fn evaluate<'a>(
        &'a self,
        activation: &mut Activation<'a>,
        budget: &mut Budget,
    ) -> Result<cel::Value<'a>, String> {
        let failed = |why: &dyn std::fmt::Display| {
            format!("expression '{}' resulted in error: {why}", self.source)
        };
        let program = self.program.as_ref().map_err(|why| failed(why))?;
        let limit = budget.0.min(limits::PER_CALL);
        let Outcome { value, cost } = program.evaluate(activation, limit);
        budget.0 = budget.0.saturating_sub(cost);
        value.map_err(|error| match error.kind() {
            ErrorKind::Expensive if budget.0 == 0 => {
                "validation failed due to running out of cost budget, no further validation rules \
                 will be run"
                    .to_owned()
            }
            _ => failed(&error),
        })
    }
}

impl Budget {
    /// Budget of the match conditions of one webhook or policy.
    pub(crate) const fn match_conditions() -> Self {
        Self(limits::MATCH_CONDITIONS)
    }

    /// Budget of the other expressions of one policy.
    pub(crate) const fn policy() -> Self {
        Self(limits::PER_REQUEST)
    }
}
