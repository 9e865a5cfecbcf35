//! Processes one object: a decision based on the state of its owners, and writes with
//! preconditions.

use super::graph::{Graph, Item, Owner};
use crate::{
    ctx::Ctx,
    error::{Context, Error},
};
use client::{DeleteOptions, Partial, Patch, Propagation, events};
use http::Method;
use k8s_openapi::{
    api::core::v1::ObjectReference, apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use serde_json::json;

/// Finalizer of an owner whose dependents remain.
pub(super) const ORPHAN: &str = "orphan";
/// Finalizer of an owner whose dependents are deleted first.
pub(super) const FOREGROUND: &str = "foregroundDeletion";

/// Result of [`process`].
pub(super) enum Next {
    Done,
    /// These objects have to be processed next.
    Also(Vec<Item>),
    /// The API server doesn't serve the kind of an owner.
    UnknownKind,
    /// A resource is being listed that may contain dependents.
    Listing,
}

/// State of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Exists,
    Absent,
    /// Terminating, and waiting for its dependents to be deleted.
    WaitingForDependents,
}

#[derive(Clone, Debug, PartialEq)]
enum Decision {
    Keep,
    /// Remove the references to the owners with these uids.
    RemoveOwners(Vec<String>),
    Delete(Propagation),
}

fn has_finalizer(object: &Partial, name: &str) -> bool {
    object.metadata.finalizers.iter().flatten().any(|one| one == name)
}

fn is_terminating(object: &Partial) -> bool {
    object.metadata.deletion_timestamp.is_some()
}

/// Whether an object is being deleted in the foreground.
pub(super) fn waits_for_dependents(object: &Partial) -> bool {
    is_terminating(object) && has_finalizer(object, FOREGROUND)
}

/// Whether an object may have to be processed without a change of another.
pub(super) fn is_relevant(object: &Partial) -> bool {
    let owned = object.metadata.owner_references.as_ref().is_some_and(|all| !all.is_empty());
    owned && !is_terminating(object)
        || is_terminating(object)
            && (has_finalizer(object, FOREGROUND) || has_finalizer(object, ORPHAN))
}

/// Decides about an object that isn't terminating.
fn decide(owners: &[(String, State)], object: &Partial, has_dependents: bool) -> Decision {
    let of = |state: State| {
        owners.iter().filter(move |(_, is)| *is == state).map(|(uid, _)| uid.clone())
    };
    if owners.is_empty() {
        return Decision::Keep;
    }
    if of(State::Exists).next().is_some() {
        let removed: Vec<String> =
            of(State::Absent).chain(of(State::WaitingForDependents)).collect();
        return if removed.is_empty() { Decision::Keep } else { Decision::RemoveOwners(removed) };
    }
    if has_dependents && of(State::WaitingForDependents).next().is_some() {
        return Decision::Delete(Propagation::Foreground);
    }
    Decision::Delete(if has_finalizer(object, ORPHAN) {
        Propagation::Orphan
    } else if has_finalizer(object, FOREGROUND) {
        Propagation::Foreground
    } else {
        Propagation::Background
    })
}

pub(super) async fn process(ctx: &Ctx, graph: &Graph, item: &Item) -> Result<Next, Error> {
    if has_living_owners(graph, item) {
        return Ok(Next::Done);
    }
    let Some(object) = read(ctx, &item.path()).await.context("get an object")? else {
        return Ok(Next::Also(former_dependents(graph, item)));
    };
    if object.metadata.uid.as_deref() != Some(&item.uid) {
        return Ok(Next::Also(former_dependents(graph, item)));
    }
    if is_terminating(&object) {
        let waits = has_finalizer(&object, ORPHAN) || has_finalizer(&object, FOREGROUND);
        if waits && !graph.is_complete() {
            return Ok(Next::Listing);
        }
        if has_finalizer(&object, ORPHAN) {
            return orphan(ctx, graph, item, &object).await;
        }
        if has_finalizer(&object, FOREGROUND) {
            return foreground(ctx, graph, item, &object).await;
        }
        return Ok(Next::Done);
    }
    let mut owners = Vec::new();
    for owner in object.metadata.owner_references.iter().flatten() {
        match state(ctx, graph, item, owner).await? {
            Some(state) => owners.push((owner.uid.clone(), state)),
            None => return Ok(Next::UnknownKind),
        }
    }
    let dependents = graph.dependents_of(&item.uid);
    match decide(&owners, &object, !dependents.is_empty()) {
        Decision::Keep => Ok(Next::Done),
        Decision::RemoveOwners(removed) => {
            let keep = |owner: &&OwnerReference| !removed.contains(&owner.uid);
            let all = object.metadata.owner_references.iter().flatten();
            let left: Vec<OwnerReference> = all.filter(keep).cloned().collect();
            write_owners(ctx, item, &object, &left).await?;
            Ok(Next::Done)
        }
        Decision::Delete(policy) => {
            // In a cycle of owners each would wait for the next, so this object must not block its
            // owners.
            let in_cycle = dependents.iter().any(|(_, one)| waits_for_dependents(one));
            let mut object = object;
            if policy == Propagation::Foreground && in_cycle {
                object = unblock(ctx, item, object).await?;
            }
            delete(ctx, item, &object, policy).await?;
            Ok(Next::Done)
        }
    }
}

/// Whether the caches contain the object and all its owners, none of them terminating. This is the
/// usual case and costs no request; the deletion of an owner queues its dependents again.
fn has_living_owners(graph: &Graph, item: &Item) -> bool {
    let Some(object) = graph.cached(&item.resource, &item.namespace, &item.name) else {
        return false;
    };
    let exists = |owner: &OwnerReference| {
        let Owner::At(resource, namespace) = graph.resolve(&item.namespace, owner) else {
            return false;
        };
        graph.cached(&resource, &namespace, &owner.name).is_some_and(|one| {
            one.metadata.uid.as_deref() == Some(owner.uid.as_str()) && !is_terminating(&one)
        })
    };
    object.metadata.uid.as_deref() == Some(&item.uid)
        && !is_terminating(&object)
        && object.metadata.owner_references.iter().flatten().all(exists)
}

/// Reads an object from the API server; `None` if it doesn't exist.
async fn read(ctx: &Ctx, path: &str) -> Result<Option<Partial>, client::Error> {
    match ctx.client.request_as(Method::GET, path, None).await {
        Err(error) if proves_absence(path, &error) => Ok(None),
        other => other.map(Some),
    }
}

/// During an upgrade, an older master responds with 404 for all PodGroups and Workloads, but names no object.
fn proves_absence(path: &str, error: &client::Error) -> bool {
    let details = error.status().and_then(|status| status.details.as_ref());
    let names_object = details.is_some_and(|details| !details.name.is_empty());
    error.is_not_found() && (names_object || !path.starts_with("/apis/scheduling.k8s.io/"))
}

/// Dependents that the caches contain for a deleted object.
fn former_dependents(graph: &Graph, item: &Item) -> Vec<Item> {
    graph.remember_absent(&item.uid);
    graph.dependents_of(&item.uid).into_iter().map(|(item, _)| item).collect()
}

/// State of an owner; `None` if its kind is unknown.
async fn state(
    ctx: &Ctx,
    graph: &Graph,
    item: &Item,
    owner: &OwnerReference,
) -> Result<Option<State>, Error> {
    let (resource, namespace) = match graph.resolve(&item.namespace, owner) {
        Owner::Unknown => return Ok(None),
        Owner::Impossible => {
            record_invalid_reference(ctx, item, owner);
            return Ok(Some(State::Exists));
        }
        Owner::At(resource, namespace) => (resource, namespace),
    };
    let found = |one: &Partial| {
        let same = one.metadata.uid.as_deref() == Some(owner.uid.as_str());
        let state = || {
            if waits_for_dependents(one) { State::WaitingForDependents } else { State::Exists }
        };
        same.then(state)
    };
    if let Some(state) =
        graph.cached(&resource, &namespace, &owner.name).and_then(|one| found(&one))
    {
        return Ok(Some(state));
    }
    if graph.is_absent(&owner.uid) {
        return Ok(Some(State::Absent));
    }
    let live =
        read(ctx, &resource.object(&namespace, &owner.name)).await.context("get an owner")?;
    if let Some(state) = live.as_ref().and_then(found) {
        return Ok(Some(state));
    }
    if graph.knows(&owner.uid) {
        // It exists in another namespace or as another kind, so it is absent for this object.
        let of_other_kind = live.is_some();
        if !of_other_kind {
            record_invalid_reference(ctx, item, owner);
        }
    } else {
        graph.remember_absent(&owner.uid);
    }
    Ok(Some(State::Absent))
}

/// Records an event about a reference that crosses namespaces.
fn record_invalid_reference(ctx: &Ctx, item: &Item, owner: &OwnerReference) {
    let namespace = &item.namespace;
    let note = format!(
        "ownerRef [{}/{}, namespace: {namespace}, name: {}, uid: {}] does not exist in namespace \
         \"{namespace}\"",
        owner.api_version, owner.kind, owner.name, owner.uid
    );
    let facts = api::facts::registry();
    let resource = &item.resource;
    let kind = facts.resource(&resource.group, &resource.version, &resource.plural);
    let group = if resource.group.is_empty() {
        resource.version.to_string()
    } else {
        format!("{}/{}", resource.group, resource.version)
    };
    let regarding = ObjectReference {
        api_version: Some(group),
        kind: Some(kind.map_or_else(|| resource.plural.to_string(), |one| one.kind.to_owned())),
        namespace: (!namespace.is_empty()).then(|| namespace.clone()),
        name: Some(item.name.clone()),
        uid: Some(item.uid.clone()),
        ..ObjectReference::default()
    };
    let reason = "OwnerRefInvalidNamespace";
    ctx.recorder.event(regarding, events::Type::Warning, reason, &note, "");
}

/// Removes the references of all dependents, then the finalizer of the owner.
async fn orphan(ctx: &Ctx, graph: &Graph, item: &Item, owner: &Partial) -> Result<Next, Error> {
    for (dependent, _) in graph.dependents_of(&item.uid) {
        let live = ctx.client.request_as::<Partial>(Method::GET, &dependent.path(), None).await;
        let Some(object) = live.ignore_not_found("get a dependent")? else { continue };
        if object.metadata.uid.as_deref() != Some(&dependent.uid) {
            continue;
        }
        let all = object.metadata.owner_references.iter().flatten();
        let left: Vec<OwnerReference> = all.filter(|one| one.uid != item.uid).cloned().collect();
        write_owners(ctx, &dependent, &object, &left).await?;
    }
    remove_finalizer(ctx, item, owner, ORPHAN).await?;
    Ok(Next::Done)
}

/// Removes the finalizer of the owner if no dependent blocks it; otherwise queues the dependents to
/// be deleted.
async fn foreground(ctx: &Ctx, graph: &Graph, item: &Item, owner: &Partial) -> Result<Next, Error> {
    let dependents = graph.dependents_of(&item.uid);
    let blocks = |object: &Partial| {
        let owners = object.metadata.owner_references.iter().flatten();
        let mut ours = owners.filter(|owner| owner.uid == item.uid);
        ours.any(|owner| owner.block_owner_deletion == Some(true))
    };
    if !dependents.iter().any(|(_, object)| blocks(object)) {
        remove_finalizer(ctx, item, owner, FOREGROUND).await?;
        return Ok(Next::Also(dependents.into_iter().map(|(item, _)| item).collect()));
    }
    let remaining = dependents.into_iter().filter(|(_, object)| !is_terminating(object));
    Ok(Next::Also(remaining.map(|(item, _)| item).collect()))
}

/// Updates the owner references of an object, unless it has changed since it was read.
async fn write_owners(
    ctx: &Ctx,
    item: &Item,
    object: &Partial,
    owners: &[OwnerReference],
) -> Result<(), Error> {
    let body = json!({"metadata": {
        "uid": item.uid,
        "resourceVersion": object.metadata.resource_version,
        "ownerReferences": (!owners.is_empty()).then_some(owners),
    }});
    let sent = ctx.client.patch_path(&item.path(), &Patch::Merge(body)).await;
    sent.ignore_not_found("update owner references")?;
    Ok(())
}

/// Sets `blockOwnerDeletion` to false in all owner references.
async fn unblock(ctx: &Ctx, item: &Item, mut object: Partial) -> Result<Partial, Error> {
    let mut owners = object.metadata.owner_references.clone().unwrap_or_default();
    for owner in &mut owners {
        owner.block_owner_deletion = Some(false);
    }
    write_owners(ctx, item, &object, &owners).await?;
    let live = ctx.client.request_as::<Partial>(Method::GET, &item.path(), None).await;
    if let Some(live) = live.ignore_not_found("get an object again")? {
        object = live;
    }
    Ok(object)
}

async fn remove_finalizer(
    ctx: &Ctx,
    item: &Item,
    object: &Partial,
    finalizer: &str,
) -> Result<(), Error> {
    let all = object.metadata.finalizers.iter().flatten();
    let left: Vec<&String> = all.filter(|one| one.as_str() != finalizer).collect();
    let body = json!({"metadata": {
        "uid": item.uid,
        "resourceVersion": object.metadata.resource_version,
        "finalizers": (!left.is_empty()).then_some(left),
    }});
    let sent = ctx.client.patch_path(&item.path(), &Patch::Merge(body)).await;
    sent.ignore_not_found("remove a finalizer")?;
    Ok(())
}

async fn delete(
    ctx: &Ctx,
    item: &Item,
    object: &Partial,
    policy: Propagation,
) -> Result<(), Error> {
    let options = DeleteOptions {
        uid: Some(item.uid.clone()),
        resource_version: object.metadata.resource_version.clone(),
        propagation_policy: Some(policy),
        ..DeleteOptions::default()
    };
    let sent = ctx.client.delete_of(&item.resource, &item.namespace, &item.name, &options).await;
    sent.ignore_not_found("delete a dependent")?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;

    fn decision(states: &[State], over: serde_json::Value, dependents: bool) -> Decision {
        let owners: Vec<(String, State)> =
            states.iter().enumerate().map(|(i, state)| (format!("u{i}"), *state)).collect();
        decide(&owners, &object(json!({"metadata": over})), dependents)
    }

    #[test]
    fn a_master_that_lacks_pod_groups_proves_no_absence() {
        let path = "/apis/scheduling.k8s.io/v1beta1/namespaces/ns/podgroups/g";
        let unserved = client::Error::refused(
            404,
            "NotFound",
            "the server could not find the requested resource",
        );
        assert!(!proves_absence(path, &unserved));
        assert!(proves_absence("/apis/example.com/v1/removed/g", &unserved));
        let missing = api::status::Status::not_found("scheduling.k8s.io", "podgroups", "g");
        assert!(proves_absence(path, &client::Error::Status(Box::new(missing))));
    }

    #[test]
    fn an_object_is_deleted_with_its_last_owner() {
        use State::{Absent, Exists, WaitingForDependents as Waiting};
        let plain = json!({});
        assert_eq!(decision(&[], plain.clone(), false), Decision::Keep);
        assert_eq!(decision(&[Exists], plain.clone(), false), Decision::Keep);
        let background = Decision::Delete(Propagation::Background);
        assert_eq!(decision(&[Absent], plain.clone(), true), background);
        assert_eq!(decision(&[Waiting], plain.clone(), false), background);
        let foreground = Decision::Delete(Propagation::Foreground);
        assert_eq!(decision(&[Waiting], plain.clone(), true), foreground);
        let remove = Decision::RemoveOwners(vec!["u1".into()]);
        assert_eq!(decision(&[Exists, Absent], plain.clone(), false), remove);
        assert_eq!(decision(&[Exists, Waiting], plain, false), remove);
        let orphan = Decision::Delete(Propagation::Orphan);
        assert_eq!(decision(&[Absent], json!({"finalizers": [ORPHAN]}), false), orphan);
    }
}
