//! Label selectors and node selectors, compiled once and matched many times.

use api::selector::{Operator, Requirement};
use k8s_openapi::{
    api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm},
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use std::collections::BTreeMap;

/// Labels of an object.
pub type Labels = BTreeMap<String, String>;

/// Converts an expression of a selector. One with an unknown operator never holds.
fn requirement(key: &str, operator: &str, values: Option<&Vec<String>>) -> Requirement {
    let operator = match operator {
        "In" => Operator::In,
        "NotIn" => Operator::NotIn,
        "Exists" => Operator::Exists,
        "DoesNotExist" => Operator::DoesNotExist,
        "Gt" => Operator::Greater,
        "Lt" => Operator::Less,
        _ => return one_of(key, Vec::new()),
    };
    Requirement { operator, ..one_of(key, values.cloned().unwrap_or_default()) }
}

fn one_of(key: &str, mut values: Vec<String>) -> Requirement {
    values.sort();
    Requirement { key: key.to_owned(), operator: Operator::In, values }
}

/// A compiled label selector. All conditions must hold; without any it matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selector {
    conditions: Vec<Requirement>,
    matches_nothing: bool,
}

impl Selector {
    pub fn nothing() -> Self {
        Self { conditions: Vec::new(), matches_nothing: true }
    }

    /// Compiles a selector. A missing one matches nothing, an empty one everything.
    pub fn compile(selector: Option<&LabelSelector>) -> Self {
        let Some(selector) = selector else { return Self::nothing() };
        let mut all = Self::from_map(selector.match_labels.iter().flatten());
        for one in selector.match_expressions.iter().flatten() {
            all.conditions.push(requirement(&one.key, &one.operator, one.values.as_ref()));
        }
        all
    }

    /// Matches objects that have all these labels, as the selector of a Service does.
    pub fn from_map<'a>(labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        let condition = |(key, value): (&String, &String)| one_of(key, vec![value.clone()]);
        Self { conditions: labels.into_iter().map(condition).collect(), matches_nothing: false }
    }

    /// Adds the conditions of another selector.
    pub fn and(&mut self, other: Self) {
        self.matches_nothing |= other.matches_nothing;
        self.conditions.extend(other.conditions);
    }

    /// Labels that must have exactly one value, with that value.
    pub fn exact_labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.conditions.iter().filter_map(Requirement::exact)
    }

    pub fn is_everything(&self) -> bool {
        self.conditions.is_empty() && !self.matches_nothing
    }

    pub fn matches(&self, labels: Option<&Labels>) -> bool {
        !self.matches_nothing
            && self.conditions.iter().all(|one| {
                one.matches(labels.and_then(|labels| labels.get(&one.key)).map(String::as_str))
            })
    }
}

/// A compiled term of a node selector, as in the node affinity of Pods and volumes. A selector
/// matches if any of its terms does.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NodeTerm {
    labels: Selector,
    /// Conditions on `metadata.name`.
    names: Vec<Requirement>,
}

impl NodeTerm {
    /// Compiles a term. A term without any requirement matches no node.
    pub fn compile(term: &NodeSelectorTerm) -> Self {
        let condition = |one: &NodeSelectorRequirement| {
            requirement(&one.key, &one.operator, one.values.as_ref())
        };
        let expressions = term.match_expressions.iter().flatten();
        let conditions: Vec<_> = expressions.map(condition).collect();
        let names: Vec<_> = term
            .match_fields
            .iter()
            .flatten()
            .map(|one| {
                if one.key == "metadata.name" {
                    condition(one)
                } else {
                    one_of(&one.key, Vec::new())
                }
            })
            .collect();
        let matches_nothing = conditions.is_empty() && names.is_empty();
        Self { labels: Selector { conditions, matches_nothing }, names }
    }

    pub fn matches(&self, node: &Node) -> bool {
        let name = node.metadata.name.as_deref();
        self.labels.matches(node.metadata.labels.as_ref())
            && self.names.iter().all(|condition| condition.matches(name))
    }

    /// Names of the only nodes that can match, if the term names nodes.
    pub fn node_names(&self) -> Option<Vec<&str>> {
        let mut found: Option<Vec<&str>> = None;
        for condition in &self.names {
            if condition.operator == Operator::In {
                let values = condition.values.iter().map(String::as_str);
                found = Some(match found {
                    None => values.collect(),
                    Some(before) => values.filter(|value| before.contains(value)).collect(),
                });
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn matches(selector: Value, labels: &[(&str, &str)]) -> bool {
        let selector: LabelSelector = serde_json::from_value(selector).expect("a selector");
        let labels = labels.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Selector::compile(Some(&selector)).matches(Some(&labels.collect()))
    }

    #[test]
    fn a_missing_selector_matches_nothing_and_an_empty_one_everything() {
        let labels = Labels::from([("a".to_owned(), "b".to_owned())]);
        assert!(!Selector::compile(None).matches(Some(&labels)));
        assert!(Selector::compile(Some(&LabelSelector::default())).matches(Some(&labels)));
        assert!(Selector::compile(Some(&LabelSelector::default())).matches(None));
    }

    #[test]
    fn all_labels_and_expressions_must_match() {
        let selector = json!({"matchLabels": {"a": "1"}, "matchExpressions": [
            {"key": "b", "operator": "NotIn", "values": ["x"]},
            {"key": "c", "operator": "DoesNotExist"}]});
        assert!(matches(selector.clone(), &[("a", "1")]));
        assert!(!matches(selector.clone(), &[("a", "2")]));
        assert!(!matches(selector.clone(), &[("a", "1"), ("b", "x")]));
        assert!(!matches(selector, &[("a", "1"), ("c", "")]));
        let unknown = json!({"matchExpressions": [{"key": "a", "operator": "Like"}]});
        assert!(!matches(unknown, &[("a", "1")]));
    }

    #[test]
    fn node_terms_match_integers_and_names() {
        let term = |value| NodeTerm::compile(&serde_json::from_value(value).expect("a term"));
        let node = json!({"metadata": {"name": "n1", "labels": {"n": "10"}}});
        let node: Node = serde_json::from_value(node).expect("a node");
        let integer = |operator: &str, bound: &str| {
            term(json!({"matchExpressions": [
                {"key": "n", "operator": operator, "values": [bound]}]}))
        };
        assert!(integer("Gt", "5").matches(&node));
        assert!(!integer("Lt", "10").matches(&node));
        assert!(!integer("Gt", "five").matches(&node));
        let named = term(json!({"matchFields": [
            {"key": "metadata.name", "operator": "In", "values": ["n1"]}]}));
        assert!(named.matches(&node));
        assert_eq!(named.node_names(), Some(vec!["n1"]));
        assert!(!term(json!({})).matches(&node));
    }
}
