//! The store transaction of a write: the object, additions of its kind, and the writer's fence.

use api::status::Status;
use bytes::Bytes;
use serde_json::Value;

use super::Call;
use crate::conversion;
use crate::custom::{self, CustomKind};
use crate::document;
use crate::fence;
use crate::storage::{Compare, Outcome, Txn};
use crate::strategy::{Change, Ctx};

/// Outcome of a write.
pub(crate) enum Committed {
    Stored {
        revision: i64,
        /// Stored bytes, if the object was written and is stored in the request's version.
        value: Option<Bytes>,
    },
    /// Another client has changed the object.
    Moved,
    /// Another client has taken something that the kind added, such as an address.
    Busy,
}

/// Object to write.
pub(crate) struct Write<'a> {
    pub key: Bytes,
    /// New object; `None` deletes it. Of an object to create, only the metadata may be left after any outcome
    /// but [`Committed::Stored`] without bytes.
    pub new: Option<&'a mut Value>,
    /// Managed fields of the new object, if they are [apart](crate::managers) from it.
    pub entries: Option<&'a str>,
    /// Stored object; `None` creates it.
    pub old: Option<&'a Value>,
    /// Expected revision; 0 if the object does not exist.
    pub revision: i64,
    /// Store lease of the stored object; 0 without one.
    pub lease: i64,
    /// Further parts of the transaction.
    pub with: Option<Txn>,
}

pub(crate) async fn commit(
    call: &Call,
    ctx: &Ctx<'_>,
    write: Write<'_>,
) -> Result<Committed, Status> {
    let Write { key, mut new, entries, old, revision, lease, with } = write;
    let mut txn = Txn::default();
    txn.compares.push(Compare::Revision(key.clone(), revision));
    let guards = ctx.kind.custom.as_ref().filter(|_| new.is_some()).map(CustomKind::guard);
    let fenced = fence::compare(&call.headers)?;
    let fences = usize::from(fenced.is_some());
    txn.compares.extend(fenced);
    let guard = guards.map(|guard| {
        txn.compares.push(guard);
        txn.compares.len() - 1
    });
    if let Some(with) = with {
        txn.compares.extend(with.compares);
        txn.puts.extend(with.puts);
        txn.deletes.extend(with.deletes);
    }
    let change = Change { new: new.as_deref_mut(), old, txn: &mut txn };
    ctx.kind.strategy.effects(ctx, change).await?;
    let value = match new.as_deref_mut() {
        Some(object) => Some(encode(ctx, object, entries).await?),
        None => None,
    };
    let is_result = ctx.kind.converter.is_none() && !ctx.dry_run;
    if let Some(Value::Object(fields)) = new.filter(|_| is_result && old.is_none()) {
        // The next request gets this memory while it is still in the processor's cache.
        fields.retain(|name, _| name == "metadata");
    }
    match &value {
        Some(value) => {
            let lease = store_lease(call, ctx, old, lease).await?;
            txn.puts.push((key, value.clone(), lease));
        }
        None => txn.deletes.push(key),
    }
    if ctx.dry_run {
        return Ok(Committed::Stored { revision, value: None });
    }
    let outcome = call.server.storage.txn(txn.clone()).await?;
    match outcome {
        Outcome::Committed(revision) => {
            call.footprint.set_written();
            Ok(Committed::Stored { revision, value: value.filter(|_| is_result) })
        }
        Outcome::Failed(current) => {
            let holds = |at: usize| match &txn.compares[at] {
                Compare::Revision(_, wanted) => {
                    current[at].as_ref().map_or(0, |item| item.revision) == *wanted
                }
                Compare::Value(_, wanted) => {
                    current[at].as_ref().is_some_and(|item| item.value == *wanted)
                }
            };
            if fences == 1 && !holds(1) {
                return Err(fence::broken(&call.headers));
            }
            if let Some(guard) = guard
                && !holds(guard)
            {
                return Err(custom::definition_changed());
            }
            Ok(if holds(0) { Committed::Busy } else { Committed::Moved })
        }
    }
}

/// Stored bytes of an object, in the version that its kind is stored in. If that is another one, the object becomes what
/// a read returns.
async fn encode(ctx: &Ctx<'_>, object: &mut Value, entries: Option<&str>) -> Result<Bytes, Status> {
    if let Some(converter) = &ctx.kind.converter
        && let Some(stored) = converter.to_storage(ctx.kind, object).await?
    {
        let bytes = document::encode(&stored);
        *object = conversion::object_to(ctx.kind, stored).await?;
        return Ok(bytes);
    }
    Ok(document::encode_managed(object, entries))
}

/// Store lease of an object: kinds with a TTL get one at creation and keep it.
async fn store_lease(
    call: &Call,
    ctx: &Ctx<'_>,
    old: Option<&Value>,
    lease: i64,
) -> Result<i64, Status> {
    match ctx.kind.strategy.rules().ttl {
        Some(seconds) if old.is_none() && !ctx.dry_run => {
            Ok(call.server.storage.lease(seconds).await?)
        }
        _ => Ok(lease),
    }
}
