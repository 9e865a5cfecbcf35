//! Label and field selectors, applied to stored objects.

use api::selector::{Fields, Labels};
use api::status::Status;
use memchr::memmem::Finder;
use serde_json::{Map, Value, json};
use std::borrow::Cow;

use super::list_options::ListOptions;
use crate::document;
use crate::kind::Kind;
use crate::selector_index::{Attribute, Term};
use crate::strategy::{FieldSelectorError, Rules};

/// [`Rules::field_value`].
type FieldValue = fn(&Value, &str) -> Option<String>;

/// Compiled selectors. They parse stored objects only as far as needed.
#[derive(Debug)]
pub(crate) struct Predicate {
    // Of the kind's `Rules`, which are large: each watch has a predicate.
    field_label: fn(&str) -> Cow<'_, str>,
    field_value: FieldValue,
    indexed_field: Option<&'static str>,
    labels: Option<Labels>,
    fields: Option<Fields>,
    /// A selector names fields other than name and namespace, so that objects must be parsed whole.
    deep: bool,
    /// JSON text that every selected object contains. Most other objects are excluded by it without being parsed.
    texts: Box<[Finder<'static>]>,
    /// Requirements that an index may serve, the most selective first.
    terms: Box<[Term]>,
}

impl Predicate {
    /// Compiles the selectors of a request for a kind.
    pub(crate) fn new(kind: &Kind, options: &ListOptions) -> Result<Self, Status> {
        let rules = kind.strategy.rules();
        let mut deep = false;
        if let Some(fields) = &options.fields {
            for path in fields.paths().map(rules.field_label) {
                if !kind.selectable_fields().any(|field| field == path) {
                    return Err(unknown(kind, &path));
                }
                deep |= !matches!(&*path, "metadata.name" | "metadata.namespace");
            }
        }
        let texts = texts(options.labels.as_ref(), options.fields.as_ref());
        // A conversion webhook may change labels.
        let terms =
            if kind.has_conversion_webhook() { Box::default() } else { terms(&rules, options) };
        Ok(Self {
            terms,
            field_label: rules.field_label,
            field_value: rules.field_value,
            indexed_field: rules.indexed_field,
            labels: options.labels.clone(),
            fields: options.fields.clone(),
            deep,
            texts,
        })
    }

    pub(crate) fn all(&self) -> bool {
        self.labels.is_none() && self.fields.is_none()
    }

    pub(crate) fn terms(&self) -> &[Term] {
        &self.terms
    }

    /// Whether objects must be parsed whole; watchers share the result.
    pub(crate) fn is_deep(&self) -> bool {
        self.deep
    }

    /// Whether objects must be converted before they are matched. Conversion and defaults change the fields of custom
    /// objects, and a webhook may change their labels.
    pub(crate) fn needs_conversion(&self, kind: &Kind) -> bool {
        (self.deep && !kind.is_built_in())
            || (self.labels.is_some() && kind.has_conversion_webhook())
    }

    /// Whether a stored object may be selected: false if it lacks a text that selected objects contain.
    pub(crate) fn may_match(&self, stored: &[u8]) -> bool {
        self.texts.iter().all(|text| text.find(stored).is_some())
    }

    /// Whether a stored object is selected.
    pub(crate) fn matches(&self, stored: &[u8]) -> bool {
        if self.all() {
            return true;
        }
        if !self.may_match(stored) {
            return false;
        }
        if self.deep {
            return self.matches_stored_fields(stored).unwrap_or(false);
        }
        let Ok(head) = document::head(stored) else { return false };
        let metadata = head.metadata;
        let labelled = self.labels.as_ref().is_none_or(|labels| labels.matches(&metadata.labels));
        labelled
            && self.fields.as_ref().is_none_or(|fields| {
                fields.matches(|path| match path {
                    "metadata.name" => metadata.name.clone().into_owned(),
                    "metadata.namespace" => metadata.namespace.clone().into_owned(),
                    _ => String::new(),
                })
            })
    }

    /// [`matches`](Self::matches) for any field. Parses only the value of the indexed field if there is no other.
    fn matches_stored_fields(&self, stored: &[u8]) -> Result<bool, serde_json::Error> {
        let only_indexed = self.fields.as_ref().zip(self.indexed_field);
        match only_indexed.filter(|(fields, indexed)| fields.paths().all(|path| path == *indexed)) {
            Some((fields, indexed)) if self.labels.is_none() => {
                let value = document::text_at(stored, indexed)?;
                Ok(fields.matches(|_| value.clone()))
            }
            _ => Ok(self.matches_object(&serde_json::from_slice(stored)?)),
        }
    }

    /// Whether a parsed object is selected.
    fn matches_object(&self, object: &Value) -> bool {
        self.matches_with(&object["metadata"]["labels"], |label| {
            value(self.field_value, object, label)
        })
    }

    /// Whether an object with these [`attributes`] is selected.
    pub(crate) fn matches_attributes(&self, attributes: &Value) -> bool {
        self.matches_with(&attributes["labels"], |label| {
            attributes["fields"][label].as_str().unwrap_or_default().to_owned()
        })
    }

    fn matches_with(&self, labels: &Value, field: impl Fn(&str) -> String) -> bool {
        let labelled = self.labels.as_ref().is_none_or(|wanted| wanted.matches_value(Some(labels)));
        labelled
            && self
                .fields
                .as_ref()
                .is_none_or(|fields| fields.matches(|label| field(&(self.field_label)(label))))
    }

    /// The rest of the selectors for a range that has only the object of the selected name.
    pub(crate) fn within_name(self) -> Self {
        let only = self.fields.as_ref().is_some_and(|fields| {
            fields.paths().eq(["metadata.name"]) && fields.exact("metadata.name").is_some()
        });
        if only && self.labels.is_none() {
            Self { fields: None, texts: Box::default(), terms: Box::default(), ..self }
        } else {
            Self { terms: Box::default(), ..self }
        }
    }

    /// The selected name, if the field selector allows just one.
    pub(crate) fn only_name(&self) -> Option<&str> {
        self.fields.as_ref()?.exact("metadata.name")
    }
}

fn terms(rules: &Rules, options: &ListOptions) -> Box<[Term]> {
    let field = rules
        .indexed_field
        .and_then(|path| Some((Attribute::Field(path), options.fields.as_ref()?.exact(path)?)));
    let labels = options.labels.iter().flat_map(Labels::exact);
    let labels = labels.map(|(key, value)| (Attribute::Label(key.into()), value));
    let all = field.into_iter().chain(labels).filter(|(_, value)| !value.is_empty());
    all.map(|(attribute, value)| Term { attribute, value: value.into() }).collect()
}

/// Texts of the stored JSON that all objects contain which the selectors select.
fn texts(labels: Option<&Labels>, fields: Option<&Fields>) -> Box<[Finder<'static>]> {
    let label = |(key, value): (&str, &str)| format!("{}:{}", Value::from(key), Value::from(value));
    let labels = labels.into_iter().flat_map(Labels::exact).map(label);
    let fields = fields.into_iter().flat_map(Fields::exact_terms).filter_map(|(_, value)| {
        // Numbers and booleans have no quotes, empty texts and defaults may be missing, lists are joined.
        let is_text = !value.is_empty() && serde_json::from_str::<Value>(value).is_err();
        (is_text && !value.contains(',')).then(|| Value::from(value).to_string())
    });
    labels.chain(fields).map(|text| Finder::new(&text).into_owned()).collect()
}

/// Reduces a stored object to what selectors can name: its labels and the values of its selectable fields, which are
/// only name and namespace unless `is_deep`. `None` if it is unreadable.
pub(crate) fn attributes(kind: &Kind, stored: &[u8], is_deep: bool) -> Option<Value> {
    if !is_deep {
        let document::HeadMeta { name, namespace, labels } = document::head(stored).ok()?.metadata;
        let fields = json!({"metadata.name": name, "metadata.namespace": namespace});
        return Some(json!({"labels": labels, "fields": fields}));
    }
    let object: &Value = &serde_json::from_slice(stored).ok()?;
    let rules = kind.strategy.rules();
    let field = |label: &str| (label.to_owned(), value(rules.field_value, object, label).into());
    let fields: Map<String, Value> = kind.selectable_fields().map(field).collect();
    Some(json!({"labels": object["metadata"]["labels"], "fields": fields}))
}

/// Value of a selectable field.
fn value(field_value: FieldValue, object: &Value, label: &str) -> String {
    field_value(object, label).unwrap_or_else(|| {
        match label.split('.').fold(object, |value, key| &value[key]) {
            Value::String(text) => text.clone(),
            Value::Null => String::new(),
            other => other.to_string(),
        }
    })
}

/// 400 for an unsupported field selector.
fn unknown(kind: &Kind, path: &str) -> Status {
    let text = match kind.strategy.rules().field_selector_error {
        FieldSelectorError::NotSupported => format!("field label not supported: {path}"),
        FieldSelectorError::NotSupportedForVersion => {
            let version = kind.resource.api_version();
            let kind = kind.resource.kind;
            format!("field label not supported for {version}, Kind={kind}: {path}")
        }
        FieldSelectorError::NotSupportedForKind => {
            format!("field label {path:?} not supported for {}", kind.resource.kind)
        }
        FieldSelectorError::Unknown => format!(
            "{path:?} is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
        ),
    };
    Status::bad_request(&text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::Kinds;

    #[test]
    fn objects_are_excluded_only_by_texts_that_selected_ones_contain() {
        let kinds = Kinds::built_in();
        let pods = kinds.get("", "v1", "pods").expect("pods");
        let pod = json!({"apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": "p", "namespace": "ns", "labels": {"a": "b", "e": ""}},
            "spec": {"nodeName": "n-1"}, "status": {"phase": "Running",
            "podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}});
        let stored = document::encode(&pod);
        let matches = |labels: &str, fields: &str| {
            let options = ListOptions {
                labels: (!labels.is_empty()).then(|| Labels::parse(labels).expect("a selector")),
                fields: (!fields.is_empty()).then(|| Fields::parse(fields).expect("a selector")),
                ..ListOptions::default()
            };
            let predicate = Predicate::new(&pods, &options).expect("selectable fields");
            assert!(
                predicate.may_match(&stored) || !predicate.matches_object(&pod),
                "{labels} {fields}"
            );
            assert_eq!(
                predicate
                    .matches_attributes(&attributes(&pods, &stored, predicate.deep).expect("JSON")),
                predicate.matches(&stored)
            );
            predicate.matches(&stored)
        };
        for labels in ["a=b", "a==b,e=", "a in (b)", "a in (b,c)", "a!=c", "x!=b", "!x", "a"] {
            assert!(matches(labels, ""), "{labels}");
        }
        for fields in [
            "spec.nodeName=n-1,metadata.name=p",
            "spec.hostNetwork=false",
            "spec.host=n-1",
            "status.podIP=10.0.0.1",
            "status.podIPs=10.0.0.1\\,fd00::1",
            "status.nominatedNodeName=",
            "spec.nodeName!=n",
        ] {
            assert!(matches("", fields), "{fields}");
        }
        assert!(!matches("a=c", "") && !matches("b=a", "") && !matches("x=", ""));
        assert!(!matches("", "spec.nodeName=n") && !matches("", "spec.nodeName=p"));
    }

    #[test]
    fn field_aliases_of_one_kind_do_not_apply_to_others() {
        let route = json!({"spec": {"host": "example.com"}, "source": "git"});
        let values = ["spec.host", "source", "spec.hostNetwork"];
        let values = values.map(|label| value(Rules::DEFAULT.field_value, &route, label));
        assert_eq!(values, ["example.com", "git", ""]);
    }

    #[test]
    fn events_of_both_groups_are_selected_by_the_fields_of_either() {
        let old = json!({"involvedObject": {"name": "p"}, "source": {}, "reportingComponent": "c"});
        let new = json!({"regarding": {"name": "p"}, "reportingController": "c"});
        for (group, selector, expected) in [
            ("", "involvedObject.name=p,source=c", true),
            ("", "involvedObject.name=c", false),
            ("events.k8s.io", "regarding.name=p,reportingController=c", true),
            ("events.k8s.io", "reportingController=p", false),
        ] {
            let kind = Kinds::built_in().get(group, "v1", "events").expect("events");
            let fields = Some(Fields::parse(selector).expect("a selector"));
            let options = ListOptions { fields, ..ListOptions::default() };
            let predicate = Predicate::new(&kind, &options).expect("selectable fields");
            assert_eq!([&old, &new].map(|event| predicate.matches_object(event)), [expected; 2]);
        }
    }
}
