//! Generated API requests get the responses that kube-apiserver gave when they were recorded.

use std::process::Command;

#[test]
fn recorded_requests_get_the_responses_of_kube_apiserver() {
    let output = Command::new("python3")
        .arg(harness::repository_file("tests/differ/run.py"))
        .arg("replay")
        .arg(harness::binary())
        .output()
        .expect("python3 runs");
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{errors}");
}
