//! Matches writes with webhooks and admission policies: resource rules, selectors and match policy.

mod node_health;

use api::selector::Labels;
use api::status::Status;
use serde_json::Value;
use std::sync::Arc;

use super::{Operation, Review};
use crate::fields;
use crate::kind::Kind;

/// Objects that configure admission itself: no webhook and no policy sees them, or a broken one could not be removed.
const EXEMPT_GROUP: &str = "admissionregistration.k8s.io";

/// Conditions on a write.
#[derive(Debug)]
pub(crate) struct Matcher {
    rules: Vec<Rule>,
    excluded: Vec<Rule>,
    namespaces: Labels,
    objects: Labels,
    /// Rules for one version of a resource match its other versions too (`matchPolicy: Equivalent`).
    equivalent: bool,
}

/// One resource rule; `*` matches everything.
#[derive(Debug)]
struct Rule {
    operations: Vec<String>,
    groups: Vec<String>,
    versions: Vec<String>,
    resources: Vec<String>,
    names: Vec<String>,
    scope: String,
}

impl Matcher {
    /// Reads `rules` (or `resourceRules` and `excludeResourceRules`), both selectors and `matchPolicy`.
    pub(crate) fn new(spec: &Value) -> Result<Self, api::selector::Error> {
        let selector = |path| match spec.pointer(path) {
            Some(selector) if !selector.is_null() => Labels::from_selector(selector),
            _ => Ok(Labels::everything()),
        };
        let rules = |path| fields::list(spec, path).iter().map(Rule::new).collect::<Vec<Rule>>();
        let mut included = rules("/rules");
        included.extend(rules("/resourceRules"));
        Ok(Self {
            rules: included,
            excluded: rules("/excludeResourceRules"),
            namespaces: selector("/namespaceSelector")?,
            objects: selector("/objectSelector")?,
            equivalent: fields::text(spec, "/matchPolicy") != "Exact",
        })
    }

    /// Reads `matchResources` of a policy's binding, where no rules mean all resources instead of none.
    pub(crate) fn of_binding(spec: &Value) -> Result<Self, api::selector::Error> {
        let mut matcher = Self::new(spec)?;
        if matcher.rules.is_empty() {
            matcher.rules.push(Rule::new(&serde_json::json!({
                "operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"],
            })));
        }
        Ok(matcher)
    }

    /// Whether a rule names a resource of any group; otherwise no write to it matches.
    pub(super) fn names(&self, resource: &str, subresource: &str) -> bool {
        self.rules.iter().any(|rule| rule.matches_resource(resource, subresource))
    }

    /// Returns the kind as which the write is seen, which may be another version of the written one; `None` if the
    /// write does not match.
    pub(crate) async fn matches(
        &self,
        review: &Review<'_>,
        object: Option<&Value>,
    ) -> Result<Option<Arc<Kind>>, Status> {
        let kind = review.kind;
        if kind.resource.group == EXEMPT_GROUP || review.skips_extensions {
            return Ok(None);
        }
        let Some(seen) = self.matching_kind(review, object) else { return Ok(None) };
        if node_health::is_exempt(review, object) {
            return Ok(None);
        }
        let labels = |object: Option<&Value>| {
            object.is_some_and(|object| {
                self.objects.matches_value(object.pointer("/metadata/labels"))
            })
        };
        if !self.objects.is_empty() && !labels(object) && !labels(review.old) {
            return Ok(None);
        }
        Ok(self.matches_namespace(review, object).await?.then_some(seen))
    }

    /// The written kind, or an equivalent one, that a rule names.
    fn matching_kind(&self, review: &Review<'_>, object: Option<&Value>) -> Option<Arc<Kind>> {
        let own = review.kind;
        let matches = |kind: &Kind, rules: &[Rule]| {
            rules.iter().any(|rule| rule.matches(kind, review, object))
        };
        let kinds = review.lister.kinds();
        let others = || kinds.all().filter(|kind| self.equivalent && kind.folder == own.folder);
        if matches(own, &self.excluded) || others().any(|kind| matches(kind, &self.excluded)) {
            return None;
        }
        if matches(own, &self.rules) {
            return Some(own.clone());
        }
        others().find(|kind| matches(kind, &self.rules)).cloned()
    }

    /// Cluster-scoped objects match every namespace selector, except namespaces, which have labels themselves.
    async fn matches_namespace(
        &self,
        review: &Review<'_>,
        object: Option<&Value>,
    ) -> Result<bool, Status> {
        let is_namespace = review.kind.is("", "namespaces");
        let namespace = if is_namespace { review.name(object) } else { review.namespace() };
        if self.namespaces.is_empty() || namespace.is_empty() {
            return Ok(true);
        }
        let labels =
            |object: &Value| self.namespaces.matches_value(object.pointer("/metadata/labels"));
        if is_namespace && review.operation != Operation::Delete {
            return Ok(object.is_some_and(labels));
        }
        let found = review.lister.object("", "namespaces", "", namespace).await?;
        found.as_deref().map(labels).ok_or_else(|| Status::not_found("", "namespaces", namespace))
    }
}

impl Rule {
    fn new(rule: &Value) -> Self {
        let texts = |path| fields::texts(rule, path).into_iter().map(str::to_owned).collect();
        Self {
            operations: texts("/operations"),
            groups: texts("/apiGroups"),
            versions: texts("/apiVersions"),
            resources: texts("/resources"),
            names: texts("/resourceNames"),
            scope: fields::text(rule, "/scope").to_owned(),
        }
    }

    fn matches(&self, kind: &Kind, review: &Review<'_>, object: Option<&Value>) -> bool {
        let has =
            |list: &[String], wanted: &str| list.iter().any(|one| one == "*" || one == wanted);
        let resource = &kind.resource;
        let namespaced = resource.namespaced;
        has(&self.operations, review.operation.name())
            && has(&self.groups, resource.group)
            && has(&self.versions, resource.version)
            && self.matches_resource(resource.plural, review.subresource().as_str())
            && (self.names.is_empty() || self.names.iter().any(|name| name == review.name(object)))
            && match self.scope.as_str() {
                "Namespaced" => namespaced,
                "Cluster" => !namespaced,
                _ => true,
            }
    }

    /// `pods`, `pods/status`, `pods/*`, `*/status`; `*` alone is every resource without its subresources.
    fn matches_resource(&self, resource: &str, subresource: &str) -> bool {
        self.resources.iter().any(|pattern| {
            let (of, below) = pattern.split_once('/').unwrap_or((pattern, ""));
            (of == "*" || of == resource) && (below == "*" || below == subresource)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn resource_patterns_name_subresources_apart() {
        let matches = |pattern: &str, resource: &str, subresource: &str| {
            Rule::new(&json!({"resources": [pattern]})).matches_resource(resource, subresource)
        };
        assert!(matches("*", "pods", "") && !matches("*", "pods", "status"));
        assert!(matches("*/*", "pods", "") && matches("*/*", "pods", "status"));
        assert!(matches("pods/*", "pods", "status") && !matches("pods/*", "nodes", "status"));
        assert!(matches("*/scale", "deployments", "scale") && !matches("pods", "pods", "log"));
    }
}
