//! State of the scheduler: reacts to changes of the cluster, and schedules the next Pod.
//! Synchronous, without I/O.

use crate::{
    backfill::{line::Line, planner},
    cluster::Cluster,
    config::Config,
    consultation::Consultation,
    cycle::select_node,
    diagnosis::FitError,
    event::Event,
    extender::Answers,
    framework::{
        DisruptionBudget, Failure, Listers, Nomination, Remedy, Reserved, Snapshot, Stage, Write,
    },
    gang::{self, cycle::Decision, groups::Groups, placement::Request},
    lock::Lock,
    metrics::METRICS,
    plugins::extenders,
    pod_info::PodInfo,
    profiles::Profiles,
    queue::Queue,
    timing::Timing,
};
use client::selector::Labels;
use k8s_openapi::api::core::v1::{Node, Pod};
use std::{sync::Arc, time::Duration};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Result of a scheduling cycle, to be written to the API server.
pub(crate) enum Outcome {
    /// The Pod can be bound. It is already assumed on the node.
    Bind {
        info: Arc<PodInfo>,
        node: String,
        /// Volumes and devices to bind first.
        reserved: Reserved,
    },
    Unschedulable {
        info: Arc<PodInfo>,
        message: String,
        /// Node that the Pod is nominated for.
        nominated: Option<String>,
        /// Pods to evict.
        victims: Vec<Arc<PodInfo>>,
        /// Pods of lower priority that lose their nomination.
        displaced: Vec<Arc<PodInfo>>,
        write: Option<Write>,
    },
    /// The cycle of a gang, whose stand-in is `info`.
    Gang { info: Arc<PodInfo>, decision: Decision },
    /// Extenders have to answer before the cycle of this Pod, and of any other.
    Consult { info: Arc<PodInfo>, consultation: Consultation },
}

impl Outcome {
    /// The Pod that was scheduled.
    pub(crate) fn info(&self) -> &PodInfo {
        match self {
            Self::Bind { info, .. }
            | Self::Consult { info, .. }
            | Self::Gang { info, .. }
            | Self::Unschedulable { info, .. } => info,
        }
    }
}

/// Result of a cycle that found no node.
struct Rejection {
    /// Its message is the complete one.
    remedy: Remedy,
    plugins: Vec<&'static str>,
    retry_after: Option<Duration>,
}

impl Rejection {
    fn new(pod: &PodInfo, snapshot: &Snapshot, fit_error: &FitError, remedy: Remedy) -> Self {
        let plugins = fit_error.plugins();
        let rejecting = snapshot.profile.plugins.iter().filter(|one| plugins.contains(&one.name));
        let retry_after = rejecting.filter_map(|one| one.plugin.retry_after(pod, snapshot)).min();
        let remedy = Remedy { message: fit_error.message(&remedy.message), ..remedy };
        Self { remedy, plugins, retry_after }
    }
}

/// Cluster and queue.
pub(crate) struct State {
    pub(crate) cluster: Cluster,
    pub(crate) queue: Queue,
    /// Index of the node at which the next search begins.
    start: usize,
    /// Uid of the Pod about which extenders have just answered.
    consulted: Option<(String, Answers)>,
}

impl State {
    pub(crate) fn new(config: Config) -> Self {
        let profiles = Arc::new(Profiles::standard(&config));
        Self {
            queue: Queue::new(profiles.clone()),
            cluster: Cluster::new(profiles),
            start: 0,
            consulted: None,
        }
    }

    /// Replaces the profiles. All unbound Pods have to be set again afterwards.
    pub(crate) fn configure(&mut self, profiles: Arc<Profiles>) {
        self.queue.configure(profiles.clone());
        self.cluster.profiles = profiles;
    }

    /// Handles a new or changed Pod.
    pub(crate) fn set_pod(&mut self, pod: Arc<Pod>, now: Instant) {
        self.set_pod_info(Arc::new(PodInfo::new(pod)), now);
    }

    /// As [`Self::set_pod`], with the precomputed values.
    pub(crate) fn set_pod_info(&mut self, info: Arc<PodInfo>, now: Instant) {
        if gang::cycle::holds_back(&mut self.cluster, &info) {
            planner::dequeue(&mut self.cluster, &mut self.queue, &info.uid);
        } else if info.is_finished() {
            self.pod_removed(&info, now);
        } else if info.node_name().is_some() {
            self.pod_bound(info, now);
        } else if info.terminating || self.cluster.profiles.find(&info).is_none() {
            planner::dequeue(&mut self.cluster, &mut self.queue, &info.uid);
            self.cluster.cache.nominate(&info, None);
        } else if !self.cluster.cache.is_placed(&info.uid) {
            if info.nominated_node().is_some() {
                self.cluster.cache.nominate(&info, info.nominated_node());
            }
            planner::enqueue(&mut self.cluster, &mut self.queue, info, now);
        }
    }

    fn pod_bound(&mut self, info: Arc<PodInfo>, now: Instant) {
        self.queue.remove_bound(&info.uid);
        self.cluster.data.get_mut::<Line>().leave(&info.uid);
        match self.cluster.cache.set_pod(info.clone()) {
            None => self.queue.handle_event(&Event::PodBound(&info), now),
            Some(old) => {
                self.queue.handle_event(&Event::PodChanged { old: &old, new: &info }, now);
            }
        }
    }

    pub(crate) fn remove_pod(&mut self, pod: Arc<Pod>, now: Instant) {
        let info = PodInfo::new(pod);
        if let Some(key) = &info.group {
            self.cluster.data.get_mut::<Groups>().touch(key).remove_pod(&info.uid);
        }
        self.pod_removed(&info, now);
    }

    fn pod_removed(&mut self, info: &PodInfo, now: Instant) {
        planner::dequeue(&mut self.cluster, &mut self.queue, &info.uid);
        if let Some(counted) = self.cluster.cache.remove_pod(&info.uid) {
            planner::room_freed(&self.cluster, &mut self.queue, now);
            self.queue.handle_event(&Event::PodRemoved(&counted), now);
        }
    }

    /// Handles a new or changed node.
    pub(crate) fn set_node(&mut self, node: Arc<Node>, now: Instant) {
        let name = node.metadata.name.clone().unwrap_or_default();
        let old = self.cluster.cache.set_node(node);
        let Some(new) = self.cluster.cache.node(&name) else { return };
        let event = match &old {
            Some(old) => Event::NodeChanged { old, new },
            None => Event::NodeAdded(new),
        };
        self.queue.handle_event(&event, now);
    }

    pub(crate) fn remove_node(&mut self, name: &str, now: Instant) {
        self.cluster.cache.remove_node(name);
        self.queue.handle_event(&Event::NodeRemoved, now);
    }

    /// Handles a new or changed namespace, or a deleted one if `labels` is `None`.
    pub(crate) fn set_namespace(&mut self, name: &str, labels: Option<Labels>, now: Instant) {
        if self.cluster.cache.set_namespace(name, labels) {
            self.queue.handle_event(&Event::NamespaceChanged, now);
        }
    }

    /// Runs the scheduling cycle of the next Pod; `None` if no Pod is ready.
    pub(crate) fn schedule_one(
        &mut self,
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
        now: Instant,
    ) -> Option<Outcome> {
        gang::cycle::sync(&mut self.cluster, &mut self.queue, now);
        planner::advance(&mut self.cluster, &mut self.queue, now);
        let consulted = self.consulted.take();
        let consulted =
            consulted.and_then(|(uid, answers)| Some((self.queue.get(&uid)?.clone(), answers)));
        if let Some((info, answers)) = consulted {
            *self.cluster.data.get_mut() = answers;
            let outcome = self.cycle(info, listers, budgets, now);
            *self.cluster.data.get_mut() = Answers::default();
            return Some(outcome);
        }
        let info = self.queue.pop(now)?;
        let pods = &gang::cycle::members(&self.cluster, &info);
        Some(match Consultation::prepare(&self.cluster, pods, listers, budgets, &mut self.start) {
            Some(consultation) => Outcome::Consult { info, consultation },
            None => self.cycle(info, listers, budgets, now),
        })
    }

    pub(crate) fn consulted(&mut self, info: &PodInfo, answers: Answers) {
        self.consulted = Some((info.uid.clone(), answers));
    }

    fn cycle(
        &mut self,
        info: Arc<PodInfo>,
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
        now: Instant,
    ) -> Outcome {
        // Level error: the span exists under every log filter.
        let _span = tracing::error_span!("scheduling_cycle", pod = info.key()).entered();
        if info.is_stand_in() {
            let (cluster, queue) = (&mut self.cluster, &mut self.queue);
            let decision = gang::cycle::Cycle { cluster, queue, stand_in: &info, budgets, now }
                .run(listers, &mut self.start);
            return Outcome::Gang { info, decision };
        }
        let mut rejection = match self.select(&info, listers, budgets) {
            Ok(node) => match self.cluster.reserve(&info, &node, listers) {
                Ok(reserved) => {
                    self.cluster.data.get_mut::<Line>().start(&info.uid);
                    return Outcome::Bind { info, node, reserved };
                }
                Err((plugin, verdict)) => {
                    let snapshot = self.cluster.snapshot(&info, listers);
                    let before = Some((plugin, verdict.reasons().to_vec()));
                    let fit_error =
                        FitError { total: snapshot.total(), before, ..FitError::default() };
                    Rejection::new(&info, &snapshot, &fit_error, Remedy::default())
                }
            },
            Err(rejection) => rejection,
        };
        self.queue.mark_unschedulable(&info.uid, &rejection.plugins, now);
        if let Some(delay) = rejection.retry_after {
            self.queue.retry_at(&info.uid, now + delay);
        }
        if !matches!(rejection.remedy.nomination, Nomination::Clear)
            || rejection.plugins.contains(&extenders::NAME)
        {
            self.cluster.data.get_mut::<Line>().stand_aside(&info.uid, now);
        } else if info.timing != Timing::default() {
            // Extenders were asked only about nodes that have room now.
            *self.cluster.data.get_mut() = Answers::default();
            let mut request = Request::new(vec![info.clone()], 1, listers);
            rejection.remedy.message +=
                &planner::reserve(&mut self.cluster, &mut self.queue, &info, &mut request, now);
        }
        self.nominate(info, rejection.remedy)
    }

    /// Selects a node for a Pod, or runs PostFilter.
    fn select(
        &mut self,
        info: &PodInfo,
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
    ) -> Result<String, Rejection> {
        let nominations = self.cluster.cache.nominations();
        let snapshot = self.cluster.snapshot(info, listers);
        let nominated = nominations.node(&info.uid);
        select_node(info, &snapshot, nominations, nominated, &mut self.start).map_err(|fit_error| {
            let (failure, begin) =
                (Failure { fit_error: &fit_error, nominations, budgets }, Instant::now());
            let mut plugins = snapshot.profile.at(Stage::PostFilter);
            let remedy = plugins
                .find_map(|one| one.plugin.post_filter(info, &snapshot, &failure))
                .unwrap_or_default();
            let preempts = matches!(remedy.nomination, Nomination::Preempt { .. });
            METRICS.stage(
                "PostFilter",
                if preempts { "Success" } else { "Unschedulable" },
                info,
                begin,
            );
            Rejection::new(info, &snapshot, &fit_error, remedy)
        })
    }

    /// Updates the nominations after PostFilter.
    fn nominate(&mut self, info: Arc<PodInfo>, remedy: Remedy) -> Outcome {
        let Remedy { message, nomination, write } = remedy;
        let cache = &mut self.cluster.cache;
        let (nominated, victims, displaced) = match nomination {
            Nomination::Preempt { node, victims } => {
                METRICS.preemption_victims.observe(victims.len() as f64);
                let displaced = cache.nominations().of_lower_priority(&info, &node);
                (Some(node), victims, displaced)
            }
            Nomination::Keep => {
                (cache.nominations().node(&info.uid).map(str::to_owned), vec![], vec![])
            }
            Nomination::Clear => (None, vec![], vec![]),
        };
        displaced.iter().for_each(|one| cache.nominate(one, None));
        cache.nominate(&info, nominated.as_deref());
        Outcome::Unschedulable { info, message, nominated, victims, displaced, write }
    }

    pub(crate) fn binding_succeeded(&mut self, uid: &str) {
        self.queue.remove_bound(uid);
    }

    /// Removes a Pod from its node whose binding was not written; queues it again if `retry`.
    pub(crate) fn binding_failed(&mut self, info: &Arc<PodInfo>, retry: bool, now: Instant) {
        if let Some(key) = &info.group {
            self.cluster.data.get_mut::<Groups>().touch(key);
        }
        if self.cluster.cache.forget_assumed(&info.uid) {
            self.queue.handle_event(&Event::PodRemoved(info), now);
        }
        if retry {
            self.queue.add_after_error(&info.uid, now);
        } else {
            self.queue.remove(&info.uid);
        }
    }
}

#[cfg(test)]
mod tests;

/// State shared by the handlers of the informers and the loop.
pub(crate) struct Shared {
    pub(crate) state: Lock<State>,
    /// Notified when the loop may have work.
    pub(crate) changed: Notify,
}
