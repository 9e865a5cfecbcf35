//! Generated API requests get the responses that kube-apiserver gave when they were recorded.

use std::process::Command;

#[test]
fn recorded_requests_get_the_responses_of_kube_apiserver() {
    replay("tests/differ/run.py");
}

#[test]
fn recorded_sequences_of_writes_store_the_objects_of_kube_apiserver() {
    replay("tests/differ/sequences.py");
}

fn replay(script: &str) {
    let output = Command::new("python3")
        .arg(harness::repository_file(script))
        .arg("replay")
        .arg(harness::binary())
        .output()
        .expect("python3 runs");
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{errors}");
}
