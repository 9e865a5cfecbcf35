//! Leases: the fence key changes in the same transaction as the holder or its transitions, so that writes fenced by
//! an earlier term are rejected.

use api::status::Status;
use futures::future::BoxFuture;
use serde_json::Value;

use crate::fence;
use crate::fields;
use crate::storage::{Txn, keys};
use crate::strategy::{Change, Ctx, Rules, Strategy};

/// Namespace of node heartbeats, which need no fence.
const NODE_LEASE_NAMESPACE: &str = "kube-node-lease";

pub(crate) const STRATEGY: &dyn Strategy = &Lease;

struct Lease;

impl Strategy for Lease {
    fn rules(&self) -> Rules {
        Rules {
            create_on_update: true,
            unconditional_update: false,
            disabled_fields: &["/spec/preferredHolder", "/spec/strategy"],
            ..Rules::DEFAULT
        }
    }

    fn effects<'a>(
        &'a self,
        ctx: &'a Ctx<'a>,
        change: Change<'a>,
    ) -> BoxFuture<'a, Result<(), Status>> {
        let Change { new, old, txn } = change;
        let new = new.map(|new| &*new);
        Box::pin(async move {
            let Some(object) = new.or(old) else { return Ok(()) };
            let namespace = fields::text(object, "/metadata/namespace");
            if namespace == NODE_LEASE_NAMESPACE {
                return Ok(());
            }
            let name = fields::text(object, "/metadata/name");
            update_session(ctx, namespace, name, new, txn).await;
            let key = keys::fence(namespace, name);
            match new.map(term) {
                None => txn.deletes.push(key),
                Some(term) if old.map(self::term) != Some(term.clone()) => {
                    txn.put(key, term.into(), None);
                }
                Some(_) => {}
            }
            Ok(())
        })
    }
}

/// Binds the Lease to its holder's session if the request asks for it, and removes the binding when the Lease is
/// released. Without a session, the Lease only expires by time until its next renewal.
async fn update_session(
    ctx: &Ctx<'_>,
    namespace: &str,
    name: &str,
    new: Option<&Value>,
    txn: &mut Txn,
) {
    if ctx.headers.get(client::SESSION).is_none_or(|value| value != "true") {
        return;
    }
    let sessions = ctx.cluster.sessions;
    match new.filter(|lease| !fields::text(lease, "/spec/holderIdentity").is_empty()) {
        Some(lease) => {
            if let Err(error) = sessions.bind(namespace, name, &term(lease), txn).await {
                tracing::debug!(%error, name, "lease not bound to a session");
            }
        }
        None => sessions.unbind(namespace, name, txn),
    }
}

/// Value of the fence key for a Lease.
fn term(lease: &Value) -> String {
    let transitions = fields::integer(lease, "/spec/leaseTransitions").unwrap_or(0);
    fence::term(fields::text(lease, "/spec/holderIdentity"), transitions)
}
