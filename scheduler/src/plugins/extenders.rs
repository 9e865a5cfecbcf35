//! Applies the answers of extenders as a filter and a score, and lets an extender bind its Pods.

use crate::{
    event::Event,
    extender::{Advice, Answers, Extender},
    framework::{
        Failure, Handle, Plugin, PreFilter, Profile, Remedy, Scorer, Snapshot, Stage, Verdict,
    },
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use futures::future::BoxFuture;
use serde_json::json;
use std::{sync::Arc, time::Duration};

pub(crate) const NAME: &str = "Extenders";
/// No event tells when an extender would answer differently.
const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Extenders {
    all: Vec<Arc<Extender>>,
}

/// Enables the plugin, which has the index `at`.
pub(crate) fn enable(profile: &mut Profile, at: usize, extenders: &[Arc<Extender>]) {
    profile.plugins[at].plugin = Box::new(Extenders { all: extenders.to_vec() });
    profile.plugins[at].weight = 1;
    profile.stages[Stage::Filter as usize].push(at);
    for stage in [Stage::PostFilter, Stage::Score, Stage::Bind] {
        profile.stages[stage as usize].insert(0, at);
    }
}

impl Plugin for Extenders {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        let Some(advice) = Advice::about(pod, snapshot.data) else {
            // A Pod may join a gang while the extenders answer about the other members.
            let is_late = snapshot.data.get::<Answers>().is_some_and(|all| !all.0.is_empty())
                && self.all.iter().any(|one| one.is_interested_in(pod));
            let verdict = Verdict::unresolvable("extenders were not asked about the pod yet");
            return if is_late { PreFilter::Reject(verdict) } else { PreFilter::Skip };
        };
        let rejection = |reason: &String| Verdict::Unresolvable(vec![reason.clone().into()]);
        if let Some(error) = &advice.error {
            return PreFilter::Reject(rejection(error));
        }
        let is_hypothetical = snapshot.is_hypothetical();
        PreFilter::Check(Box::new(move |node: &NodeInfo| match advice.nodes.get(&node.name) {
            Some(Err(reason)) => rejection(reason),
            None if !is_hypothetical => {
                Verdict::unresolvable("node(s) were not offered to the extenders")
            }
            _ => Verdict::Pass,
        }))
    }

    /// Nothing is preempted after an error, or while a node fits that the extenders haven't seen.
    fn post_filter(&self, pod: &PodInfo, snapshot: &Snapshot, failure: &Failure) -> Option<Remedy> {
        let advice = Advice::about(pod, snapshot.data)?;
        let mut rejected = failure.fit_error.nodes.iter().filter(|one| one.plugin == NAME);
        let has_unseen = rejected.any(|one| !advice.nodes.contains_key(&one.node.name));
        (has_unseen || advice.error.is_some()).then(Remedy::default)
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        Some(Box::new(Advice::about(pod, snapshot.data)?))
    }

    fn bind<'a>(
        &self,
        _handle: &'a Handle,
        pod: &'a PodInfo,
        node: &'a str,
    ) -> Option<BoxFuture<'a, Result<(), client::Error>>> {
        let binder = self.all.iter().find(|one| !one.settings.bind_verb.is_empty()).cloned();
        let binder = binder.filter(|one| one.is_interested_in(pod))?;
        let body = json!({
            "PodName": pod.name, "PodNamespace": pod.namespace, "PodUID": pod.uid, "Node": node,
        });
        Some(Box::pin(async move {
            let answer = binder.call(&binder.settings.bind_verb, &body).await;
            answer.map(drop).map_err(|error| client::Error::refused(500, "InternalError", &error))
        }))
    }

    fn retry_after(&self, _pod: &PodInfo, _view: &Snapshot) -> Option<Duration> {
        Some(RETRY_DELAY)
    }

    fn queueing_hint(&self, event: &Event, _pod: &PodInfo) -> bool {
        matches!(event, Event::PodRemoved(_)) || event.changes_topology()
    }
}

impl Scorer for &Advice {
    fn score(&self, node: &NodeInfo) -> i64 {
        self.nodes.get(&node.name).and_then(|score| score.as_ref().ok()).copied().unwrap_or(0)
    }
}
