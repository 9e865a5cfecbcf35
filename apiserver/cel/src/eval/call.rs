//! Function calls.

use std::collections::BTreeSet;

use super::{Evaluated, Local, Machine};
use crate::{
    Error,
    cost::ONE,
    function::{self, Overload},
    limits,
    node::{Call, Node, Op},
    value::{Key, List, Map, Value},
};

impl<'a> Machine<'_, 'a> {
    pub(super) fn call(&mut self, call: &'a Call) -> Evaluated<'a> {
        if let Some(set) = &call.set {
            let value = self.eval(&call.args[0])?;
            return Ok(Value::Bool(Key::of(&value).is_some_and(|key| contains(set, &key))));
        }
        let [accumulator, more @ ..] = &call.args[..] else { return self.finish(call, &[]) };
        if self.grows(call, accumulator) {
            self.spend(limits::SELECT)?;
            let more: Result<Vec<_>, Error> = more.iter().map(|arg| self.eval(arg)).collect();
            return self.grow(accumulator, &more?);
        }
        match &call.args[..] {
            [one] => {
                let one = self.eval(one);
                self.strict(call, [one])
            }
            // With a precompiled pattern, cel-go doesn't charge for a call whose argument fails.
            [one, two] if call.pattern.is_none() => {
                let one = self.eval(one);
                if matches!(&one, Err(error) if error.is_final()) {
                    return one;
                }
                let two = self.eval(two);
                self.strict(call, [one, two])
            }
            args => {
                let args: Result<Vec<_>, Error> = args.iter().map(|arg| self.eval(arg)).collect();
                self.finish(call, &args?)
            }
        }
    }

    /// Returns whether a call appends to the accumulator of a comprehension. The accumulator is
    /// then moved out of its slot, so that it isn't copied in each iteration.
    fn grows(&self, call: &Call, accumulator: &Node) -> bool {
        let Op::Local(place) = &accumulator.op else { return false };
        let value = self.locals.get(usize::from(*place));
        matches!(call.function.name, "_+_" | "cel.@mapInsert")
            && call.accumulates
            && matches!(
                value,
                Some(Local::Value(Ok(Value::List(List::Values(_)) | Value::Map(Map::Values(_)))))
            )
    }

    /// Appends to the accumulator.
    fn grow(&mut self, accumulator: &'a Node, more: &[Value<'a>]) -> Evaluated<'a> {
        let Op::Local(place) = &accumulator.op else { return Err(Error::no_overload()) };
        let empty = Local::Value(Ok(Value::Null));
        let built = std::mem::replace(&mut self.locals[usize::from(*place)], empty);
        let grown = match (built, more) {
            (Local::Value(Ok(Value::List(list))), [Value::List(more)]) => {
                list.joined(more).map(Value::List)
            }
            (Local::Value(Ok(Value::Map(map))), [key, value]) => {
                map.with(key, value.clone()).map(Value::Map)
            }
            (Local::Value(Ok(Value::Map(map))), [Value::Map(more)]) => {
                map.with_all(more).map(Value::Map)
            }
            _ => Err(Error::no_overload()),
        };
        self.spend(1)?;
        grown
    }

    /// Calls a function with one or two arguments. An error in an argument is the result and costs
    /// as much as the call.
    fn strict<const N: usize>(
        &mut self,
        call: &'a Call,
        args: [Evaluated<'a>; N],
    ) -> Evaluated<'a> {
        let errors = || args.iter().filter_map(|arg| arg.as_ref().err());
        let Some(first) = errors().next() else {
            return self.finish(call, &args.map(|arg| arg.unwrap_or(Value::Null)));
        };
        let error = errors().find(|error| error.is_final()).unwrap_or(first).clone();
        if error.is_final() {
            return Err(error);
        }
        let values = args.map(|arg| arg.unwrap_or(Value::Null));
        self.spend(cost(call, &values, None))?;
        if call.function.name == NOT_FALSE { Ok(Value::Bool(true)) } else { Err(error) }
    }

    fn finish(&mut self, call: &'a Call, args: &[Value<'a>]) -> Evaluated<'a> {
        let value = invoke(call, args);
        if matches!(&value, Err(error) if error.is_final()) {
            return value;
        }
        self.spend(cost(call, args, value.as_ref().ok()))?;
        value
    }
}

/// Function that absorbs errors in loop conditions.
const NOT_FALSE: &str = "@not_strictly_false";

fn contains(set: &BTreeSet<Key<'static>>, key: &Key<'_>) -> bool {
    fn find<'k>(set: &BTreeSet<Key<'k>>, key: &Key<'k>) -> bool {
        set.contains(key)
    }
    find(set, key)
}

/// Actual cost of a call.
fn cost(call: &Call, args: &[Value<'_>], value: Option<&Value<'_>>) -> u64 {
    let known = call.overload().map(|overload| overload.cost);
    let cost = known.or_else(|| call.dynamic_cost()).unwrap_or(ONE);
    (cost.actual)(args, value)
}

/// Calls the first overload that accepts the arguments.
pub(crate) fn invoke<'a>(call: &Call, args: &[Value<'a>]) -> Result<Value<'a>, Error> {
    let run = |overload: &Overload| {
        (overload.run)(function::Call { args, pattern: call.pattern.as_ref() })
    };
    let fits = |overload: &&Overload| {
        let all = |(value, ty): (&Value<'a>, _)| value.fits(ty);
        overload.checks_itself || args.iter().zip(&overload.params).all(all)
    };
    let candidates = call.overloads.iter().filter_map(|place| call.function.overloads.get(*place));
    if let Some(overload) = candidates.clone().find(fits) {
        return run(overload);
    }
    let types = args.iter().map(|arg| arg.type_of().runtime_name().into_owned());
    let types = types.collect::<Vec<_>>().join(", ");
    Err(Error::no_overload_of(format_args!("{}({types})", call.function.name)))
}
