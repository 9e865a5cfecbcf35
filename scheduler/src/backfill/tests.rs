//! Deadlines, reservation and backfill through several cycles.

use super::{line::Line, planner::check_deadlines};
use crate::simulation::Simulation;
use api::placement::deadline::{DEADLINE, EXPECTED_DURATION};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use std::time::Duration;

/// An empty value is malformed, and so ignored.
fn timed(deadline: &str, duration: &str) -> Value {
    json!({"metadata": {"annotations": {DEADLINE.key: deadline, EXPECTED_DURATION.key: duration}}})
}

/// A node of 4 CPUs, of which `old` uses 2 and `job` waits for 3.
fn with_hold(duration: &str, deadline: &str) -> Simulation {
    let mut cluster = Simulation::new(&[4]);
    cluster.add("old", 2, &timed("", duration));
    cluster.run();
    cluster.add("job", 3, &timed(deadline, "1h"));
    assert_eq!(cluster.run(), "");
    cluster
}

fn warnings(cluster: &mut Simulation) -> Vec<String> {
    let found = check_deadlines(&mut cluster.state.cluster, &mut cluster.state.queue, cluster.now);
    found.into_iter().map(|(job, message)| format!("{}: {message}", job.name)).collect()
}

#[test]
fn the_order_is_priority_then_latest_start_then_late_jobs() {
    let mut cluster = Simulation::new(&[8]);
    cluster.add("plain", 1, &json!({}));
    cluster.add("late", 1, &timed("1h", "2h"));
    cluster.add("short", 1, &timed("5h", "1h"));
    cluster.group("g", 2, timed("4h", "1h"));
    cluster.add("g-1 g-2", 1, &json!({}));
    cluster.add("long", 1, &timed("9h", "8h"));
    cluster.add("high", 1, &json!({"spec": {"priority": 1}}));
    assert_eq!(cluster.run(), "high long g-1+g-2 short late plain");
}

#[test]
fn waiting_jobs_keep_their_order_whatever_their_back_offs() {
    let mut cluster = Simulation::new(&[1]);
    for (name, deadline) in [("a", "2h"), ("e", "9h"), ("c", "5h"), ("d", "7h"), ("b", "3h")] {
        cluster.add(name, 1, &timed(deadline, "1h"));
        cluster.run();
    }
    for pair in ["a", "b", "c", "d", "e"].windows(2) {
        cluster.remove(pair[0]);
        assert_eq!(cluster.run(), pair[1]);
    }
}

#[test]
fn room_that_the_first_job_leaves_goes_to_the_next_most_urgent() {
    let mut cluster = with_hold("2h", "5h");
    cluster.add("filler", 2, &timed("", "1h"));
    cluster.run();
    for (name, deadline) in [("relaxed", "9h"), ("urgent", "6h")] {
        cluster.now += Duration::from_secs(20);
        cluster.add(name, 2, &timed(deadline, "1h"));
        assert_eq!(cluster.run(), "");
    }
    cluster.remove("filler");
    assert_eq!(cluster.run(), "urgent");
}

#[test]
fn only_pods_that_do_not_delay_the_first_job_backfill() {
    let mut cluster = with_hold("2h", "5h");
    cluster.add("long", 2, &timed("", "3h"));
    cluster.add("unknown", 2, &json!({}));
    cluster.add("beside second", 1, &json!({}));
    cluster.add("short", 1, &timed("", "1h"));
    assert_eq!(cluster.run(), "beside short");
    assert!(cluster.messages["long"].contains("1 node(s) were reserved for a waiting job"));
    cluster.remove("short old");
    assert_eq!(cluster.run(), "job");
}

#[test]
fn more_urgent_and_more_important_pods_ignore_the_hold() {
    for patch in [timed("10h", "9h"), json!({"spec": {"priority": 1}})] {
        let mut cluster = with_hold("2h", "5h");
        cluster.add("other", 2, &patch);
        assert_eq!(cluster.run(), "other");
    }
}

#[test]
fn the_hold_ends_with_its_job() {
    let mut cluster = with_hold("2h", "5h");
    cluster.add("other", 2, &json!({}));
    assert_eq!(cluster.run(), "");
    cluster.remove("job");
    assert_eq!(cluster.run(), "other");
}

#[test]
fn the_expected_start_follows_the_pods_in_the_way() {
    let mut cluster = with_hold("2h", "5h");
    for (started, expected) in
        [("2999-01-01T08:00:00Z", "2999-01-01T10:00:00Z."), ("2001-01-01T08:00:00Z", "unknown")]
    {
        cluster.patch("old", &json!({"status": {"startTime": started}}));
        cluster.now += Duration::from_secs(30);
        cluster.run();
        let message = &cluster.messages["job"];
        assert!(message.contains(&format!("expected start: {expected}")), "{message}");
    }
}

#[test]
fn a_hold_without_a_known_start_admits_timed_pods_and_opens_for_others() {
    let mut cluster = with_hold("", "");
    cluster.add("unknown", 1, &json!({}));
    cluster.add("timed", 1, &timed("", "3h"));
    assert_eq!(cluster.run(), "timed");
    let (data, pod) = (&cluster.state.cluster.data, cluster.state.queue.get("unknown").unwrap());
    let created = Line::hold_against(data, pod, Timestamp::now()).unwrap().job.created;
    let is_open = |minute: &i64| {
        Line::hold_against(data, pod, created + SignedDuration::from_mins(*minute)).is_none()
    };
    assert_eq!(Vec::from_iter((0..100).filter(is_open)), [10, 20, 40, 80]);
}

#[test]
fn a_deadline_at_risk_is_reported_once() {
    assert!(warnings(&mut with_hold("2h", "5h")).is_empty());
    let mut cluster = with_hold("5h", "5h");
    cluster.add("late", 1, &timed("2001-01-01T10:00:00Z", "1h"));
    assert_eq!(cluster.run(), "late");
    let found = warnings(&mut cluster);
    assert_eq!(
        found[0],
        "late: To end by 2001-01-01T10:00:00Z, it had to start by 2001-01-01T09:00:00Z"
    );
    assert!(found[1].starts_with("job: ") && found[1].contains("expected start"), "{found:?}");
    assert!(warnings(&mut cluster).is_empty());
}
