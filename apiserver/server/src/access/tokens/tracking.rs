//! Last use of the tokens in Secrets, by which the legacy token cleaner finds unused ones (upstream's
//! `serviceaccount/legacy.go`).

use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use std::time::Duration;

use crate::access::authenticator::AuthenticationError;
use crate::storage::{self, Compare, Txn, keys};
use crate::{document, fields};

const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
/// Label with which the cleaner disables unused tokens.
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
/// Longest delay of a request by the write of the label. The next use repeats a failed write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// Records a use of a Secret's token, once a day. Fails if the token is marked invalid; that use counts too.
pub(super) async fn used(
    storage: &storage::Shared,
    secret: &Value,
) -> Result<(), AuthenticationError> {
    let namespace = fields::text(secret, "/metadata/namespace");
    let name = fields::text(secret, "/metadata/name");
    let label = |key: &str| secret["metadata"]["labels"][key].as_str().unwrap_or_default();
    // Another master's clock may be past midnight already.
    let [today, tomorrow] = [0, 24].map(|hours| {
        (Timestamp::now() + SignedDuration::from_hours(hours)).strftime("%Y-%m-%d").to_string()
    });
    if label(LAST_USED) != today && label(LAST_USED) != tomorrow {
        let writing = Box::pin(write(storage, namespace, name, &today));
        let result = tokio::time::timeout(WRITE_TIMEOUT, writing).await;
        if !matches!(result, Ok(Ok(()))) {
            tracing::debug!(namespace, secret = name, ?result, "use of a token not recorded");
        }
    }
    if label(INVALID_SINCE).is_empty() {
        return Ok(());
    }
    Err(AuthenticationError::Invalid(format!(
        "the token in secret {namespace}/{name} has been marked invalid by the label {INVALID_SINCE}"
    )))
}

/// Writes to the store directly: a webhook that rejects the label would let the token look unused.
async fn write(
    storage: &storage::Shared,
    namespace: &str,
    name: &str,
    today: &str,
) -> Result<(), storage::Error> {
    let key = keys::object(&keys::folder("", "secrets"), namespace, name);
    loop {
        let Some(item) = storage.get_local(&key).await?.item else { return Ok(()) };
        let Ok(mut secret) = document::decode(&item.value, item.revision) else { return Ok(()) };
        if secret["metadata"]["labels"][LAST_USED] == today {
            return Ok(());
        }
        secret["metadata"]["labels"][LAST_USED] = today.into();
        let mut txn = Txn::default();
        txn.compares.push(Compare::Revision(key.clone(), item.revision));
        txn.puts.push((key.clone(), document::encode(&secret), item.lease));
        if !matches!(storage.txn(txn).await?, storage::Outcome::Failed(_)) {
            return Ok(());
        }
    }
}
