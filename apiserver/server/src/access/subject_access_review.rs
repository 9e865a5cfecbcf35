//! SubjectAccessReviews for authorization webhooks, and the match conditions that read them.

use api::selector::{Fields, Labels, Operator};
use cel::{Activation, Env, Program, Record, Type, compile, limits};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

use super::Attributes;
use crate::identity::UserInfo;

/// Spec of the review of a request, in version v1, without empty fields.
pub(crate) fn spec(user: &UserInfo, wanted: &Attributes<'_>) -> Value {
    let mut spec = Map::new();
    if wanted.is_resource {
        let mut attributes = texts(&resource(wanted));
        let selectors = [
            ("fieldSelector", field_requirements(wanted.field_selector)),
            ("labelSelector", label_requirements(wanted.label_selector)),
        ];
        for (name, requirements) in selectors {
            if !requirements.is_empty() {
                attributes.insert(name.to_owned(), json!({"requirements": requirements}));
            }
        }
        spec.insert("resourceAttributes".to_owned(), attributes.into());
    } else {
        let attributes = texts(&[("path", wanted.path), ("verb", wanted.verb)]);
        spec.insert("nonResourceAttributes".to_owned(), attributes.into());
    }
    spec.extend(texts(&[("user", &user.name), ("uid", &user.uid)]));
    if !user.groups.is_empty() {
        spec.insert("groups".to_owned(), json!(user.groups));
    }
    if !user.extra.is_empty() {
        spec.insert("extra".to_owned(), json!(user.extra));
    }
    spec.into()
}

/// Converts a spec to version v1beta1, which names the groups differently.
pub(crate) fn to_v1beta1(mut spec: Value) -> Value {
    if let Some(map) = spec.as_object_mut()
        && let Some(groups) = map.remove("groups")
    {
        map.insert("group".to_owned(), groups);
    }
    spec
}

fn resource<'a>(wanted: &Attributes<'a>) -> [(&'static str, &'a str); 7] {
    [
        ("namespace", wanted.namespace),
        ("verb", wanted.verb),
        ("group", wanted.group),
        ("version", wanted.version),
        ("resource", wanted.resource),
        ("subresource", wanted.subresource),
        ("name", wanted.name),
    ]
}

/// Entries that aren't empty.
fn texts(entries: &[(&str, &str)]) -> Map<String, Value> {
    let given = entries.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| ((*name).to_owned(), (*value).into())).collect()
}

/// Requirements of a field selector: those for equal values. Without the others the request looks wider than it is.
fn field_requirements(selector: &str) -> Vec<Value> {
    let Ok(selector) = Fields::parse(selector) else { return Vec::new() };
    let equal = selector.paths().filter_map(|path| Some((path, selector.exact(path)?)));
    equal.map(|(path, value)| json!({"key": path, "operator": "In", "values": [value]})).collect()
}

/// Requirements of a label selector, without comparisons of numbers.
fn label_requirements(selector: &str) -> Vec<Value> {
    let Ok(selector) = Labels::parse(selector) else { return Vec::new() };
    let requirements = selector.requirements().iter().filter_map(|requirement| {
        let operator = match requirement.operator {
            Operator::In | Operator::Equals | Operator::DoubleEquals => "In",
            Operator::NotIn | Operator::NotEquals => "NotIn",
            Operator::Exists => "Exists",
            Operator::DoesNotExist => "DoesNotExist",
            Operator::Greater | Operator::Less => return None,
        };
        let mut one = json!({"key": requirement.key, "operator": operator});
        if !requirement.values.is_empty() {
            one["values"] = json!(requirement.values);
        }
        Some(one)
    });
    requirements.collect()
}

/// Match conditions of one webhook.
#[derive(Debug, Default)]
pub(crate) struct MatchConditions(Vec<(String, Program)>);

impl MatchConditions {
    /// Compiles the expressions. The error names the invalid one.
    pub(crate) fn new<'a>(expressions: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        static ENV: LazyLock<Env> = LazyLock::new(|| {
            api::cel_library::environment().with_variable("request", REQUEST.clone())
        });
        let compiled = expressions.into_iter().enumerate().map(|(at, source)| {
            let invalid = |detail: String| {
                let field = format!("matchConditions[{at}].expression");
                api::status::FieldError::invalid(&field, source, &detail).to_string()
            };
            let program = compile(&ENV, source)
                .map_err(|issues| invalid(format!("compilation failed: {issues}")))?;
            let ty = program.output_type();
            if *ty != Type::Bool {
                return Err(invalid(format!("must evaluate to bool but got {}", ty.output_name())));
            }
            Ok((source.to_owned(), program))
        });
        compiled.collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether all conditions hold. One that is false decides, even if another one fails.
    pub(crate) fn hold(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Result<bool, String> {
        if self.0.is_empty() {
            return Ok(true);
        }
        let request = request(user, wanted);
        let value = cel::Value::from_json(&request, &REQUEST).map_err(|error| error.to_string())?;
        let mut activation = Activation::new().with("request", value);
        let mut errors = Vec::new();
        let mut budget = limits::MATCH_CONDITIONS;
        for (source, program) in &self.0 {
            let outcome = program.evaluate(&mut activation, budget.min(limits::PER_CALL));
            budget = budget.saturating_sub(outcome.cost);
            match outcome.value {
                Ok(cel::Value::Bool(true)) => {}
                Ok(_) => return Ok(false),
                Err(error) => {
                    errors.push(format!(
                        "cel evaluation error: expression '{source}' resulted in error: {error}"
                    ));
                }
            }
        }
        match errors.as_slice() {
            [] => Ok(true),
            [error] => Err(error.clone()),
            many => Err(format!("[{}]", many.join(", "))),
        }
    }
}

/// Type of the variable `request`: the spec of the review.
static REQUEST: LazyLock<Type> = LazyLock::new(|| {
    let record = |name: &str, fields: Vec<(&str, Type)>| {
        let fields = fields.into_iter().map(|(name, ty)| (name.to_owned(), ty));
        Record::of(&format!("kubernetes.{name}"), fields)
    };
    let texts = || Type::list(Type::String);
    let requirement = record(
        "SelectorRequirement",
        vec![("key", Type::String), ("operator", Type::String), ("values", texts())],
    );
    let selector = |name: &str| {
        let requirements = ("requirements", Type::list(requirement.clone()));
        record(name, vec![("rawSelector", Type::String), requirements])
    };
    let mut resource: Vec<_> =
        resource(&Attributes::default()).iter().map(|(name, _)| (*name, Type::String)).collect();
    resource.push(("fieldSelector", selector("FieldSelectorAttributes")));
    resource.push(("labelSelector", selector("LabelSelectorAttributes")));
    let path = vec![("path", Type::String), ("verb", Type::String)];
    record(
        "SubjectAccessReviewSpec",
        vec![
            ("resourceAttributes", record("ResourceAttributes", resource)),
            ("nonResourceAttributes", record("NonResourceAttributes", path)),
            ("user", Type::String),
            ("groups", texts()),
            ("extra", Type::map(Type::String, texts())),
            ("uid", Type::String),
        ],
    )
});

/// Value of the variable `request`: a spec with its empty fields.
fn request(user: &UserInfo, wanted: &Attributes<'_>) -> Value {
    let mut request = spec(user, wanted);
    request["user"] = user.name.as_str().into();
    request["uid"] = user.uid.as_str().into();
    request["groups"] = json!(user.groups);
    request["extra"] = json!(user.extra);
    if wanted.is_resource {
        for (name, value) in resource(wanted) {
            request["resourceAttributes"][name] = value.into();
        }
    } else {
        request["nonResourceAttributes"] = json!({"path": wanted.path, "verb": wanted.verb});
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods<'a>() -> Attributes<'a> {
        Attributes {
            verb: "list",
            is_resource: true,
            version: "v1",
            resource: "pods",
            namespace: "a",
            field_selector: "spec.nodeName=n,status.phase!=Failed",
            label_selector: "app in (x,y),!old",
            ..Attributes::default()
        }
    }

    #[test]
    fn a_review_has_the_requirements_of_selectors() {
        let alice = UserInfo::new("alice", &["g"]);
        let expected = json!({
            "user": "alice", "groups": ["g"],
            "resourceAttributes": {
                "verb": "list", "version": "v1", "resource": "pods", "namespace": "a",
                "fieldSelector": {"requirements": [
                    {"key": "spec.nodeName", "operator": "In", "values": ["n"]},
                ]},
                "labelSelector": {"requirements": [
                    {"key": "app", "operator": "In", "values": ["x", "y"]},
                    {"key": "old", "operator": "DoesNotExist"},
                ]},
            },
        });
        assert_eq!(spec(&alice, &pods()), expected);
        assert_eq!(to_v1beta1(expected)["group"], json!(["g"]));
    }

    #[test]
    fn a_false_condition_decides_over_errors() {
        let alice = UserInfo::new("alice", &[]);
        let hold = |expressions: &[&str]| {
            let conditions = MatchConditions::new(expressions.iter().copied());
            conditions.expect("conditions").hold(&alice, &pods())
        };
        let fails = "request.extra['x'][0] == 'y'";
        let resource = "has(request.resourceAttributes) && request.resourceAttributes.name == ''";
        assert_eq!(hold(&[resource, "request.user == 'alice'"]), Ok(true));
        assert_eq!(hold(&["!has(request.nonResourceAttributes)"]), Ok(true));
        assert_eq!(hold(&[fails, "request.user == 'bob'"]), Ok(false));
        assert!(hold(&[fails]).is_err_and(|text| text.contains("no such key: x")));
        let error = MatchConditions::new(["request.verb"]).expect_err("no such field");
        assert!(error.contains("matchConditions[0].expression"), "{error}");
    }
}
