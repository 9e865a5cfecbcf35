//! Reconciles definitions, at the replica that leads the store: accepts names, sets conditions, registers API services,
//! and removes the objects of deleted definitions.

use api::schema::names::{self, Deletion};
use api::status::Status;
use client::{Client, DeleteOptions};
use http::Method;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;

use super::registry::{Entry, GROUP, PLURAL, Registry, has_condition};
use crate::document;
use crate::fields;
use crate::kinds::CLEANUP_FINALIZER;
use crate::managers;
use crate::request_info::Subresource;
use crate::storage::{Compare, Outcome, Range, Txn, keys};

/// Interval of attempts while objects with finalizers hold a definition.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Objects that are deleted between two reads of the definition.
const BATCH: usize = 500;
/// Label of API services that follow definitions.
const AUTOMANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";

/// Runs until shutdown.
pub(crate) async fn run(registry: Arc<Registry>, client: Client, shutdown: Shutdown) {
    let mut changes = registry.changes();
    let mut leading = registry.storage.leading();
    let mut settled = Settled::new();
    let mut failures = stdx::FailureLog::new("reconciliation of CustomResourceDefinitions");
    loop {
        changes.mark_unchanged();
        let leads = *leading.borrow_and_update();
        let round = async {
            if leads { settle(&registry, &client, &mut settled).await } else { Ok(false) }
        };
        let again = match shutdown.guard(round).await {
            None => return,
            Some(Ok(again)) => {
                failures.succeeded();
                again
            }
            Some(Err(error)) => {
                failures.failed(error.message);
                true
            }
        };
        let wait = async {
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { std::future::pending().await },
                changed = leading.changed() => if changed.is_err() { std::future::pending().await },
                () = tokio::time::sleep(RETRY_INTERVAL), if again => {}
            }
        };
        if shutdown.guard(wait).await.is_none() {
            return;
        }
    }
}

/// Revisions of definitions that need nothing until they change. Other definitions can't take accepted names from them.
type Settled = BTreeMap<String, i64>;

/// Brings all definitions into their wanted state. Returns whether some need another pass without a change of theirs.
async fn settle(
    registry: &Registry,
    client: &Client,
    settled: &mut Settled,
) -> Result<bool, Status> {
    let definitions = registry.definitions();
    settled.retain(|name, _| definitions.contains_key(name));
    let mut summaries: BTreeMap<&str, Arc<Value>> =
        definitions.iter().map(|(name, entry)| (name.as_str(), entry.summary.clone())).collect();
    let (mut again, mut failure) = (false, None);
    for (name, entry) in &definitions {
        if settled.get(name) == Some(&entry.revision) {
            continue;
        }
        let others = summaries.values().map(|summary| &**summary);
        let status = names::status(&entry.summary, others, &api::meta::now_rfc3339());
        if entry.summary.get("status") != Some(&status) {
            let mut summary = (*entry.summary).clone();
            fields::set(&mut summary, "/status", status.clone());
            summaries.insert(name, Arc::new(summary));
            let mut new = entry.object();
            fields::set(&mut new, "/status", status);
            again |= !write(registry, entry, name, Some(&mut new)).await?;
        } else if is_cleaned_up(&entry.summary) {
            // Objects that can't be deleted must not hold up other definitions.
            match clean_up(registry, client, name, entry).await {
                Ok(is_pending) => again |= is_pending,
                Err(status) => failure = Some(status),
            }
        } else if has_condition(&entry.summary, "NamesAccepted") {
            settled.insert(name.clone(), entry.revision);
        }
    }
    register_services(client, &definitions).await?;
    failure.map_or(Ok(again), Err)
}

fn is_cleaned_up(definition: &Value) -> bool {
    fields::has(definition, "/metadata/deletionTimestamp")
        && fields::texts(definition, "/metadata/finalizers").contains(&CLEANUP_FINALIZER)
}

/// Writes or removes a definition. Returns `false` if it has changed since it was read.
async fn write(
    registry: &Registry,
    entry: &Entry,
    name: &str,
    new: Option<&mut Value>,
) -> Result<bool, Status> {
    let key = keys::object(&keys::folder(GROUP, PLURAL), "", name);
    let compares = vec![Compare::Revision(key.clone(), entry.revision)];
    let mut txn = Txn { compares, ..Txn::default() };
    match new {
        Some(new) => {
            let kinds = registry.kinds.load();
            if let Some(kind) = kinds.get(GROUP, "v1", PLURAL) {
                let old = entry.object();
                managers::record(&kind, &Subresource::Status, Some(&old), new, "kube-apiserver");
            }
            txn.put(key, document::encode(new), None);
        }
        None => txn.deletes.push(key),
    }
    Ok(matches!(registry.storage.txn(txn).await?, Outcome::Committed(_)))
}

/// Deletes the objects of a deleted definition; when none is left, the definition goes. Returns whether it has to be
/// looked at again.
async fn clean_up(
    registry: &Registry,
    client: &Client,
    name: &str,
    entry: &Entry,
) -> Result<bool, Status> {
    let group = fields::text(&entry.summary, "/spec/group");
    let plural = fields::text(&entry.summary, "/spec/names/plural");
    let prefix = keys::prefix(&keys::folder(group, plural), None);
    let range =
        Range { end: keys::prefix_end(&prefix), start: prefix, limit: BATCH, ..Range::default() };
    let page = registry.storage.range(range).await?;
    if page.items.is_empty() {
        let mut new = entry.object();
        let mut finalizers = fields::list(&new, "/metadata/finalizers").to_vec();
        finalizers.retain(|finalizer| finalizer != CLEANUP_FINALIZER);
        if finalizers.is_empty() {
            return Ok(!write(registry, entry, name, None).await?);
        }
        fields::set(&mut new, "/metadata/finalizers", finalizers);
        names::set_deletion(&mut new, &Deletion::Done, &api::meta::now_rfc3339());
        return Ok(!write(registry, entry, name, Some(&mut new)).await?);
    }
    let version = entry.kinds().first().map_or("", |kind| kind.resource.version);
    let mut failure = None;
    for item in &page.items {
        let Ok(object) = document::decode(&item.value, item.revision) else { continue };
        if fields::has(&object, "/metadata/deletionTimestamp") {
            continue;
        }
        let (namespace, own) =
            (fields::text(&object, "/metadata/namespace"), fields::text(&object, "/metadata/name"));
        let resource = client::Resource {
            group: group.to_owned().into(),
            version: version.into(),
            plural: plural.to_owned().into(),
            namespaced: !namespace.is_empty(),
        };
        let deleted = client.delete_of(&resource, namespace, own, &DeleteOptions::default()).await;
        if let Err(error) = deleted
            && !error.is_not_found()
        {
            failure = Some(Status::internal(&format!("{name} {own:?} not deleted: {error}")));
        }
    }
    failure.map_or(Ok(true), Err)
}

/// Keeps one APIService per served group-version of custom resources.
async fn register_services(
    client: &Client,
    definitions: &BTreeMap<String, Entry>,
) -> Result<(), Status> {
    const PATH: &str = "/apis/apiregistration.k8s.io/v1/apiservices";
    let failed = |error: client::Error| Status::internal(&error.to_string());
    let kinds = definitions.values().flat_map(Entry::kinds);
    let wanted: BTreeSet<(&str, &str)> =
        kinds.map(|kind| (kind.resource.group, kind.resource.version)).collect();
    let selector = format!("{PATH}?labelSelector={AUTOMANAGED}%3Dtrue");
    let list = client.request(Method::GET, &selector, None).await.map_err(failed)?;
    let mut there = BTreeSet::new();
    for service in fields::list(&list, "/items") {
        let key = (fields::text(service, "/spec/group"), fields::text(service, "/spec/version"));
        if wanted.contains(&key) {
            there.insert(key);
            continue;
        }
        let path = format!("{PATH}/{}", fields::text(service, "/metadata/name"));
        if let Err(error) = client.request(Method::DELETE, &path, None).await
            && !error.is_not_found()
        {
            return Err(failed(error));
        }
    }
    for (group, version) in wanted.iter().filter(|key| !there.contains(*key)) {
        let service = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
            "metadata": {"name": format!("{version}.{group}"), "labels": {AUTOMANAGED: "true"}},
            "spec": {"group": group, "version": version, "groupPriorityMinimum": 1000,
                "versionPriority": 100}});
        if let Err(error) = client.request(Method::POST, PATH, Some(&service)).await
            && !error.is_already_exists()
        {
            return Err(failed(error));
        }
    }
    Ok(())
}
