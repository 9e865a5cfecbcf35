//! Programs as callers use them: computed variables, missing answers, typed data, objects, cost
//! limits.

use std::{cell::Cell, sync::Arc};

use cel::{
    Activation, BINDINGS, Call, Env, Error, ErrorKind, Library, Program, Record, Row, Type, Types,
    Value, compile, limits,
};
use serde_json::json;

fn program(env: &Env, expression: &str) -> Program {
    compile(env, expression).unwrap_or_else(|issues| panic!("{issues}"))
}

#[test]
fn a_computed_variable_is_evaluated_once() {
    let variables = Record::of(
        "variables",
        [
            ("sum".to_owned(), Type::Int),
            ("twice".to_owned(), Type::Int),
            ("wrong".to_owned(), Type::Bool),
        ],
    );
    let env = Env::new(&[], 37)
        .with_variable("list", Type::list(Type::Int))
        .with_variable("variables", variables);
    let sum = program(&env, "list.sum()");
    let twice = program(&env, "variables.sum * 2");
    let wrong = program(&env, "1 / 0 == 1");
    let data = json!([1, 2, 3]);
    let list = Value::from_json(&data, &Type::list(Type::Int)).unwrap();
    let mut activation = Activation::new().with("list", list).with("variables", Value::Computed);
    for (name, program) in [("sum", &sum), ("twice", &twice), ("wrong", &wrong)] {
        activation.compute(name, program);
    }

    let all = program(&env, "variables.twice + variables.sum == 18");
    let first = all.evaluate(&mut activation, limits::PER_CALL);
    assert_eq!(first.value.unwrap().to_string(), "true");
    let again = all.evaluate(&mut activation, limits::PER_CALL);
    assert!(again.cost < first.cost, "{} and {}", first.cost, again.cost);

    let failing = program(&env, "variables.wrong");
    let error = failing.evaluate(&mut activation, limits::PER_CALL).value.unwrap_err();
    assert_eq!(
        error.to_string(),
        "composited variable \"wrong\" fails to evaluate: division by zero"
    );
}

#[test]
fn variables_that_need_each_other_end_with_an_error() {
    let names = (0..400).map(|number| (format!("v{number}"), Type::Int));
    let env = Env::new(&[], 37).with_variable("variables", Record::of("variables", names));
    let names: Vec<String> = (0..400).map(|number| format!("v{number}")).collect();
    let next = |number: usize| program(&env, &format!("variables.v{} + 1", (number + 1) % 400));
    let programs: Vec<Program> = (0..400).map(next).collect();
    let mut activation = Activation::new().with("variables", Value::Computed);
    for (name, program) in names.iter().zip(&programs) {
        activation.compute(name, program);
    }
    let error = programs[0].evaluate(&mut activation, limits::PER_CALL).value.unwrap_err();
    let message = error.to_string();
    assert!(message.ends_with("expression is nested too deeply with its variables"), "{message}");
}

#[test]
fn an_answer_that_is_missing_ends_the_evaluation() {
    fn ask<'a>(_: Call<'_, 'a>) -> Result<Value<'a>, Error> {
        Err(Error::unanswered("no decision yet"))
    }
    const ROWS: &[Row] = &[Row::new("ask", &["() -> bool"], ask)];
    let env = Env::new(&[Library { rows: ROWS, types: &[] }], 37);
    for expression in ["ask()", "ask() || true", "[1].exists(x, ask())", "optional.of(ask())"] {
        let program = program(&env, expression);
        let outcome = program.evaluate(&mut Activation::new(), limits::PER_CALL);
        assert_eq!(outcome.value.unwrap_err().kind(), ErrorKind::Unanswered, "{expression}");
    }
    let program = program(&env, "true || ask()");
    let outcome = program.evaluate(&mut Activation::new(), limits::PER_CALL);
    assert_eq!(outcome.value.unwrap().to_string(), "true");
}

#[test]
fn the_cost_does_not_depend_on_repeated_evaluations() {
    thread_local!(static ANSWERED: Cell<bool> = const { Cell::new(true) });
    fn ask<'a>(_: Call<'_, 'a>) -> Result<Value<'a>, Error> {
        if ANSWERED.get() { Ok(Value::Bool(true)) } else { Err(Error::unanswered("not yet")) }
    }
    const ROWS: &[Row] = &[Row::new("ask", &["() -> bool"], ask)];
    let variables = Record::of("variables", [("sum".to_owned(), Type::Int)]);
    let env =
        Env::new(&[Library { rows: ROWS, types: &[] }], 37).with_variable("variables", variables);
    let sum = program(&env, "[1, 2, 3].map(x, x * 2).sum()");
    let all = program(&env, "variables.sum == 12 && ask()");
    let cost = |answers: &[bool]| {
        let mut activation = Activation::new().with("variables", Value::Computed);
        activation.compute("sum", &sum);
        let evaluate = |answered: &bool| {
            ANSWERED.set(*answered);
            all.evaluate(&mut activation, limits::PER_CALL).cost
        };
        answers.iter().map(evaluate).last()
    };
    assert_eq!(cost(&[false, false, true]), cost(&[true]));
}

#[derive(Debug)]
struct Objects;

impl Types for Objects {
    fn find(&self, name: &str) -> Option<Type> {
        let fields = [("replicas", Type::Int), ("names", Type::list(Type::String))];
        let fields = fields.map(|(name, ty)| (name.to_owned(), ty));
        (name == "Object.spec").then(|| Record::of(name, fields))
    }
}

#[test]
fn an_expression_makes_objects() {
    let env = Env::new(&[], 37).with_types(Arc::new(Objects)).with_macros(BINDINGS);
    let cases = [
        ("Object.spec{replicas: 1 + 1, names: ['a']}", r#"{"names":["a"],"replicas":2}"#),
        ("Object.spec{?replicas: optional.none()}", "{}"),
        ("Object.spec{replicas: 3}.replicas", "3"),
        ("Object.spec{replicas: 3} == Object.spec{replicas: 3}", "true"),
        ("has(Object.spec{replicas: 3}.names)", "false"),
        ("cel.bind(n, 2, Object.spec{replicas: n})", r#"{"replicas":2}"#),
    ];
    for (expression, expected) in cases {
        let program = program(&env, expression);
        let value = program.evaluate(&mut Activation::new(), limits::PER_CALL).value.unwrap();
        assert_eq!(value.to_string(), expected, "{expression}");
    }
    let issues = compile(&env, "Object.spec{replicas: 'a', size: 1}").unwrap_err();
    assert_eq!(
        issues.to_string(),
        "ERROR: <input>:1:21: expected type of field 'replicas' is 'int' but provided type is \
         'string'\n | Object.spec{replicas: 'a', size: 1}\n | ....................^\nERROR: \
         <input>:1:32: undefined field 'size'\n | Object.spec{replicas: 'a', size: 1}\n | \
         ...............................^"
    );
}

#[test]
fn a_limit_ends_the_evaluation() {
    let env = Env::new(&[], 37).with_variable("list", Type::list(Type::Int));
    let program = program(&env, "list.all(x, x > 0)");
    let data = json!(vec![1; 100]);
    let list = Value::from_json(&data, &Type::list(Type::Int)).unwrap();
    let mut activation = Activation::new().with("list", list);
    let whole = program.evaluate(&mut activation, limits::PER_CALL);
    assert!(whole.value.is_ok());
    let exact = program.evaluate(&mut activation, whole.cost);
    assert!(exact.value.is_ok());
    let outcome = program.evaluate(&mut activation, whole.cost - 1);
    let error = outcome.value.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Expensive);
    assert_eq!(error.to_string(), "operation cancelled: actual cost limit exceeded");
}

#[test]
fn data_that_is_not_of_its_type_is_an_error() {
    let ty = Record::of("selfType", [("count".to_owned(), Type::Int)]);
    let env = Env::new(&[], 37).with_variable("self", ty.clone());
    let program = program(&env, "self.count > 1");
    for (data, expected) in [
        (json!({"count": 2}), "true"),
        (json!({"count": 2.0}), "true"),
        (json!({}), "no such key: count"),
        (json!({"count": null}), "no such key: count"),
        (json!({"count": "2"}), "invalid data, expected int, got string"),
    ] {
        let value = Value::from_json(&data, &ty).unwrap();
        let mut activation = Activation::new().with("self", value);
        let outcome = program.evaluate(&mut activation, limits::PER_CALL);
        let given = outcome.value.map_or_else(|error| error.to_string(), |value| value.to_string());
        assert_eq!(given, expected, "{data}");
    }
}
