//! `pods/NAME/binding/gang`: binds Pods of one PodGroup in one store transaction, all or none.
//!
//! The body is JSON: `{"podGroup": {"name", "uid", "minCount"}, "items": [Binding, …]}`, and NAME is the first item's.
//! Each item is authorized and admitted as a request for its own `pods/binding` would be. The transaction compares the
//! revisions of the Pods and of the group, and the writer's fence.
//!
//! Servers without this path respond with 404, so a missing Pod or group is a conflict here. 413 means that the store
//! doesn't accept so large a transaction.

use api::status::Status;
use bytes::Bytes;
use futures::future::try_join_all;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};
use std::collections::BTreeMap;

use super::{binding, done};
use crate::attributes::Attributes;
use crate::rest::attempts::Attempts;
use crate::rest::write_options::WriteOptions;
use crate::rest::{Answer, Call, update};
use crate::storage::{self, Compare, Outcome, Txn, keys};
use crate::{audit, document, fence, fields};

const GROUP: &str = "scheduling.k8s.io";
const MAX_PODS: usize = 1000;
/// Bindings that wait for webhooks, or for an external store, at the same time.
const CONCURRENCY: usize = 30;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Request {
    pod_group: Group,
    items: Vec<Box<RawValue>>,
}

/// The PodGroup as the scheduler saw it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Group {
    name: String,
    uid: String,
    min_count: i64,
}

/// An admitted binding.
struct Member {
    call: Call,
    binding: Value,
    labels: Vec<(String, Value)>,
    options: WriteOptions,
}

pub(super) async fn bind(call: &Call) -> Result<Answer, Status> {
    let Request { pod_group, items } = serde_json::from_slice(&call.body)
        .map_err(|error| Status::bad_request(&format!("invalid binding of a gang: {error}")))?;
    if items.len() > MAX_PODS {
        return Err(too_large(&format!("a transaction binds at most {MAX_PODS} Pods")));
    }
    let mut members = Vec::new();
    for chunk in items.chunks(CONCURRENCY) {
        members.extend(try_join_all(chunk.iter().map(|item| admit(call, item))).await?);
    }
    let targets: BTreeMap<&str, &str> = members
        .iter()
        .map(|one| (one.call.info.name.as_str(), fields::text(&one.binding, "/target/name")))
        .collect();
    if members.first().is_none_or(|first| first.call.info.name != call.info.name) {
        return Err(Status::bad_request("name in URL does not match name in the first Binding"));
    }
    if targets.len() < members.len() {
        return Err(Status::bad_request("a Pod has several Bindings"));
    }
    audit::annotate("scheduling.trireme.dev/bindings", serde_json::json!(targets).to_string());
    commit(call, &pod_group, &members).await
}

async fn admit(gang: &Call, item: &RawValue) -> Result<Member, Status> {
    let mut call = gang.derived(gang.kind.clone(), gang.info.clone());
    call.body = item.get().to_owned().into();
    let (mut binding, options) = binding::decode(&call)?;
    call.info.name = api::meta::name(&binding).to_owned();
    if let Some(why) = api::meta::dns1123_subdomain(&call.info.name).first() {
        return Err(Status::bad_request(&format!("invalid Pod name {:?}: {why}", call.info.name)));
    }
    call.server.access.check(&call.user, &Attributes::of(&call.info)).await?;
    let labels = binding::topology(&call, fields::text(&binding, "/target/name")).await?;
    binding::admit(&call, &mut binding, &options).await?;
    call.warnings.lock().drain(..).for_each(|warning| gang.warn(warning));
    Ok(Member { call, binding, labels, options })
}

async fn commit(call: &Call, group: &Group, members: &[Member]) -> Result<Answer, Status> {
    let fence = fence::compare(&call.headers)?;
    let mut attempts = Attempts::of(call);
    while attempts.next().await {
        if attempts.is_retry() {
            // Once for all Pods, which are then read from this replica.
            call.server.storage.barrier().await?;
        }
        let mut txn = Txn::default();
        for chunk in members.chunks(CONCURRENCY) {
            for (unchanged, value) in
                try_join_all(chunk.iter().map(|one| one.assign(group))).await?
            {
                txn.put(unchanged.key().clone(), value, None);
                txn.compares.push(unchanged);
            }
        }
        txn.compares.push(group.check(call).await?);
        txn.compares.extend(fence.clone());
        if members.iter().any(|one| one.options.dry_run) {
            return Ok(done());
        }
        match call.server.storage.txn(txn).await {
            Ok(Outcome::Committed(_)) => {
                call.footprint.set_written();
                return Ok(done());
            }
            Ok(Outcome::Failed(current)) => {
                let term = current.last().and_then(Option::as_ref);
                if fence.as_ref().is_some_and(|fence| !fence.holds(term)) {
                    return Err(fence::broken(&call.headers));
                }
            }
            Err(storage::Error::TooLarge(why)) => return Err(too_large(&why)),
            Err(error) => {
                call.footprint.set_in_doubt();
                return Err(error.into());
            }
        }
    }
    Err(update::conflict(call))
}

impl Member {
    /// Returns the condition that the Pod is unchanged, and its new bytes.
    async fn assign(&self, group: &Group) -> Result<(Compare, Bytes), Status> {
        let Self { call, binding, labels, options } = self;
        let conflict = |why: &str| Status::conflict("", "pods/binding", &call.info.name, why);
        let key = call.key(call.namespace(), &call.info.name);
        let item =
            call.read(&key, false).await?.ok_or_else(|| conflict("the Pod does not exist"))?;
        let (old, entries) = call.decode_unmanaged(&item)?;
        if fields::text(&old, "/spec/schedulingGroup/podGroupName") != group.name {
            return Err(conflict(&format!("the Pod is no member of PodGroup {}", group.name)));
        }
        let new = binding::assign(call, binding, &old, labels, options)?;
        Ok((Compare::unchanged(key, Some(&item)), document::encode_managed(&new, entries)))
    }
}

impl Group {
    /// Returns the condition that the stored group is still this one. Changes of its status don't outdate a decision.
    async fn check(&self, call: &Call) -> Result<Compare, Status> {
        let key = keys::object(&keys::folder(GROUP, "podgroups"), call.namespace(), &self.name);
        let item = call.read(&key, false).await?;
        let stored = item.as_ref().map(|item| call.decode_unmanaged(item)).transpose()?;
        let is_same = stored.is_some_and(|(stored, _)| {
            fields::text(&stored, "/metadata/uid") == self.uid
                && fields::integer(&stored, "/spec/schedulingPolicy/gang/minCount")
                    == Some(self.min_count)
        });
        if !is_same {
            let why = "the PodGroup was deleted or has another minCount";
            return Err(Status::conflict(GROUP, "podgroups", &self.name, why));
        }
        Ok(Compare::unchanged(key, item.as_ref()))
    }
}

fn too_large(why: &str) -> Status {
    Status::new(413, "RequestEntityTooLarge", why)
}
