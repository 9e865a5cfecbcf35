//! Type checks of ValidatingAdmissionPolicies: warnings in their status name fields that the matched kinds don't have.
//!
//! Kinds and schemas are read from the API server's discovery and OpenAPI documents, so custom resources are checked,
//! too. A policy that matches any group, version or resource isn't checked, as upstream.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use api::admission_expressions::{CheckedKind, expression_warnings};
use api::openapi::Schemas;
use client::Patch;
use http::Method;
use k8s_openapi::{
    Resource,
    api::admissionregistration::v1::{NamedRuleWithOperations, ValidatingAdmissionPolicy},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NAME: &str = "validatingadmissionpolicy-status-controller";
/// Number of kinds that a policy is checked against at most.
const MAX_KINDS: usize = 10;

pub(crate) const DEF: Controller = Controller {
    name: NAME,
    component: NAME,
    account: Some(NAME),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<ValidatingAdmissionPolicy>();
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(policy) = ctx.cache::<ValidatingAdmissionPolicy>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let generation = policy.metadata.generation.unwrap_or_default();
    let checked = policy.status.as_ref().and_then(|status| status.observed_generation);
    if checked.unwrap_or_default() >= generation {
        return Ok(Action::AwaitChange);
    }
    let warnings = check(&ctx, &policy).await?;
    let mut type_checking = json!({});
    if !warnings.is_empty() {
        type_checking["expressionWarnings"] = warnings.into();
    }
    let object = json!({"apiVersion": ValidatingAdmissionPolicy::API_VERSION,
        "kind": ValidatingAdmissionPolicy::KIND, "metadata": {"name": key.name},
        "status": {"observedGeneration": generation, "typeChecking": type_checking}});
    let patch = Patch::Apply { manager: NAME.into(), force: true, object };
    let written = ctx.client.patch_status::<ValidatingAdmissionPolicy>("", &key.name, patch).await;
    written.ignore_not_found("update the status")?;
    Ok(Action::AwaitChange)
}

async fn check(ctx: &Ctx, policy: &ValidatingAdmissionPolicy) -> Result<Vec<Value>, Error> {
    let Some(spec) = &policy.spec else { return Ok(Vec::new()) };
    let constraints = spec.match_constraints.as_ref();
    let rules = constraints.and_then(|constraints| constraints.resource_rules.as_deref());
    let mut documents = Documents { ctx, schemas: BTreeMap::new() };
    let mut names: BTreeSet<(String, String, String)> = BTreeSet::new();
    for (group, version, resource) in rules.unwrap_or_default().iter().flat_map(resources) {
        let kind = documents.kind(&group, &version, &resource).await?;
        names.extend(kind.map(|kind| (group, version, kind)));
        if names.len() == MAX_KINDS {
            break;
        }
    }
    let mut kinds = Vec::new();
    for (group, version, kind) in names {
        kinds.push(documents.checked(group, version, kind).await?);
    }
    let params = match &spec.param_kind {
        None => None,
        Some(params) => {
            let version = params.api_version.as_deref().unwrap_or_default();
            let (group, version) = version.split_once('/').unwrap_or(("", version));
            let kind = params.kind.clone().unwrap_or_default();
            Some(documents.checked(group.to_owned(), version.to_owned(), kind).await?)
        }
    };
    let spec = serde_json::to_value(spec).unwrap_or_default();
    Ok(expression_warnings(&spec, &kinds, params.as_ref()))
}

/// Group, version and name of the resources that a rule names without wildcards. Subresources aren't checked.
fn resources(rule: &NamedRuleWithOperations) -> Vec<(String, String, String)> {
    let named = |names: &Option<Vec<String>>| {
        let mut names = names.clone().unwrap_or_default();
        names.sort();
        names
    };
    let (groups, versions) = (named(&rule.api_groups), named(&rule.api_versions));
    if groups.iter().chain(&versions).any(|name| name.contains('*')) {
        return Vec::new();
    }
    let mut all = Vec::new();
    for group in &groups {
        for version in &versions {
            let resources = named(&rule.resources).into_iter();
            let resources = resources.filter(|name| !name.contains(['*', '/']));
            all.extend(resources.map(|name| (group.clone(), version.clone(), name)));
        }
    }
    all
}

/// Discovery and OpenAPI documents of the API server.
struct Documents<'c> {
    ctx: &'c Ctx,
    /// OpenAPI schemas by path.
    schemas: BTreeMap<String, Arc<Schemas>>,
}

impl Documents<'_> {
    /// Kind of a resource; `None` if it isn't served.
    async fn kind(
        &self,
        group: &str,
        version: &str,
        resource: &str,
    ) -> Result<Option<String>, Error> {
        let list = self.get(&format!("/{}", path(group, version))).await?;
        let found = list["resources"].as_array().into_iter().flatten();
        let found = found.into_iter().find(|one| one["name"] == resource);
        Ok(found.and_then(|one| one["kind"].as_str()).map(str::to_owned))
    }

    async fn checked(
        &mut self,
        group: String,
        version: String,
        kind: String,
    ) -> Result<CheckedKind, Error> {
        let path = path(&group, &version);
        let schemas = match self.schemas.get(&path) {
            Some(schemas) => schemas.clone(),
            None => {
                let schemas = Schemas::new(self.get(&format!("/openapi/v3/{path}")).await?);
                self.schemas.insert(path, schemas.clone());
                schemas
            }
        };
        Ok(CheckedKind { group, version, kind, schemas })
    }

    /// Reads a document; `Null` if it doesn't exist.
    async fn get(&self, path: &str) -> Result<Value, Error> {
        let found = self.ctx.client.request(Method::GET, path, None).await;
        Ok(found.ignore_not_found("read the schemas of an API group")?.unwrap_or_default())
    }
}

/// Path of a group and version: `api/v1`, `apis/apps/v1`.
fn path(group: &str, version: &str) -> String {
    match group {
        "" => format!("api/{version}"),
        _ => format!("apis/{group}/{version}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;

    #[test]
    fn rules_with_wildcards_are_not_checked() {
        let rule = |groups: Value, resources: Value| -> NamedRuleWithOperations {
            object(json!({"apiGroups": groups, "apiVersions": ["v1"], "resources": resources}))
        };
        let found = resources(&rule(json!(["apps"]), json!(["deployments", "deployments/scale"])));
        assert_eq!(found, [("apps".to_owned(), "v1".to_owned(), "deployments".to_owned())]);
        assert_eq!(resources(&rule(json!(["*"]), json!(["deployments"]))), []);
        assert_eq!(resources(&rule(json!(["apps"]), json!(["*"]))), []);
    }
}
