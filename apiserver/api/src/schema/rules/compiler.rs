//! The crate `cel` as engine of rules.

use std::sync::LazyLock;

use cel::{Activation, Env, ErrorKind, Type, Value, compile};

use super::{
    Engine, Evaluation, Expression, Failure, Output, OutputType, Program, Refusal, Scope, Source,
    sizes::SchemaSizes, types::type_of,
};
use crate::cel_library;

/// Compiler of rules for custom resources.
#[derive(Debug)]
pub struct Compiler;

/// Compiled expression with the type of `self`.
#[derive(Debug)]
struct Rule {
    program: cel::Program,
    this: Type,
    optional_old_self: bool,
}

impl Engine for Compiler {
    fn compile(&self, source: &Source<'_>) -> Result<Expression, Refusal> {
        static ENV: LazyLock<Env> = LazyLock::new(cel_library::environment);
        let this = type_of(source.schema, "selfType").ok_or(Refusal::WrongType)?;
        let old =
            if source.optional_old_self { Type::optional(this.clone()) } else { this.clone() };
        let env = ENV.clone().with_variable("self", this.clone()).with_variable("oldSelf", old);
        let program = compile(&env, source.text.trim())
            .map_err(|issues| Refusal::Issues(issues.to_string()))?;
        let expected = match source.yields {
            OutputType::Bool => Type::Bool,
            OutputType::Text => Type::String,
        };
        if *program.output_type() != expected {
            return Err(Refusal::WrongType);
        }
        if let Some(error) = program.constant_error() {
            return Err(Refusal::Constant(error.to_string()));
        }
        let max_cost = program.estimate_cost(&SchemaSizes(source.schema)).max;
        let uses_old_self = program.uses("oldSelf");
        let rule = Rule { program, this, optional_old_self: source.optional_old_self };
        Ok(Expression { program: Box::new(rule), uses_old_self, max_cost })
    }
}

impl Program for Rule {
    fn evaluate(&self, scope: &Scope<'_>, limit: u64) -> Evaluation {
        let variables = || {
            let this = Value::from_json(scope.this, &self.this)?;
            let old = scope.old.map(|old| Value::from_json(old, &self.this)).transpose()?;
            let old = match old {
                _ if !self.optional_old_self => old,
                Some(old) => Some(Value::some(old)),
                None => Some(Value::Optional(None)),
            };
            let mut activation = Activation::new().with("self", this);
            if let Some(old) = old {
                activation.set("oldSelf", old);
            }
            Ok::<_, cel::Error>(activation)
        };
        let mut activation = match variables() {
            Ok(activation) => activation,
            Err(error) => {
                return Evaluation { outcome: Err(Failure::Other(error.to_string())), cost: 0 };
            }
        };
        let outcome = self.program.evaluate(&mut activation, limit);
        let value = match outcome.value {
            Ok(Value::Bool(value)) => Ok(Output::Bool(value)),
            Ok(Value::String(text)) => Ok(Output::Text(text.to_string())),
            Ok(other) => Err(Failure::Other(format!("unexpected result type {}", other.type_of()))),
            Err(error) if error.kind() == ErrorKind::Expensive => {
                Err(Failure::Limit(error.to_string()))
            }
            Err(error) if error.lacks_overload() => Err(Failure::Overload(error.to_string())),
            Err(error) => Err(Failure::Other(error.to_string())),
        };
        Evaluation { outcome: value, cost: outcome.cost }
    }
}
