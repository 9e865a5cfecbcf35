//! Check that no deposed leader writes.
//!
//! Objects don't name the process that wrote them, so there are three signs. The Lease of a component returns to an
//! earlier term. An API server accepts a write with the fence of an ended term, which the drill sends itself. Or the
//! revisions of acknowledged writes fork.

use crate::error::{Result, retry};
use crate::masters::{Masters, full_name};
use crate::report::{Check, CheckReport};
use crate::target::Role;
use client::{Client, Kind};
use http::Method;
use k8s_openapi::api::{coordination::v1::Lease, core::v1::ConfigMap};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;

/// Roles with a Lease in `kube-system`.
pub(crate) const LEASES: [(Role, &str); 2] =
    [(Role::Scheduler, "kube-scheduler"), (Role::Controllers, "kube-controller-manager")];

#[derive(Default)]
pub(crate) struct Terms {
    /// Transitions and holder, by the UID of the Lease.
    current: BTreeMap<Option<String>, (i32, String)>,
    /// Fences of ended terms that have not been tried.
    untried: Vec<String>,
    ended: usize,
    rejected: usize,
    violations: Vec<String>,
    pub doubt: Option<String>,
}

impl Terms {
    pub(crate) fn observe(&mut self, lease: &Lease) {
        let spec = lease.spec.clone().unwrap_or_default();
        let (term, holder) =
            (spec.lease_transitions.unwrap_or(0), spec.holder_identity.unwrap_or_default());
        if holder.is_empty()
            || !LEASES.iter().any(|(_, name)| lease.metadata.name.as_deref() == Some(name))
        {
            return;
        }
        let Some((old_term, old_holder)) =
            self.current.insert(lease.metadata.uid.clone(), (term, holder.clone()))
        else {
            return;
        };
        let name = full_name(&lease.metadata);
        if term > old_term {
            self.ended += 1;
            self.untried.push(format!("{name};{old_holder};{old_term}"));
        } else if term < old_term || holder != old_holder {
            self.violations.push(format!("{holder} wrote Lease {name} for term {term}, while {old_holder} had term {old_term}"));
        }
    }

    pub(crate) fn report(&self, forks: Vec<String>) -> CheckReport {
        let mut evidence = "one order of revisions".to_owned();
        for (count, text) in
            [(self.ended, "takeovers of Leases"), (self.rejected, "late writes rejected")]
        {
            if count > 0 {
                evidence += &format!(", {count} {text}");
            }
        }
        CheckReport::new(
            Check::DeposedLeader,
            evidence,
            self.violations.iter().cloned().chain(forks),
        )
        .doubted(self.doubt.clone())
    }
}

/// Whether a write with a fence is accepted.
async fn accepts(client: &Client, namespace: &str, fence: &str) -> Result<bool> {
    let (client, path) =
        (client.fenced(fence.to_owned()), ConfigMap::resource().collection(namespace));
    let object = json!({"metadata": {"generateName": "late-write-"}});
    let request = || async {
        match client.request(Method::POST, &path, Some(&object)).await {
            Err(error) if error.is_conflict() || error.code() == 400 => Ok(false),
            other => other.map(|_| true),
        }
    };
    retry("sending a late write", request).await
}

/// Writes as each deposed leader would, at each API server that has fences.
pub(crate) async fn try_late_writes(
    terms: &Mutex<Terms>,
    masters: &Masters,
    namespace: &str,
) -> Result<()> {
    let fences = std::mem::take(&mut terms.lock().untried);
    for (host, client) in masters.clients.iter() {
        // Upstream's API server ignores the header.
        if fences.is_empty() || accepts(client, namespace, "malformed").await? {
            continue;
        }
        let host = host.as_deref().unwrap_or("the API server");
        for fence in &fences {
            match accepts(client, namespace, fence).await? {
                true => terms
                    .lock()
                    .violations
                    .push(format!("{host} accepted a write of the ended term {fence}")),
                false => terms.lock().rejected += 1,
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_changes_its_holder_only_with_a_new_term() {
        let violations = |last: (&str, i32)| {
            let mut terms = Terms::default();
            for (holder, term) in [("a", 1), ("", 1), ("b", 2), last] {
                let spec = json!({"holderIdentity": holder, "leaseTransitions": term});
                terms.observe(
                    &serde_json::from_value(
                        json!({"metadata": {"name": "kube-scheduler"}, "spec": spec}),
                    )
                    .unwrap(),
                );
            }
            terms.report(Vec::new()).violations.len()
        };
        assert_eq!([("b", 2), ("a", 3), ("a", 1), ("a", 2)].map(violations), [0, 0, 1, 1]);
    }
}
