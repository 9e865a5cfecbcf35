//! [`Requirement`]: a term of a label selector.

use std::fmt;

use super::error::Error;
use crate::{meta, status::FieldError};

/// A requirement for a label.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Requirement {
    pub key: String,
    pub operator: Operator,
    /// Values, sorted.
    pub values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Operator {
    /// The label has one of the values.
    In,
    /// The label is missing, or has none of the values.
    NotIn,
    /// `=`
    Equals,
    /// `==`
    DoubleEquals,
    /// `!=`
    NotEquals,
    Exists,
    DoesNotExist,
    /// `>`
    Greater,
    /// `<`
    Less,
}

impl Requirement {
    /// Validates and creates a requirement.
    pub(super) fn new(
        key: &str,
        operator: Operator,
        mut values: Vec<String>,
    ) -> Result<Requirement, Error> {
        let mut errors = Vec::new();
        let details = meta::label_key(key);
        if !details.is_empty() {
            errors.push(FieldError::invalid("key", key, &details.join("; ")));
        }
        values.sort();

        if let Some(detail) = wrong_count(operator, values.len()) {
            errors.push(FieldError::invalid("values", values.clone(), detail));
        }
        let is_numeric = matches!(operator, Operator::Greater | Operator::Less);
        for (at, value) in values.iter().enumerate().filter(|_| is_numeric) {
            if value.parse::<i64>().is_err() {
                let detail = "for 'Gt', 'Lt' operators, the value must be an integer";
                errors.push(FieldError::invalid(&format!("values[{at}]"), value.as_str(), detail));
            }
        }
        for (at, value) in values.iter().enumerate() {
            let details = meta::label_value(value);
            if !details.is_empty() {
                let path = format!("values[{at}][{key}]");
                errors.push(FieldError::invalid(&path, value.as_str(), &details.join("; ")));
            }
        }
        let texts: Vec<String> = errors.iter().map(ToString::to_string).collect();
        match texts.as_slice() {
            [] => Ok(Requirement { key: key.to_owned(), operator, values }),
            [one] => Err(Error(one.clone())),
            many => Err(Error(format!("[{}]", many.join(", ")))),
        }
    }

    /// Key and value, if the label must have exactly one value.
    pub fn exact(&self) -> Option<(&str, &str)> {
        let is_exact =
            matches!(self.operator, Operator::Equals | Operator::DoubleEquals | Operator::In);
        let [value] = &self.values[..] else { return None };
        is_exact.then_some((&self.key, value))
    }

    /// Whether a label with this value meets the requirement. `None` stands for a missing label.
    #[inline]
    pub fn matches(&self, value: Option<&str>) -> bool {
        let is_listed = |value: &str| self.values.iter().any(|v| v == value);
        let number = |text: &str| text.parse::<i64>().ok();
        let limit = || self.values.first().and_then(|text| number(text));
        match self.operator {
            Operator::In | Operator::Equals | Operator::DoubleEquals => {
                value.is_some_and(is_listed)
            }
            Operator::NotIn | Operator::NotEquals => !value.is_some_and(is_listed),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::Greater => {
                value.and_then(number).zip(limit()).is_some_and(|(value, limit)| value > limit)
            }
            Operator::Less => {
                value.and_then(number).zip(limit()).is_some_and(|(value, limit)| value < limit)
            }
        }
    }
}

/// The error about the number of an operator's values, if it is wrong.
fn wrong_count(operator: Operator, count: usize) -> Option<&'static str> {
    match operator {
        Operator::In | Operator::NotIn if count == 0 => {
            Some("for 'in', 'notin' operators, values set can't be empty")
        }
        Operator::Equals | Operator::DoubleEquals | Operator::NotEquals if count != 1 => {
            Some("exact-match compatibility requires one single value")
        }
        Operator::Exists | Operator::DoesNotExist if count > 0 => {
            Some("values set must be empty for exists and does not exist")
        }
        Operator::Greater | Operator::Less if count != 1 => {
            Some("for 'Gt', 'Lt' operators, exactly one value is required")
        }
        _ => None,
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = &self.key;
        let values = self.values.join(",");
        match self.operator {
            Operator::In => write!(f, "{key} in ({values})"),
            Operator::NotIn => write!(f, "{key} notin ({values})"),
            Operator::Equals => write!(f, "{key}={values}"),
            Operator::DoubleEquals => write!(f, "{key}=={values}"),
            Operator::NotEquals => write!(f, "{key}!={values}"),
            Operator::Exists => f.write_str(key),
            Operator::DoesNotExist => write!(f, "!{key}"),
            Operator::Greater => write!(f, "{key}>{values}"),
            Operator::Less => write!(f, "{key}<{values}"),
        }
    }
}
