//! Managed fields of writes, which are kept as text unless an admission policy or webhook may read them.

use super::*;

const PODS: &str = "/api/v1/namespaces/default/pods";
const STRATEGIC: &str = "application/strategic-merge-patch+json";
const MERGE: &str = "application/merge-patch+json";

/// Adds a policy that rejects Pods without managed fields, and those named `probe`.
async fn add_policy(rig: &Rig) {
    let group = "/apis/admissionregistration.k8s.io/v1";
    let policy = json!({"metadata": {"name": "p"}, "spec": {
        "matchConstraints": {"resourceRules": [{"apiGroups": [""], "apiVersions": ["v1"],
            "operations": ["CREATE", "UPDATE"], "resources": ["pods", "pods/status"]}]},
        "validations": [{"expression": "object.metadata.name != 'probe'"},
            {"expression": "size(object.metadata.managedFields[0].fieldsV1) > 0"}]}});
    rig.create(&format!("{group}/validatingadmissionpolicies"), policy).await;
    let binding = json!({"metadata": {"name": "p"}, "spec": {"policyName": "p", "validationActions": ["Deny"]}});
    rig.create(&format!("{group}/validatingadmissionpolicybindings"), binding).await;
    let probe = format!("POST {PODS}?dryRun=All");
    until("the policy applies", || async { rig.admin(&probe, Some(pod("probe"))).await.0 == 422 })
        .await;
}

/// Status code, owners without their times, and whether the object has changed, after each of a series of writes.
async fn outcomes(rig: &Rig) -> Vec<(u16, Vec<Value>, bool)> {
    let label = |value: Value| json!({"metadata": {"labels": {"app": value}}});
    let mut finalized = pod("a");
    finalized["metadata"]["finalizers"] = json!(["example.com/x"]);
    let binding = json!({"metadata": {"name": "a"}, "target": {"name": "n"}});
    let writes = [
        ("POST", "?fieldManager=a", "application/json", finalized),
        ("POST", "/a/binding", "application/json", binding),
        ("PATCH", "/a/status?fieldManager=b", STRATEGIC, json!({"status": {"phase": "Running"}})),
        ("PATCH", "/a/status?fieldManager=c", MERGE, json!({"status": {"phase": "Running"}})),
        ("PATCH", "/a?fieldManager=d", MERGE, label(json!("other"))),
        ("PATCH", "/a?fieldManager=e", STRATEGIC, label(Value::Null)),
        ("PATCH", "/a?fieldManager=f", MERGE, json!({"spec": {"priority": "high"}})),
        ("DELETE", "/a", "application/json", json!({"gracePeriodSeconds": 0})),
        ("PATCH", "/a?fieldManager=g", MERGE, json!({"metadata": {"finalizers": null}})),
    ];
    let (mut outcomes, mut revision) = (Vec::new(), Value::Null);
    for (method, path, media, body) in writes {
        let (what, headers) = (format!("{method} {PODS}{path}"), [("content-type", media)]);
        let (code, response) =
            rig.send_with("admin", &["system:masters"], &what, Some(body), &headers).await;
        if code == 422 {
            assert!(response["message"].as_str().expect("a text").contains("managedFields"));
        }
        let mut entries = crate::fields::list(&response, "/metadata/managedFields").to_vec();
        entries.iter_mut().for_each(|entry| drop(crate::fields::remove(entry, "time")));
        let now = response["metadata"]["resourceVersion"].clone();
        outcomes.push((code, entries, std::mem::replace(&mut revision, now.clone()) != now));
    }
    outcomes
}

#[tokio::test]
async fn writes_have_the_same_owners_whether_a_policy_reads_them_or_not() {
    let (plain, watched) = (Rig::start().await, Rig::start().await);
    for rig in [&plain, &watched] {
        let account = json!({"metadata": {"name": "default"}});
        rig.create("/api/v1/namespaces/default/serviceaccounts", account).await;
    }
    add_policy(&watched).await;
    let found = outcomes(&plain).await;
    assert_eq!(found, outcomes(&watched).await);
    let summary: Vec<(u16, usize)> = found.iter().map(|one| (one.0, one.1.len())).collect();
    let (codes, owners): (Vec<u16>, Vec<usize>) = summary.into_iter().unzip();
    assert_eq!(codes, [201, 201, 200, 200, 200, 200, 422, 200, 200]);
    assert_eq!(owners, [1, 0, 2, 2, 3, 2, 0, 2, 2]);
    assert!(!found[3].2, "a write that changes nothing is not stored");
}
