//! Scheduling cycles without an API server; the messages are those of upstream's scheduler.

use super::*;
use crate::testing::{Fixed, asking, config, fixed, node, pod, sized};
use client::selector::Selector;
use serde_json::{Value, json};

struct Script {
    state: State,
    now: Instant,
    budgets: Vec<(i32, Value)>,
}

impl Script {
    fn new(nodes: Vec<Arc<Node>>) -> Self {
        let mut script = Self { state: State::new(config()), now: Instant::now(), budgets: vec![] };
        for node in nodes {
            script.state.set_node(node, script.now);
        }
        script
    }

    fn add(&mut self, pod: Arc<Pod>) {
        self.state.set_pod(pod, self.now);
    }

    /// Schedules one Pod and returns the outcome as text.
    fn step(&mut self) -> String {
        let budgets = self.budgets.clone();
        let read = || {
            let one = |(allowed, selector): &(i32, Value)| DisruptionBudget {
                namespace: "ns".into(),
                selector: Selector::compile(Some(
                    &serde_json::from_value(selector.clone()).unwrap(),
                )),
                allowed: *allowed,
            };
            budgets.iter().map(one).collect()
        };
        match self.state.schedule_one(fixed(&Fixed(None)), &read, self.now) {
            Some(Outcome::Bind { info, node, .. }) => format!("{} to {node}", info.name),
            Some(Outcome::Unschedulable { info, message, victims, .. }) => {
                let victims: Vec<_> = victims.iter().map(|one| one.name.as_str()).collect();
                format!("{}: {message} {}", info.name, victims.join(",")).trim_end().to_owned()
            }
            _ => "nothing".into(),
        }
    }
}

fn small(name: &str, cpu: &str) -> Arc<Node> {
    sized(name, json!({}), json!({}), json!({"cpu": cpu, "memory": "8Gi", "pods": "110"}))
}

fn on(node: &str, priority: i32) -> Value {
    json!({"nodeName": node, "priority": priority})
}

#[test]
fn without_nodes_a_pod_waits_for_the_first_one() {
    let mut script = Script::new(vec![]);
    script.add(pod("p", json!({})));
    assert_eq!(script.step(), "p: no nodes available to schedule pods");
    assert_eq!(script.step(), "nothing");
    script.state.set_node(node("n1", json!({}), json!({})), script.now);
    assert_eq!(script.step(), "p to n1");
}

#[test]
fn assumed_pods_use_the_resources_of_their_node() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "1500m", json!({})));
    script.add(asking("b", "1", json!({})));
    assert_eq!(script.step(), "a to n1");
    assert_eq!(
        script.step(),
        "b: 0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are available: \
         1 No preemption victims found for incoming pod."
    );
}

#[test]
fn a_rejected_binding_frees_the_node_again() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "2", json!({})));
    let info = Arc::new(PodInfo::new(asking("a", "2", json!({}))));
    assert_eq!(script.step(), "a to n1");
    script.state.binding_failed(&info, true, script.now);
    assert_eq!(script.step(), "nothing", "the Pod is in back-off after the error");
    script.now += std::time::Duration::from_secs(1);
    assert_eq!(script.step(), "a to n1");
}

#[test]
fn a_late_event_about_an_assumed_pod_does_not_schedule_it_twice() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "1", json!({})));
    assert_eq!(script.step(), "a to n1");
    script.state.binding_succeeded("a");
    script.add(asking("a", "1", json!({})));
    assert_eq!(script.step(), "nothing");
    script.add(asking("a", "1", on("n1", 0)));
    assert_eq!(script.step(), "nothing");
    assert_eq!(script.state.cluster.cache.node("n1").unwrap().requested.milli_cpu, 1000);
}

#[test]
fn finished_pods_use_no_resources() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "2", on("n1", 0)));
    script.add(asking("b", "2", json!({})));
    assert!(script.step().starts_with("b: 0/1"));
    let mut done = (*asking("a", "2", on("n1", 0))).clone();
    done.status.get_or_insert_default().phase = Some("Succeeded".into());
    script.add(Arc::new(done));
    assert_eq!(script.step(), "b to n1");
}

#[test]
fn pods_of_other_schedulers_are_ignored() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(pod("p", json!({"schedulerName": "nobody"})));
    assert_eq!(script.step(), "nothing");
}

#[test]
fn a_new_node_label_makes_a_waiting_pod_schedulable() {
    let mut script = Script::new(vec![node("n1", json!({}), json!({}))]);
    script.add(pod("p", json!({"nodeSelector": {"x": "y"}})));
    assert_eq!(
        script.step(),
        "p: 0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector. \
         preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
    );
    script.state.set_node(node("n1", json!({"x": "z"}), json!({})), script.now);
    assert_eq!(script.step(), "nothing");
    script.state.set_node(node("n1", json!({"x": "y"}), json!({})), script.now);
    assert_eq!(script.step(), "p to n1");
}

#[test]
fn pods_of_a_daemon_set_are_bound_to_the_node_in_their_affinity() {
    let mut script = Script::new(vec![small("n1", "2"), small("n2", "2")]);
    let pinned = json!({"affinity": {"nodeAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
            {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n2"]}]}]}}}});
    script.add(asking("a", "2", pinned.clone()));
    assert_eq!(script.step(), "a to n2");
    script.add(asking("b", "1", pinned));
    assert!(script.step().contains("1 node(s) didn't satisfy plugin(s) [NodeAffinity]"));
}

#[test]
fn preemption_selects_the_least_important_victims() {
    let mut script = Script::new(vec![small("n1", "2"), small("n2", "2")]);
    script.add(asking("nine1", "1", on("n1", 9)));
    script.add(asking("five", "1", on("n1", 5)));
    script.add(asking("nine2", "1", on("n2", 9)));
    script.add(asking("one", "1", on("n2", 1)));
    script.add(asking("urgent", "2", json!({"priority": 1000})));
    assert_eq!(
        script.step(),
        "urgent: 0/2 nodes are available: 2 Insufficient cpu. preemption: found a potential \
         placement for pod on node n2, preempting 2 victims nine2,one"
    );
}

#[test]
fn preemption_evicts_only_as_many_pods_as_needed() {
    let mut script = Script::new(vec![small("n1", "3")]);
    for (name, priority) in [("v1", 1), ("v2", 2), ("v3", 3)] {
        script.add(asking(name, "1", on("n1", priority)));
    }
    script.add(asking("urgent", "1", json!({"priority": 1000})));
    assert!(script.step().ends_with("preempting 1 victims v1"));
}

#[test]
fn a_nominated_pod_keeps_its_node_against_lower_priorities() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("victim", "2", on("n1", 10)));
    script.add(asking("urgent", "2", json!({"priority": 1000})));
    assert!(script.step().ends_with("preempting 1 victims victim"));
    script.add(asking("middle", "2", json!({"priority": 20})));
    assert_eq!(
        script.step(),
        "middle: 0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are \
         available: 1 Insufficient cpu."
    );
    script.state.remove_pod(asking("victim", "2", on("n1", 10)), script.now);
    assert_eq!(script.step(), "urgent to n1");
    assert!(script.step().starts_with("middle: 0/1"));
}

#[test]
fn preemption_prefers_victims_without_a_disruption_budget() {
    let mut script = Script::new(vec![small("n1", "2"), small("n2", "2")]);
    script.budgets.push((0, json!({"matchLabels": {"g": "y"}})));
    let protected = json!({"nodeName": "n1", "priority": 10, "labels": {"g": "y"}});
    script.add(asking("protected", "2", protected));
    script.add(asking("open", "2", on("n2", 20)));
    script.add(asking("urgent", "2", json!({"priority": 1000})));
    assert!(script.step().ends_with("victims open"));
}

#[test]
fn pods_of_equal_priority_are_no_victims() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "2", on("n1", 10)));
    script.add(asking("late", "1", json!({"priority": 10})));
    assert!(script.step().ends_with("1 No preemption victims found for incoming pod."));
}

#[test]
fn the_preemption_policy_never_is_respected() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "2", on("n1", 10)));
    script.add(asking("b", "1", json!({"priority": 50, "preemptionPolicy": "Never"})));
    assert!(script.step().ends_with("preemption: not eligible due to preemptionPolicy=Never."));
}

#[test]
fn preemption_does_not_help_if_the_request_exceeds_the_node() {
    let mut script = Script::new(vec![small("n1", "2")]);
    script.add(asking("a", "1", on("n1", 1)));
    script.add(asking("d", "3", json!({"priority": 1000})));
    assert_eq!(
        script.step(),
        "d: 0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are available: \
         1 Preemption is not helpful for scheduling."
    );
}
