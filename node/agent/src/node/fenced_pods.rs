//! The node's decisions about self-fencing, and the [`Promise`] that follows from them.
//!
//! A container is bound to the Lease, or not, for life. After an upgrade or a change of settings,
//! running containers may therefore contradict the decision about their Pod:
//!
//! * One that should be bound and is not keeps its Pod out of the promise.
//! * One that is bound and should not be suspends the whole promise. All shims read one term, so
//!   only an unlimited one keeps that container alive.

use crate::config::Config;
use client::self_fencing::Promise;
use std::collections::BTreeMap;

/// Decision about one Pod.
#[derive(Clone, Debug)]
pub(crate) struct Decision {
    pub(crate) is_fenced: bool,
    /// Whether the Pod's annotation requests it, which masters may read differently later.
    pub(crate) is_requested: bool,
    /// Ids of running containers that contradict `is_fenced`.
    pub(crate) contradicting: Vec<String>,
}

impl Decision {
    /// Entry in [`Promise::pods`]; `None` where the default is right.
    fn entry(&self, by_default: bool) -> Option<bool> {
        let is_covered = self.is_fenced && self.contradicting.is_empty();
        (is_covered != by_default || is_covered && self.is_requested).then_some(is_covered)
    }
}

#[derive(Default)]
pub(crate) struct FencedPods {
    /// Decisions by uid, each with the first `version` whose promise agrees with it.
    decisions: BTreeMap<String, (Decision, u64)>,
    /// Number of decisions that have changed the promise.
    pub(crate) version: u64,
    /// Whether the Pods that an earlier agent has started are all decided.
    pub(crate) is_complete: bool,
}

impl FencedPods {
    /// Whether a Pod is fenced, and the version of the promise from which masters know that.
    pub(crate) fn get(&self, uid: &str) -> Option<(bool, u64)> {
        self.decisions.get(uid).map(|(decision, version)| (decision.is_fenced, *version))
    }

    /// Adds a decision unless the Pod has one; returns the one that counts, like [`Self::get`].
    pub(crate) fn add(&mut self, config: &Config, uid: &str, decision: Decision) -> (bool, u64) {
        let (decision, version) = self.decisions.entry(uid.to_owned()).or_insert_with(|| {
            if decision.entry(config.fences_by_default()).is_none() {
                return (decision, 0);
            }
            self.version += 1;
            (decision, self.version)
        });
        (decision.is_fenced, *version)
    }

    pub(crate) fn remove(&mut self, uid: &str) {
        self.decisions.remove(uid);
    }

    /// Drops the contradicting containers of a Pod that no longer run.
    pub(crate) fn retain_running(&mut self, uid: &str, runs: impl Fn(&str) -> bool) {
        if let Some((decision, _)) = self.decisions.get_mut(uid) {
            decision.contradicting.retain(|id| runs(id));
        }
    }

    pub(crate) fn promise(&self, config: &Config) -> Option<Promise> {
        let (timeout, by_default) = (config.self_fencing()?, config.fences_by_default());
        let mut pods = BTreeMap::new();
        for (uid, (decision, _)) in &self.decisions {
            if !decision.is_fenced && !decision.contradicting.is_empty() {
                return None;
            }
            pods.extend(decision.entry(by_default).map(|is_covered| (uid.clone(), is_covered)));
        }
        (by_default || !pods.is_empty()).then_some(Promise { timeout, by_default, pods })
    }
}
