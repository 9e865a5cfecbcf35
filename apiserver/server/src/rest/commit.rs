//! The store transaction of a write: the object, additions of its kind, the usage of quotas, and the writer's fence.

use api::status::Status;
use bytes::Bytes;
use serde_json::Value;

use super::Call;
use crate::admission::{self, Review};
use crate::conversion;
use crate::document;
use crate::fence;
use crate::kind::Kind;
use crate::kind::custom::{self, CustomKind};
use crate::storage::{Compare, Item, Outcome, Txn};
use crate::strategy::{Change, Ctx};

/// Outcome of a write.
pub(crate) enum Committed {
    Stored {
        revision: i64,
        /// Stored bytes, if the object was written and is stored in the request's version.
        value: Option<Bytes>,
    },
    /// Nothing was written: this is a dry run, or the store has these bytes already.
    Skipped,
    /// Another client has changed the object.
    Moved,
    /// Another client has taken something that the kind added, such as an address.
    Busy,
}

/// Object to write.
pub(crate) struct Write<'a> {
    pub key: Bytes,
    /// New object; `None` deletes it. The kind may add to it, such as an allocated address.
    pub new: Option<&'a mut Value>,
    /// Managed fields of the new object, if they are [apart](crate::managers) from it.
    pub entries: Option<&'a str>,
    /// Stored object, as it is expected in the store and decoded; `None` creates it.
    pub old: Option<(&'a Item, &'a Value)>,
    pub with: With<'a>,
}

/// Further parts of a transaction.
pub(crate) enum With<'a> {
    Nothing,
    /// The usage of the quotas that apply to the new object.
    Quotas(&'a Review<'a>),
    Txn(Txn),
}

/// Commits a write, unless it is a dry run or the store has these bytes already.
pub(crate) async fn commit(
    call: &Call,
    ctx: &Ctx<'_>,
    write: Write<'_>,
) -> Result<Committed, Status> {
    let Write { key, mut new, entries, old, with } = write;
    let (storage, (item, old)) = (&call.server.storage, old.unzip());
    let (mut txn, review) = match with {
        With::Nothing => (Txn::default(), None),
        With::Quotas(review) => (Txn::default(), Some(review)),
        With::Txn(txn) => (txn, None),
    };
    let conditions = Conditions {
        object: Compare::unchanged(key.clone(), item),
        fence: fence::compare(&call.headers)?,
        definition: call.kind.custom.as_ref().filter(|_| new.is_some()).map(CustomKind::guard),
    };
    // First, because the history of the first written key resolves a lost response.
    txn.compares.insert(0, conditions.object.clone());
    txn.compares.extend(conditions.fence.iter().chain(&conditions.definition).cloned());
    let change = Change { new: new.as_deref_mut(), old, txn: &mut txn };
    call.kind.strategy.effects(ctx, change).await?;
    let mut value = None;
    if let Some(object) = new.as_deref_mut() {
        let bytes = encode(&call.kind, object, entries).await?;
        if item.is_some_and(|item| item.value == bytes) && !storage.is_stale(&key).await? {
            return Ok(Committed::Skipped);
        }
        txn.put(key.clone(), bytes.clone(), store_lease(call, ctx, item).await?);
        value = Some(bytes).filter(|_| call.kind.converter.is_none());
    } else {
        txn.deletes.push(key.clone());
    }
    // Last, so that no webhook is called while other writes wait for their turn.
    let mut charge = match review.zip(new.as_deref()) {
        Some((review, new)) => admission::charge(&call.server.quota_turns, review, new).await?,
        None => None,
    };
    if ctx.dry_run {
        let exists = item.is_none() && storage.get_latest(&key).await?.item.is_some();
        return Ok(if exists { Committed::Moved } else { Committed::Skipped });
    }
    loop {
        let mut whole = txn.clone();
        if let Some(charge) = &charge {
            charge.add_to(&mut whole);
        }
        let outcome = storage.txn(whole).await;
        let current = match outcome.inspect_err(|_| call.footprint.set_in_doubt())? {
            Outcome::Committed(revision) => {
                call.footprint.set_written();
                return Ok(Committed::Stored { revision, value });
            }
            Outcome::Failed(current) => current,
        };
        let failed = failed(&txn, &current);
        match (&mut charge, review.zip(new.as_deref())) {
            (Some(charge), Some((review, new))) if failed.is_empty() => {
                Box::pin(charge.renew(review, new)).await?;
            }
            _ => return conditions.outcome(call, &failed),
        }
    }
}

/// Conditions of a transaction whose failure has a meaning of its own.
struct Conditions {
    object: Compare,
    fence: Option<Compare>,
    definition: Option<Compare>,
}

impl Conditions {
    fn outcome(&self, call: &Call, failed: &[&Compare]) -> Result<Committed, Status> {
        let has_failed = |compare: &Compare| failed.contains(&compare);
        if self.fence.as_ref().is_some_and(has_failed) {
            return Err(fence::broken(&call.headers));
        }
        if self.definition.as_ref().is_some_and(has_failed) {
            return Err(custom::definition_changed());
        }
        Ok(if has_failed(&self.object) { Committed::Moved } else { Committed::Busy })
    }
}

/// Conditions that don't hold for the items of [`Outcome::Failed`].
fn failed<'t>(txn: &'t Txn, current: &[Option<Item>]) -> Vec<&'t Compare> {
    let pairs = txn.compares.iter().zip(current);
    let failed = pairs.filter(|(compare, item)| !compare.holds(item.as_ref()));
    failed.map(|(compare, _)| compare).collect()
}

/// Stored bytes of an object, in the version that its kind is stored in. The object becomes what a read returns.
async fn encode(kind: &Kind, object: &mut Value, entries: Option<&str>) -> Result<Bytes, Status> {
    if let Some(converter) = &kind.converter
        && let Some(stored) = converter.to_storage(kind, object).await?
    {
        let bytes = document::encode(&stored);
        *object = conversion::object_to(kind, stored).await?;
        return Ok(bytes);
    }
    let Some(custom) = &kind.custom else {
        return Ok(document::encode_managed(object, entries));
    };
    // Prunes, which server-side apply hasn't done.
    custom.version().convert(object);
    let bytes = document::encode(object);
    if custom.version().has_default_status() {
        custom.version().set_defaults(object)?;
    }
    Ok(bytes)
}

/// Store lease of an object: kinds with a TTL get one at creation and keep it.
async fn store_lease(
    call: &Call,
    ctx: &Ctx<'_>,
    old: Option<&Item>,
) -> Result<Option<i64>, Status> {
    match i64::from(call.server.config.event_ttl_seconds) {
        seconds @ 1.. if call.kind.strategy.rules().expires && old.is_none() && !ctx.dry_run => {
            Ok(Some(call.server.storage.lease(seconds).await?))
        }
        _ => Ok(old.and_then(Item::lease)),
    }
}
