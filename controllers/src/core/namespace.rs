//! Deletes the content of terminating namespaces: Pods first, then everything else, then the
//! namespace itself.
//!
//! The kinds of content come from the facts registry and the custom resource definitions, not from
//! discovery. Objects with finalizers remain until these are removed; the conditions of the
//! namespace list them.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use client::{Client, DeleteOptions, ListOptions, Partial, Propagation, Resource};
use futures::future::join_all;
use http::Method;
use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{Namespace, NamespaceCondition},
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
    apimachinery::pkg::apis::meta::v1::Time,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// Finalizer of this controller in `spec.finalizers`.
const FINALIZER: &str = "kubernetes";
/// Interval at which a namespace with remaining content is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);

pub(crate) const DEF: Controller = Controller {
    name: "namespace-controller",
    component: "namespace-controller",
    account: Some("namespace-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<CustomResourceDefinition>();
    watch.maps::<Namespace>(|_, namespace| {
        let terminating = namespace.metadata.deletion_timestamp.is_some();
        terminating.then(|| Key::of(namespace)).into_iter().collect()
    });
}

/// A resource that a namespace may contain.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Content {
    pub resource: Resource,
    /// Whether all objects can be deleted with one request.
    pub collection: bool,
}

/// The resources that a namespace may contain and that can be deleted.
fn contents(definitions: &[Arc<CustomResourceDefinition>]) -> Vec<Content> {
    let mut all: Vec<Content> = api::facts::registry()
        .resources()
        .iter()
        .filter(|one| one.namespaced && one.allows("list") && one.allows("delete"))
        .map(|one| Content {
            resource: Resource {
                group: one.group.into(),
                version: one.version.into(),
                plural: one.plural.into(),
                namespaced: true,
            },
            collection: one.allows("deletecollection"),
        })
        .collect();
    for definition in definitions {
        let spec = &definition.spec;
        let served = spec.versions.iter().find(|version| version.served);
        let Some(version) = served.filter(|_| spec.scope == "Namespaced") else { continue };
        all.push(Content {
            resource: Resource {
                group: spec.group.clone().into(),
                version: version.name.clone().into(),
                plural: spec.names.plural.clone().into(),
                namespaced: true,
            },
            collection: true,
        });
    }
    all
}

/// Remaining objects of a resource.
#[derive(Clone, Debug, Default, PartialEq)]
struct Remaining {
    count: usize,
    /// Number of objects by finalizer.
    finalizers: BTreeMap<String, usize>,
}

/// Result of deleting the content.
#[derive(Clone, Debug, Default, PartialEq)]
struct Outcome {
    /// By resource, named as in the conditions.
    remaining: BTreeMap<String, Remaining>,
    failures: Vec<String>,
    /// Whether Pods remain: other content is not deleted yet.
    has_pods: bool,
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let namespace = ctx.client.find::<Namespace>("", &key.name).await;
    let Some(namespace) = namespace.context("get a namespace")? else {
        return Ok(Action::AwaitChange);
    };
    if namespace.metadata.deletion_timestamp.is_none() {
        return Ok(Action::AwaitChange);
    }
    let finalizers = namespace.spec.as_ref().and_then(|spec| spec.finalizers.clone());
    let finalizers = finalizers.unwrap_or_default();
    if !finalizers.iter().any(|one| one == FINALIZER) {
        return Ok(Action::AwaitChange);
    }
    let outcome = delete_content(&ctx, &key.name).await?;
    let now = ctx.now();
    let conditions = conditions(&namespace, &outcome, now);
    let current = namespace.status.as_ref().and_then(|status| status.conditions.clone());
    let mut namespace = namespace;
    if current.as_ref() != Some(&conditions) {
        let status = namespace.status.get_or_insert_default();
        status.conditions = Some(conditions);
        status.phase = Some("Terminating".into());
        match ctx.update_status(&key, &namespace).await {
            Ok(written) => namespace = written,
            Err(error) if error.is_expected() => return Ok(Action::RequeueAfter(CHECK_INTERVAL)),
            Err(error) => return Err(error),
        }
    }
    if outcome.has_pods || !outcome.remaining.is_empty() || !outcome.failures.is_empty() {
        return Ok(Action::RequeueAfter(CHECK_INTERVAL));
    }
    finalize(&ctx, &key, namespace, finalizers).await?;
    Ok(Action::AwaitChange)
}

/// Removes the finalizer. The API server deletes a namespace without finalizers.
async fn finalize(
    ctx: &Ctx,
    key: &Key,
    mut namespace: Namespace,
    finalizers: Vec<String>,
) -> Result<(), Error> {
    let rest: Vec<String> = finalizers.into_iter().filter(|one| one != FINALIZER).collect();
    namespace.spec.get_or_insert_default().finalizers = Some(rest);
    let path = format!("/api/v1/namespaces/{}/finalize", key.name);
    let body = serde_json::to_value(&namespace).expect("API types have string keys only");
    let sent = ctx.client.request(Method::PUT, &path, Some(&body)).await;
    sent.ignore_not_found("finalize a namespace")?;
    Ok(())
}

/// Deletes Pods first, and the other content when no Pod is left.
async fn delete_content(ctx: &Ctx, namespace: &str) -> Result<Outcome, Error> {
    let definitions = ctx.cache::<CustomResourceDefinition>().list();
    let all = contents(&definitions);
    let (pods, rest): (Vec<_>, Vec<_>) = all
        .into_iter()
        .partition(|one| one.resource.plural == "pods" && one.resource.group.is_empty());
    let mut outcome = Outcome::default();
    for content in &pods {
        let remaining = delete_all(&ctx.client, content, namespace).await;
        let remaining = remaining.context("delete the pods of a namespace")?;
        if remaining.count > 0 {
            outcome.has_pods = true;
            if remaining.finalizers.is_empty() {
                outcome.failures.push(format!(
                    "unexpected items still remain in namespace: {namespace} for gvr: /v1, \
                     Resource=pods"
                ));
            }
            return Ok(outcome);
        }
    }
    let deleted = rest.iter().map(|content| delete_all(&ctx.client, content, namespace));
    for (content, remaining) in rest.iter().zip(join_all(deleted).await) {
        let resource = &content.resource;
        match remaining {
            Ok(remaining) if remaining.count == 0 => {}
            Ok(remaining) => {
                let name = format!("{}.{}", resource.plural, resource.group);
                outcome.remaining.insert(name, remaining);
            }
            // A custom resource whose definition was just deleted.
            Err(error) if error.is_not_found() => {}
            Err(error) => outcome.failures.push(error.to_string()),
        }
    }
    Ok(outcome)
}

/// Deletes all objects of a resource, and counts the remaining ones.
async fn delete_all(
    client: &Client,
    content: &Content,
    namespace: &str,
) -> Result<Remaining, client::Error> {
    let resource = &content.resource;
    let all = ListOptions::default();
    let existing = client.list_of::<Partial>(resource, namespace, &all).await?;
    if existing.items.is_empty() {
        return Ok(Remaining::default());
    }
    let active = |one: &&Partial| one.metadata.deletion_timestamp.is_none();
    if existing.items.iter().any(|one| active(&one)) {
        let policy = Some(Propagation::Background);
        let options = DeleteOptions { propagation_policy: policy, ..DeleteOptions::default() };
        if content.collection {
            client.delete_collection(resource, namespace, &all, &options).await?;
        } else {
            for one in existing.items.iter().filter(active) {
                let name = one.metadata.name.as_deref().unwrap_or_default();
                match client.delete_of(resource, namespace, name, &options).await {
                    Err(error) if !error.is_not_found() => return Err(error),
                    _ => {}
                }
            }
        }
    }
    let remaining = client.list_of::<Partial>(resource, namespace, &all).await?;
    Ok(count(&remaining.items))
}

fn count(all: &[Partial]) -> Remaining {
    let mut remaining = Remaining { count: all.len(), ..Remaining::default() };
    for finalizer in all.iter().flat_map(|one| one.metadata.finalizers.iter().flatten()) {
        *remaining.finalizers.entry(finalizer.clone()).or_default() += 1;
    }
    remaining
}

/// Conditions that list the remaining content.
fn conditions(namespace: &Namespace, outcome: &Outcome, now: Timestamp) -> Vec<NamespaceCondition> {
    let mut finalizers: BTreeMap<&str, usize> = BTreeMap::new();
    for (name, count) in outcome.remaining.values().flat_map(|one| &one.finalizers) {
        *finalizers.entry(name).or_default() += count;
    }
    let remaining: Vec<String> = outcome
        .remaining
        .iter()
        .map(|(name, one)| format!("{name} has {} resource instances", one.count))
        .collect();
    let waiting: Vec<String> = finalizers
        .iter()
        .map(|(name, count)| format!("{name} in {count} resource instances"))
        .collect();
    let failures = &outcome.failures;
    let rows = [
        condition("NamespaceDeletionDiscoveryFailure", None, "ResourcesDiscovered", DISCOVERED),
        condition(
            "NamespaceDeletionGroupVersionParsingFailure",
            None,
            "ParsedGroupVersions",
            PARSED,
        ),
        condition(
            "NamespaceDeletionContentFailure",
            (!failures.is_empty()).then(|| {
                let (count, text) = (failures.len(), failures.join(", "));
                let text =
                    format!("Failed to delete all resource types, {count} remaining: {text}");
                ("ContentDeletionFailed", text)
            }),
            "ContentDeleted",
            "All content successfully deleted, may be waiting on finalization",
        ),
        condition(
            "NamespaceContentRemaining",
            (!remaining.is_empty()).then(|| {
                let text = format!("Some resources are remaining: {}", remaining.join(", "));
                ("SomeResourcesRemain", text)
            }),
            "ContentRemoved",
            "All content successfully removed",
        ),
        condition(
            "NamespaceFinalizersRemaining",
            (!waiting.is_empty()).then(|| {
                let list = waiting.join(", ");
                let text =
                    format!("Some content in the namespace has finalizers remaining: {list}");
                ("SomeFinalizersRemain", text)
            }),
            "ContentHasNoFinalizers",
            "All content-preserving finalizers finished",
        ),
    ];
    let old = namespace.status.as_ref().and_then(|status| status.conditions.clone());
    let old = old.as_deref().unwrap_or_default();
    rows.into_iter().map(|new| with_transition_time(old, new, now)).collect()
}

/// Messages of conditions for discovery, which can't fail here: the registry is compiled in.
const DISCOVERED: &str = "All resources successfully discovered";
const PARSED: &str = "All legacy kube types successfully parsed";

/// A condition with the status `True` for a problem, and `False` without.
fn condition(
    kind: &str,
    problem: Option<(&str, String)>,
    normal_reason: &str,
    normal: &str,
) -> NamespaceCondition {
    let (status, reason, message) = match problem {
        Some((reason, message)) => ("True", reason, message),
        None => ("False", normal_reason, normal.to_owned()),
    };
    NamespaceCondition {
        type_: kind.into(),
        status: status.into(),
        reason: Some(reason.into()),
        message: Some(message),
        last_transition_time: None,
    }
}

/// Sets the time at which the status of a condition changed last.
fn with_transition_time(
    old: &[NamespaceCondition],
    mut new: NamespaceCondition,
    now: Timestamp,
) -> NamespaceCondition {
    let before = old.iter().find(|one| one.type_ == new.type_ && one.status == new.status);
    let kept = before.and_then(|before| before.last_transition_time.clone());
    new.last_transition_time = Some(kept.unwrap_or(Time(now)));
    new
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;
    use serde_json::json;

    #[test]
    fn conditions_name_the_remaining_objects_and_finalizers() {
        let held =
            |names: &[&str]| -> Partial { object(json!({"metadata": {"finalizers": names}})) };
        let mut outcome = Outcome::default();
        outcome.remaining.insert("configmaps.".into(), count(&[held(&["example.com/hold"])]));
        let secrets =
            [held(&["example.com/other"]), held(&["example.com/other", "example.com/hold"])];
        outcome.remaining.insert("secrets.".into(), count(&secrets));
        let namespace = object(json!({"metadata": {"name": "n"}}));
        let now = Timestamp::UNIX_EPOCH;
        let all = conditions(&namespace, &outcome, now);
        let message = |kind: &str| {
            let one = all.iter().find(|one| one.type_ == kind).expect("it is there");
            one.message.clone().unwrap_or_default()
        };
        assert_eq!(
            message("NamespaceContentRemaining"),
            "Some resources are remaining: configmaps. has 1 resource instances, \
             secrets. has 2 resource instances"
        );
        assert_eq!(
            message("NamespaceFinalizersRemaining"),
            "Some content in the namespace has finalizers remaining: example.com/hold in 2 \
             resource instances, example.com/other in 2 resource instances"
        );
        assert_eq!(all[2].status, "False");
    }

    #[test]
    fn the_content_of_a_namespace_includes_custom_resources() {
        let definition: CustomResourceDefinition = object(json!({"spec": {"group": "example.com",
            "scope": "Namespaced", "names": {"plural": "foos", "kind": "Foo"},
            "versions": [{"name": "v1", "served": true, "storage": true}]}}));
        let all = contents(&[Arc::new(definition)]);
        let has = |group: &str, plural: &str| {
            all.iter().any(|one| one.resource.group == group && one.resource.plural == plural)
        };
        assert!(has("", "pods") && has("apps", "deployments") && has("example.com", "foos"));
        assert!(!has("", "nodes") && !has("", "bindings"));
    }
}
