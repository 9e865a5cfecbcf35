//! [`Labels`]: label selectors.

use std::{collections::BTreeMap, fmt};

use serde_json::Value;

use super::{
    error::Error,
    parse,
    requirement::{Operator, Requirement},
};
use crate::fields::{entries, list, text, texts};

/// A label selector. It selects labels that meet all requirements.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Labels {
    requirements: Vec<Requirement>,
    /// Whether it selects nothing. Without requirements, it selects everything.
    selects_nothing: bool,
}

impl Labels {
    /// Parses a label selector such as `a=b,c in (d,e),!f`. An empty text selects everything.
    pub fn parse(text: &str) -> Result<Labels, Error> {
        Ok(Labels { requirements: parse::parse(text)?, selects_nothing: false })
    }

    /// Selects everything.
    pub fn everything() -> Labels {
        Labels::default()
    }

    /// Selects nothing.
    pub fn nothing() -> Labels {
        Labels { requirements: Vec::new(), selects_nothing: true }
    }

    /// Converts a `LabelSelector`, such as `spec.selector`. Null selects nothing, an empty selector everything.
    pub fn from_selector(selector: &Value) -> Result<Labels, Error> {
        if !selector.is_object() {
            return Ok(Labels::nothing());
        }
        let mut requirements = Vec::new();
        for (key, value) in entries(selector, "matchLabels") {
            let values = vec![value.as_str().unwrap_or_default().to_owned()];
            requirements.push(Requirement::new(key, Operator::Equals, values)?);
        }
        for expression in list(selector, "matchExpressions") {
            let operator = match text(expression, "operator") {
                "In" => Operator::In,
                "NotIn" => Operator::NotIn,
                "Exists" => Operator::Exists,
                "DoesNotExist" => Operator::DoesNotExist,
                other => {
                    let why = format!("{other:?} is not a valid label selector operator");
                    return Err(Error(why));
                }
            };
            let values = texts(expression, "values").into_iter().map(str::to_owned).collect();
            requirements.push(Requirement::new(text(expression, "key"), operator, values)?);
        }
        requirements.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(Labels { requirements, selects_nothing: false })
    }

    /// Selects labels that have all entries of a map, like the selector of a Service.
    pub fn from_map<'a>(map: impl IntoIterator<Item = (&'a str, &'a str)>) -> Labels {
        let requirements = map.into_iter().map(|(key, value)| Requirement {
            key: key.to_owned(),
            operator: Operator::Equals,
            values: vec![value.to_owned()],
        });
        Labels { requirements: requirements.collect(), selects_nothing: false }
    }

    pub fn requirements(&self) -> &[Requirement] {
        &self.requirements
    }

    /// Labels that must have exactly one value, with that value.
    pub fn exact(&self) -> impl Iterator<Item = (&str, &str)> {
        self.requirements.iter().filter_map(Requirement::exact)
    }

    /// Whether the selector selects everything.
    pub fn is_empty(&self) -> bool {
        self.requirements.is_empty() && !self.selects_nothing
    }

    pub fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        self.matches_with(|key| labels.get(key).map(String::as_str))
    }

    /// Whether the selector matches `metadata.labels`, which may be missing or null.
    pub fn matches_value(&self, labels: Option<&Value>) -> bool {
        self.matches_with(|key| labels?.get(key)?.as_str())
    }

    /// Whether the selector matches labels that a function looks up.
    pub fn matches_with<'a>(&self, get: impl Fn(&str) -> Option<&'a str>) -> bool {
        !self.selects_nothing && self.requirements.iter().all(|r| r.matches(get(&r.key)))
    }
}

impl fmt::Display for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, requirement) in self.requirements.iter().enumerate() {
            if at > 0 {
                f.write_str(",")?;
            }
            write!(f, "{requirement}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn labels() -> BTreeMap<String, String> {
        [("a", "b"), ("n", "5"), ("e", "")].map(|(k, v)| (k.to_owned(), v.to_owned())).into()
    }

    #[test]
    fn labels_match_if_they_meet_all_requirements() {
        for (text, want) in [
            ("", true),
            ("a=b", true),
            ("a==b", true),
            ("a!=b", false),
            ("x!=b", true),
            ("a in (b,c)", true),
            ("a notin (c)", true),
            ("x notin (c)", true),
            ("x in (c)", false),
            ("a", true),
            ("!a", false),
            ("!x", true),
            ("n>4", true),
            ("n<4", false),
            ("e=", true),
            ("a=b,n>4", true),
            (" a = b , !x ", true),
            ("a in ()", false),
            ("e in (,)", true),
            ("in in (in)", false),
            ("x>1", false),
        ] {
            assert_eq!(Labels::parse(text).map(|l| l.matches(&labels())), Ok(want), "{text}");
        }
    }

    #[test]
    fn errors_are_those_of_upstream() {
        for (text, want) in [
            ("a=b,", "found '', expected: identifier after ','"),
            (",", "found ',', expected: !, identifier, or 'end of string'"),
            ("a=b=c", "found '=', expected: ',' or 'end of string'"),
            (
                "a b c",
                "unable to parse requirement: found 'b', expected: in, notin, =, ==, !=, gt, lt",
            ),
            ("a in b", "unable to parse requirement: found 'b' expected: '('"),
            ("a in", "unable to parse requirement: found '' expected: '('"),
            (
                "a>x",
                "unable to parse requirement: values[0]: Invalid value: \"x\": for 'Gt', 'Lt' \
                 operators, the value must be an integer",
            ),
        ] {
            let error = Labels::parse(text).expect_err(text).to_string();
            assert!(error.starts_with(want), "{text}: {error}");
        }
    }

    #[test]
    fn label_selectors_of_objects_are_converted() {
        let selector = json!({"matchLabels": {"a": "b"}, "matchExpressions": [
            {"key": "n", "operator": "Exists"}, {"key": "x", "operator": "NotIn", "values": ["z", "y"]}]});
        let converted = Labels::from_selector(&selector).expect("a selector");
        assert!(converted.matches(&labels()));
        assert_eq!(converted.to_string(), "a=b,n,x notin (y,z)");
        assert!(!Labels::nothing().matches(&labels()));
        assert!(Labels::from_selector(&json!({})).expect("empty").matches(&labels()));
    }
}
