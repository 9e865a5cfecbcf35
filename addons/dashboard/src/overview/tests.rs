//! Summaries of rows and nodes.

use jiff::Timestamp;
use serde_json::{Value, json};

use super::census::{Census, MAX_PROBLEMS, Summary};
use super::nodes::{MAX_ROWS, Nodes};
use super::rules::RULES;

fn census(resource: &str, columns: [&str; 2]) -> Census {
    let mut census = Census::new(RULES.iter().find(|(name, _)| *name == resource).unwrap().1);
    census.set_columns(json!(columns.map(|name| json!({"name": name}))).to_string().as_bytes());
    census
}

fn row(name: &str, cells: Value) -> Vec<u8> {
    let metadata = json!({"name": name, "creationTimestamp": "1970-01-01T00:00:00Z"});
    json!({"cells": cells, "object": {"metadata": metadata}}).to_string().into()
}

fn after(seconds: i64, summary: &dyn Summary) -> Value {
    summary.message(Timestamp::from_second(seconds).unwrap())
}

#[test]
fn a_failing_pod_is_a_problem_at_once_and_a_starting_one_later() {
    for (ready, status, expected) in [
        ("1/1", "Running", [0, 0]),
        ("0/1", "Completed", [0, 0]),
        ("1/2", "Running", [0, 1]),
        ("0/1", "Pending", [0, 1]),
        ("0/1", "Init:0/2", [0, 1]),
        ("0/1", "Init:Error", [1, 1]),
        ("0/1", "CrashLoopBackOff", [1, 1]),
    ] {
        let mut pods = census("pods", ["Ready", "Status"]);
        pods.put(&row("a", json!([ready, status]))).unwrap();
        assert_eq!([1, 60].map(|age| after(age, &pods)["failing"].take()), expected, "{status}");
    }
}

#[test]
fn workloads_that_lack_pods_or_have_failed_are_problems() {
    for (resource, columns, cells, expected) in [
        ("deployments.apps", ["Name", "Ready"], json!(["a", "0/0"]), None),
        ("deployments.apps", ["Name", "Ready"], json!(["a", "4/3"]), None),
        ("statefulsets.apps", ["Name", "Ready"], json!(["a", "2/10"]), Some("Degraded")),
        ("daemonsets.apps", ["Desired", "Ready"], json!([2, 0]), Some("Unavailable")),
        ("jobs.batch", ["Name", "Status"], json!(["a", "Running"]), None),
        ("jobs.batch", ["Name", "Status"], json!(["a", "Failed"]), Some("Failed")),
    ] {
        let mut all = census(resource, columns);
        all.put(&row("a", cells.clone())).unwrap();
        assert_eq!(after(60, &all)["problems"][0]["status"].as_str(), expected, "{cells}");
    }
}

#[test]
fn all_problems_are_counted_and_the_worst_are_named() {
    let mut pods = census("pods", ["Ready", "Status"]);
    for number in 0..100 {
        pods.put(&row(&number.to_string(), json!(["0/1", "Pending"]))).unwrap();
    }
    pods.put(&row("99", json!(["0/1", "Error"]))).unwrap();
    pods.put(&row("1", json!(["1/1", "Running"]))).unwrap();
    pods.remove(&row("2", json!([]))).unwrap();
    let message = after(60, &pods);
    assert_eq!([&message["total"], &message["failing"]], [99, 98]);
    assert_eq!(message["problems"].as_array().unwrap().len(), MAX_PROBLEMS);
    assert_eq!(message["problems"][0]["name"], "99");
}

#[test]
fn of_many_nodes_the_unhealthy_and_the_busiest_are_shown() {
    let loads = json!({"70": {"cpu": {"usage": 0.5}}, "80": {"memory": {"usage": 0.9}}});
    let mut nodes = Nodes::new(tokio::sync::watch::channel(Ok(loads)).1);
    for number in 0..100 {
        let conditions = [("Ready", number != 90), ("DiskPressure", number == 95)].map(
            |(name, holds)| json!({"type": name, "status": if holds { "True" } else { "False" }}),
        );
        let node =
            json!({"metadata": {"name": number.to_string()}, "status": {"conditions": conditions}});
        nodes.put(node.to_string().as_bytes()).unwrap();
    }
    let message = after(0, &nodes);
    assert_eq!([&message["total"], &message["ready"], &message["failing"]], [100, 99, 2]);
    let names = Vec::from_iter(message["rows"].as_array().unwrap().iter().map(|row| &row["name"]));
    assert_eq!(names.len(), MAX_ROWS);
    assert_eq!(names[..4], ["90", "95", "80", "70"]);
}
