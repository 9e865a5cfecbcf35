//! ResourceQuotas, checked and updated in the transaction of the write itself.
//!
//! A request is checked against `status.hard` and `status.used` of the namespace's quotas, and the new `status.used`
//! is committed together with the object. Concurrent writes can't exceed the quota, and a failed write consumes
//! nothing. Such writes take [`turns`]. As upstream, the quota controller releases usage when objects are deleted.

mod devices;
mod scopes;
pub(super) mod turns;
mod usage;

use std::collections::BTreeSet;

use api::quantity::Quantity;
use api::status::Status;
use serde_json::Value;

use self::turns::{Turn, Turns};
use super::lookup::Found;
use super::resources::{Amounts, amounts};
use super::{Operation, Review};
use crate::request_info::Subresource;
use crate::storage::{Compare, Txn};
use crate::{document, fields, managers};

/// Quota that applies to a write.
struct Quota {
    stored: Found,
    /// Limits of the resources that the object uses.
    hard: Amounts,
    used: Amounts,
}

/// Updates of the quotas' usage for the transaction of a write. Other writes under these quotas wait until it is dropped.
pub(crate) struct Charge {
    updates: Txn,
    turn: Turn,
}

impl Charge {
    pub(crate) fn add_to(&self, txn: &mut Txn) {
        txn.compares.extend_from_slice(&self.updates.compares);
        txn.puts.extend_from_slice(&self.updates.puts);
    }

    /// Checks the write again after another replica or the quota controller has changed a quota.
    pub(crate) async fn renew(&mut self, review: &Review<'_>, new: &Value) -> Result<(), Status> {
        self.turn.overtaken();
        review.lister.catch_up().await?;
        self.updates = updates(review, new, quotas(review, new).await?).await?;
        Ok(())
    }
}

/// Checks a write against its namespace's quotas; 403 when one is exceeded, `None` if no usage changes.
pub(crate) async fn charge(
    turns: &Turns,
    review: &Review<'_>,
    new: &Value,
) -> Result<Option<Charge>, Status> {
    if !can_increase_usage(review) || quotas(review, new).await?.is_empty() {
        return Ok(None);
    }
    let turn = turns.take(review.namespace()).await;
    let updates = updates(review, new, quotas(review, new).await?).await?;
    Ok((!updates.puts.is_empty()).then_some(Charge { updates, turn }))
}

async fn updates(review: &Review<'_>, new: &Value, quotas: Vec<Quota>) -> Result<Txn, Status> {
    let refuse = |why: &str| Err(review.forbidden(Some(new), why));
    for quota in &quotas {
        let name = fields::text(&quota.stored.object, "/metadata/name");
        if review.creates("", "pods")
            && let Some(missing) = usage::unspecified(new, &quota.hard)
        {
            return refuse(&format!("failed quota: {name}: must specify {missing}"));
        }
        let unknown = quota.hard.keys().filter(|resource| !quota.used.contains_key(*resource));
        let unknown: Vec<&str> = unknown.map(String::as_str).collect();
        if !unknown.is_empty() {
            let unknown = unknown.join(",");
            return refuse(&format!("status unknown for quota: {name}, resources: {unknown}"));
        }
    }
    let mut increase = increase(review, new);
    if review.creates("resource.k8s.io", "resourceclaims") {
        increase.extend(Box::pin(devices::usage(review, new)).await?);
    }
    let mut txn = Txn::default();
    for quota in quotas {
        let asked = masked(&increase, |resource| quota.hard.contains_key(resource));
        if asked.is_empty() {
            continue;
        }
        let mut used = quota.used.clone();
        for (resource, amount) in &asked {
            let sum = used.get(resource).map_or(*amount, |before| before.plus(*amount));
            used.insert(resource.clone(), sum);
        }
        let over = |resource: &str| used.get(resource) > quota.hard.get(resource);
        let exceeded: BTreeSet<&String> = asked.keys().filter(|name| over(name)).collect();
        if !exceeded.is_empty() {
            let of =
                |all: &Amounts| printed(&masked(all, |name| exceeded.contains(&name.to_owned())));
            return refuse(&format!(
                "exceeded quota: {}, requested: {}, used: {}, limited: {}",
                fields::text(&quota.stored.object, "/metadata/name"),
                of(&asked),
                of(&quota.used),
                of(&quota.hard)
            ));
        }
        update_usage(review, quota, &asked, &used, &mut txn);
    }
    Ok(txn)
}

/// Whether a write can increase usage: creations, Pod resizes, and updates of Services and PersistentVolumeClaims.
fn can_increase_usage(review: &Review<'_>) -> bool {
    let kind = review.kind;
    if !kind.resource.namespaced || kind.resource.plural == "events" {
        return false;
    }
    match review.operation {
        Operation::Create => review.subresource().is_none(),
        Operation::Update => {
            review.is("", "services")
                || review.is("", "persistentvolumeclaims")
                || (kind.is("", "pods") && *review.subresource() == Subresource::Resize)
        }
        Operation::Delete | Operation::Connect => false,
    }
}

/// Quotas of the namespace whose scopes match the object.
async fn quotas(review: &Review<'_>, new: &Value) -> Result<Vec<Quota>, Status> {
    let mut found = Vec::new();
    let all = review.lister.all_stored("", "resourcequotas", review.namespace()).await?;
    for stored in all.iter() {
        let object = &*stored.object;
        let hard = amounts(object.pointer("/status/hard"));
        let hard = masked(&hard, |resource| usage::measures(review.kind, resource));
        if hard.is_empty() || !scopes::matches(review.kind, object, new) {
            continue;
        }
        let used = amounts(object.pointer("/status/used"));
        found.push(Quota { stored: stored.clone(), hard, used });
    }
    Ok(found)
}

/// Increase of usage by the write.
fn increase(review: &Review<'_>, new: &Value) -> Amounts {
    let kind = review.kind;
    let mut increase = usage::of(kind, new);
    for (resource, amount) in review.old.map(|old| usage::of(kind, old)).unwrap_or_default() {
        let rest = increase.get(&resource).copied().unwrap_or_default().minus(amount);
        increase.insert(resource, rest);
    }
    increase.retain(|_, amount| amount.sign() > 0);
    increase
}

fn masked(all: &Amounts, keep: impl Fn(&str) -> bool) -> Amounts {
    let kept = all.iter().filter(|(resource, _)| keep(resource));
    kept.map(|(resource, amount)| (resource.clone(), *amount)).collect()
}

fn printed(all: &Amounts) -> String {
    let parts: Vec<String> = all.iter().map(|(name, amount)| format!("{name}={amount}")).collect();
    parts.join(",")
}

/// Adds the quota's new `status.used` to the transaction.
fn update_usage(review: &Review<'_>, quota: Quota, asked: &Amounts, used: &Amounts, txn: &mut Txn) {
    let Found { key, revision, lease, object } = quota.stored;
    let mut new = Value::clone(&object);
    let text = |amount: &Quantity| Value::from(amount.to_string());
    let map = new.pointer_mut("/status/used").and_then(Value::as_object_mut);
    if let Some(map) = map {
        let changed = asked.keys().filter_map(|name| Some((name.clone(), text(used.get(name)?))));
        map.extend(changed);
    }
    let kinds = review.lister.kinds();
    if let Some(kind) = kinds.get("", "v1", "resourcequotas") {
        managers::record(&kind, &Subresource::Status, Some(&object), &mut new, "kube-apiserver");
    }
    txn.compares.push(Compare::Revision(key.clone(), revision));
    txn.puts.push((key, document::encode(&new), lease));
}
