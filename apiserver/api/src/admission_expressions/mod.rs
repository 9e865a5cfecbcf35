//! CEL expressions of admission: match conditions of webhooks, admission policies.
//!
//! Validation compiles them when a configuration is written, the API server when it uses them, both with the same
//! [`Environment`].

mod mutation_types;
mod type_check;
mod variables;

pub use self::{
    type_check::{CheckedKind, expression_warnings},
    variables::variable,
};

use std::sync::{Arc, LazyLock};

use cel::{Env, Program, Record, Type, compile};

use crate::cel_library;

/// Variables and functions of an expression.
#[derive(Debug, Clone)]
pub struct Environment {
    env: Env,
    /// Types of `variables`, by name.
    variables: Vec<(String, Type)>,
}

/// Allowed result types of an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// Validations and match conditions.
    Bool,
    /// Messages.
    Text,
    /// Audit annotations.
    OptionalText,
    /// Apply configurations of mutations.
    Object,
    /// JSON patches of mutations.
    JsonPatch,
    /// Variables.
    Any,
}

impl Environment {
    /// Environment of match conditions.
    pub fn match_conditions() -> Environment {
        static ENV: LazyLock<Env> =
            LazyLock::new(|| variables::with_request(cel_library::environment()));
        Environment { env: ENV.clone(), variables: Vec::new() }
    }

    /// Adds `params` if a policy has a `paramKind`.
    #[must_use]
    pub fn with_params(mut self, has_params: bool) -> Environment {
        if has_params {
            self.env = self.env.with_variable("params", Type::Dyn);
        }
        self
    }

    /// Adds `variables`.
    #[must_use]
    pub fn with_variables(mut self) -> Environment {
        self.declare_variables();
        self
    }

    /// Adds the types that mutations create: `Object` and `JSONPatch`.
    #[must_use]
    pub fn with_mutations(mut self) -> Environment {
        let env = self.env.with_library(&cel_library::JSON_PATCH);
        self.env = env.with_types(Arc::new(mutation_types::MutationTypes));
        self
    }

    /// Adds `variables.<name>` for later expressions.
    pub fn add_variable(&mut self, name: &str, ty: Type) {
        self.variables.push((name.to_owned(), ty));
        self.declare_variables();
    }

    fn declare_variables(&mut self) {
        let record = Record::of("kubernetes.variables", self.variables.iter().cloned());
        self.env = self.env.clone().with_variable("variables", record);
    }

    /// Compiles an expression. The error is a message for a field error.
    pub fn compile(&self, expression: &str, output: Output) -> Result<Program, String> {
        Self::instantiate(self.check(expression, output)?)
    }

    /// Parses an expression and checks its types.
    pub(crate) fn check(&self, expression: &str, output: Output) -> Result<Program, String> {
        let program = compile(&self.env, expression)
            .map_err(|issues| format!("compilation failed: {issues}"))?;
        let found = program.output_type();
        if !output.allows(found) {
            return Err(format!(
                "must evaluate to {} but got {}",
                output.expected(),
                found.output_name()
            ));
        }
        Ok(program)
    }

    /// Rejects a program with a constant part that fails.
    pub(crate) fn instantiate(program: Program) -> Result<Program, String> {
        match program.constant_error() {
            Some(error) => Err(format!("program instantiation failed: {error}")),
            None => Ok(program),
        }
    }
}

impl Output {
    fn allows(self, ty: &Type) -> bool {
        match self {
            Output::Bool => *ty == Type::Bool,
            Output::Text => *ty == Type::String,
            Output::OptionalText => matches!(ty, Type::String | Type::Null),
            Output::Object => ty.runtime_name() == "Object",
            Output::JsonPatch => {
                ty.runtime_name() == "list"
                    && ty.parts().first().is_some_and(|one| one.runtime_name() == "JSONPatch")
            }
            Output::Any => true,
        }
    }

    fn expected(self) -> &'static str {
        match self {
            Output::Bool => "bool",
            Output::Text => "string",
            Output::OptionalText => "one of [string null_type]",
            Output::Object => "Object",
            Output::JsonPatch => "list(JSONPatch)",
            Output::Any => "any type",
        }
    }
}
