//! Queue tests; the time is a parameter.

use super::*;
use crate::{
    node_info::NodeInfo,
    testing::{holding, info, node, pod, profiles},
};
use serde_json::json;

fn waiting(name: &str, priority: i32) -> Arc<PodInfo> {
    Arc::new(info(pod(name, json!({"priority": priority}))))
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn names(queue: &mut Queue, now: Instant) -> Vec<String> {
    std::iter::from_fn(|| queue.pop(now).map(|info| info.name.clone())).collect()
}

fn any_node() -> NodeInfo {
    holding(node("n", json!({}), json!({})), vec![])
}

#[test]
fn pods_are_ordered_by_priority_then_by_age() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    queue.add_or_update(waiting("low", 1), now);
    queue.add_or_update(waiting("late", 5), now + seconds(1));
    queue.add_or_update(waiting("early", 5), now);
    assert_eq!(names(&mut queue, now), ["early", "late", "low"]);
}

#[test]
fn a_pod_is_gated_until_its_gates_are_removed() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    let gated = pod("p", json!({"schedulingGates": [{"name": "example.com/a"}]}));
    queue.add_or_update(Arc::new(info(gated)), now);
    assert!(queue.pop(now).is_none());
    assert_eq!(queue.sizes(), [0, 0, 0, 1]);
    queue.add_or_update(Arc::new(info(pod("p", json!({})))), now);
    assert_eq!(names(&mut queue, now), ["p"]);
}

#[test]
fn an_unschedulable_pod_waits_for_an_event_that_may_help() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    queue.add_or_update(waiting("p", 0), now);
    let popped = queue.pop(now).unwrap();
    queue.mark_unschedulable(&popped.uid, &["NodeResourcesFit"], now);
    queue.handle_event(&Event::NamespaceChanged, now + seconds(5));
    assert!(queue.pop(now + seconds(5)).is_none());
    queue.handle_event(&Event::PodRemoved(&waiting("x", 0)), now + seconds(5));
    assert_eq!(names(&mut queue, now + seconds(5)), ["p"]);
}

#[test]
fn a_pod_in_back_off_is_scheduled_early_if_no_other_is_active() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    queue.add_or_update(waiting("p", 0), now);
    queue.pop(now);
    queue.mark_unschedulable("p", &[], now);
    queue.handle_event(&Event::NodeAdded(&any_node()), now);
    assert_eq!(queue.sizes(), [0, 1, 0, 0]);
    assert_eq!(names(&mut queue, now), ["p"]);
}

#[test]
fn the_back_off_after_errors_doubles_up_to_ten_seconds() {
    let mut now = Instant::now();
    let mut queue = Queue::new(profiles());
    queue.add_or_update(waiting("p", 0), now);
    for wait in [1, 2, 4, 8, 10, 10] {
        assert!(queue.pop(now).is_some());
        queue.add_after_error("p", now);
        assert!(queue.pop(now + seconds(wait) - Duration::from_millis(1)).is_none(), "{wait}");
        assert_eq!(queue.next_backoff_end(), Some(now + seconds(wait)));
        now += seconds(wait);
    }
}

#[test]
fn a_pod_that_is_unschedulable_for_long_is_tried_without_any_event() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    queue.add_or_update(waiting("p", 0), now);
    queue.pop(now);
    queue.mark_unschedulable("p", &["NodeAffinity"], now);
    queue.flush_unschedulable(now + seconds(299));
    assert_eq!(queue.sizes(), [0, 0, 1, 0]);
    queue.flush_unschedulable(now + seconds(300));
    assert_eq!(queue.sizes(), [1, 0, 0, 0]);
}

#[test]
fn the_schedulers_own_status_update_does_not_requeue_a_pod() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    for by in [vec![], vec!["NodeResourcesFit", "NodeAffinity", "TaintToleration"]] {
        queue.add_or_update(waiting("p", 0), now);
        queue.pop(now);
        queue.mark_unschedulable("p", &by, now);
        queue.add_or_update(waiting("p", 0), now + seconds(60));
        assert_eq!(queue.sizes(), [0, 0, 1, 0]);
        queue.remove("p");
    }
}

#[test]
fn a_removed_pod_does_not_return() {
    let now = Instant::now();
    let mut queue = Queue::new(profiles());
    queue.add_or_update(waiting("p", 0), now);
    queue.remove("p");
    assert!(queue.pop(now).is_none());
    queue.mark_unschedulable("p", &[], now);
    queue.add_after_error("p", now);
    assert_eq!(queue.sizes(), [0, 0, 0, 0]);
}
