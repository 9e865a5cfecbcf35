//! Fencing of elected components. The header `trireme-fence` names a Lease, its holder and its term; they are
//! compared in the transaction of the write. A former leader's writes are therefore rejected, however late they
//! arrive.

use api::status::Status;
use client::FENCE;
use http::HeaderMap;

use crate::storage::{Compare, keys};

/// Value of the fence key during a holder's term.
pub(crate) fn term(holder: &str, transitions: i64) -> String {
    format!("{holder};{transitions}")
}

/// Comparison for the fence of a request.
pub(crate) fn compare(headers: &HeaderMap) -> Result<Option<Compare>, Status> {
    let Some(value) = headers.get(FENCE) else { return Ok(None) };
    let bad =
        || Status::bad_request("Trireme-Fence must be <namespace>/<name>;<holder>;<transitions>");
    let text = value.to_str().map_err(|_| bad())?;
    let (lease, rest) = text.split_once(';').ok_or_else(bad)?;
    let (holder, transitions) = rest.rsplit_once(';').ok_or_else(bad)?;
    let (namespace, name) = lease.split_once('/').ok_or_else(bad)?;
    let transitions = transitions.parse().map_err(|_| bad())?;
    Ok(Some(Compare::Value(keys::fence(namespace, name), term(holder, transitions).into())))
}

/// Error for a write whose fence is outdated.
pub(crate) fn broken(headers: &HeaderMap) -> Status {
    let text = headers.get(FENCE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let lease = text.split(';').next().unwrap_or_default();
    let message = format!("the lease {lease} is no longer held in the term that this write names");
    Status::new(409, "Conflict", &message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fence_compares_holder_and_transitions() {
        let mut headers = HeaderMap::new();
        assert_eq!(compare(&headers).expect("no fence"), None);
        headers.insert(FENCE, "kube-system/scheduler;host-1;7".parse().expect("a header"));
        let key = keys::fence("kube-system", "scheduler");
        let wanted = Compare::Value(key, "host-1;7".into());
        assert_eq!(compare(&headers).expect("a fence"), Some(wanted));
        headers.insert(FENCE, "nonsense".parse().expect("a header"));
        assert!(compare(&headers).is_err());
    }
}
