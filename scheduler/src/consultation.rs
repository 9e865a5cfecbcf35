//! Asks extenders about Pods, in the protocol of `k8s.io/kube-scheduler/extender/v1`.
//!
//! A cycle runs under the scheduler's lock and can't wait for the network. So the feasible nodes are
//! collected first, the extenders are asked without the lock, and the cycle then runs on the current
//! cluster, with their answers as one more filter and score.

use crate::{
    cluster::Cluster,
    cycle::search,
    extender::{Advice, Answers, Extender, field},
    framework::{DisruptionBudget, Listers, Verdict},
    pod_info::PodInfo,
    preemption::{Candidate, select_victims},
};
use k8s_openapi::api::core::v1::Node;
use serde_json::{Map, Value, json};
use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

/// Extenders score from 0 to 10, plugins to 100.
const SCORE_FACTOR: i64 = 10;
/// Upstream accepts scores above 10, and Stork gives them. This limit only prevents an overflow.
const MAX_SCORE: i64 = 1 << 20;
/// Maximum number of nodes with victims that extenders are asked about.
const MAX_CANDIDATES: usize = 100;

/// The questions that precede one cycle.
pub(crate) struct Consultation(Vec<Question>);

struct Question {
    pod: Arc<PodInfo>,
    extenders: Vec<Arc<Extender>>,
    feasible: BTreeMap<String, Arc<Node>>,
    /// Possible preemptions by node, each with all Pods of the node.
    candidates: BTreeMap<String, (Candidate, Vec<Arc<PodInfo>>)>,
}

impl Consultation {
    /// `None` if no extender is interested in any of the Pods.
    pub(crate) fn prepare(
        cluster: &Cluster,
        pods: &[Arc<PodInfo>],
        listers: Listers,
        budgets: &dyn Fn() -> Vec<DisruptionBudget>,
        start: &mut usize,
    ) -> Option<Self> {
        let mut questions = Vec::new();
        for pod in pods {
            let all = cluster.profiles.extenders.iter();
            let extenders: Vec<_> = all.filter(|one| one.is_interested_in(pod)).cloned().collect();
            if extenders.is_empty() {
                continue;
            }
            let (snapshot, nominations) =
                (cluster.snapshot(pod, listers), cluster.cache.nominations());
            let (mut nodes, fit_error) = search(pod, &snapshot, nominations, None, start);
            if let nominated @ Some(_) = nominations.node(&pod.uid) {
                nodes.extend(search(pod, &snapshot, nominations, nominated, start).0);
            }
            let feasible = nodes
                .iter()
                .filter_map(|one| Some((one.name.clone(), one.node.clone()?)))
                .collect();
            let mut candidates = BTreeMap::new();
            if extenders.iter().any(|one| !one.settings.preempt_verb.is_empty()) {
                let budgets = budgets();
                let full = fit_error
                    .nodes
                    .iter()
                    .filter(|one| matches!(one.verdict, Verdict::Unschedulable(_)));
                let found = full.filter_map(|one| {
                    let found =
                        select_victims(pod, &snapshot, one.node, nominations, &budgets).ok()?;
                    Some((one.node.name.clone(), (found, one.node.pods.clone())))
                });
                candidates.extend(found.take(MAX_CANDIDATES));
            }
            questions.push(Question { pod: pod.clone(), extenders, feasible, candidates });
        }
        (!questions.is_empty()).then_some(Self(questions))
    }

    pub(crate) async fn run(self) -> Answers {
        let mut answers = Answers::default();
        // After a failure the other Pods don't wait for the timeout, too.
        let mut error = None;
        for mut question in self.0 {
            let mut advice = Advice::default();
            if error.is_none() {
                error = question.ask(&mut advice).await.err();
            }
            answers.0.insert(question.pod.uid.clone(), Advice { error: error.clone(), ..advice });
        }
        answers
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

impl Question {
    async fn ask(&mut self, advice: &mut Advice) -> Result<(), String> {
        let extenders = std::mem::take(&mut self.extenders);
        let ignore =
            |one: &Extender, error| if one.settings.ignorable { Ok(()) } else { Err(error) };
        for one in &extenders {
            self.filter(one, advice).await.or_else(|error| ignore(one, error))?;
        }
        advice.nodes.extend(self.feasible.keys().map(|name| (name.clone(), Ok(0))));
        for one in &extenders {
            self.prioritize(one, advice).await;
            self.preempt(one, advice).await.or_else(|error| ignore(one, error))?;
        }
        Ok(())
    }

    fn about_nodes(&self, extender: &Extender) -> Value {
        if extender.settings.node_cache_capable {
            let names = Vec::from_iter(self.feasible.keys());
            return json!({"Pod": self.pod.pod, "Nodes": null, "NodeNames": names});
        }
        let nodes = json!({"metadata": {}, "items": Vec::from_iter(self.feasible.values())});
        json!({"Pod": self.pod.pod, "Nodes": nodes, "NodeNames": null})
    }

    async fn filter(&mut self, extender: &Extender, advice: &mut Advice) -> Result<(), String> {
        let settings = &extender.settings;
        if settings.filter_verb.is_empty() || self.feasible.is_empty() {
            return Ok(());
        }
        let answer = extender.call(&settings.filter_verb, &self.about_nodes(extender)).await?;
        let accepted: HashSet<&str> = match field(&answer, "NodeNames") {
            Value::Array(names) if settings.node_cache_capable => {
                names.iter().filter_map(Value::as_str).collect()
            }
            _ => {
                let nodes = items(field(field(&answer, "Nodes"), "items"));
                nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect()
            }
        };
        for name in self.feasible.keys().filter(|name| !accepted.contains(name.as_str())) {
            let lists = ["FailedAndUnresolvableNodes", "FailedNodes"];
            let reason = lists.iter().find_map(|list| field(&answer, list)[name].as_str());
            advice.nodes.insert(
                name.clone(),
                Err(reason.unwrap_or("node(s) were rejected by an extender").into()),
            );
        }
        self.feasible.retain(|name, _| accepted.contains(name.as_str()));
        Ok(())
    }

    /// A failure only costs the extender's scores.
    async fn prioritize(&self, extender: &Extender, advice: &mut Advice) {
        let settings = &extender.settings;
        if settings.prioritize_verb.is_empty() || self.feasible.len() < 2 {
            return;
        }
        let answer = extender
            .call(&settings.prioritize_verb, &self.about_nodes(extender))
            .await
            .unwrap_or_default();
        let scores = items(&answer)
            .iter()
            .filter_map(|one| field(one, "Host").as_str().zip(field(one, "Score").as_i64()));
        for (node, score) in BTreeMap::from_iter(scores) {
            if let Some(Ok(sum)) = advice.nodes.get_mut(node) {
                *sum +=
                    score.clamp(-MAX_SCORE, MAX_SCORE) * SCORE_FACTOR * i64::from(settings.weight);
            }
        }
    }

    async fn preempt(&mut self, extender: &Extender, advice: &mut Advice) -> Result<(), String> {
        let settings = &extender.settings;
        if settings.preempt_verb.is_empty() {
            return Ok(());
        }
        if self.candidates.is_empty() || !self.feasible.is_empty() {
            advice.victims = Some(Default::default());
            return Ok(());
        }
        let is_brief = settings.node_cache_capable;
        let pod =
            |one: &Arc<PodInfo>| if is_brief { json!({"UID": one.uid}) } else { json!(one.pod) };
        let nodes = Map::from_iter(self.candidates.iter().map(|(node, (one, _))| {
            let pods = Vec::from_iter(one.victims.iter().map(pod));
            (node.clone(), json!({"Pods": pods, "NumPDBViolations": one.budget_violations}))
        }));
        let key = if is_brief { "NodeNameToMetaVictims" } else { "NodeNameToVictims" };
        let answer = extender
            .call(&settings.preempt_verb, &json!({"Pod": self.pod.pod, key: nodes}))
            .await?;
        let allowed = advice.victims.insert(Default::default());
        self.candidates.retain(|node, (one, all)| {
            let pods = items(field(&field(&answer, "NodeNameToMetaVictims")[node], "Pods"));
            let uids: Vec<String> = pods
                .iter()
                .filter_map(|pod| Some(field(pod, "UID").as_str()?.to_owned()))
                .collect();
            // The victims include the members of their groups on other nodes.
            let find = |uid: &String| one.victims.iter().chain(&*all).find(|pod| pod.uid == *uid);
            one.victims = uids.iter().filter_map(find).cloned().collect();
            allowed.insert(node.clone(), uids);
            !one.victims.is_empty()
        });
        Ok(())
    }
}
