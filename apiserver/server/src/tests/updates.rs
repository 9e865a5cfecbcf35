//! Writes whose result depends on the state that earlier ones have left.

use super::*;

const NAMESPACE: &str = "/api/v1/namespaces/default";

async fn patch(rig: &Rig, path: &str, body: Value) -> (u16, Value) {
    let media = if body.is_array() {
        "application/json-patch+json"
    } else {
        "application/merge-patch+json"
    };
    rig.send_with(
        "admin",
        &["system:masters"],
        &format!("PATCH {path}"),
        Some(body),
        &[("content-type", media)],
    )
    .await
}

async fn assert_invalid(rig: &Rig, path: &str, body: Value, text: &str) {
    let (code, status) = patch(rig, path, body).await;
    assert!(code == 422 && status.to_string().contains(text), "{status}");
}

/// Creates a Pod on a node; returns its path.
async fn bound_pod(rig: &Rig) -> String {
    let account = json!({"metadata": {"name": "default"}});
    rig.admin(&format!("POST {NAMESPACE}/serviceaccounts"), Some(account)).await;
    let mut pod = pod("p");
    pod["spec"]["nodeName"] = "n".into();
    rig.create(&format!("{NAMESPACE}/pods"), pod).await;
    format!("{NAMESPACE}/pods/p")
}

#[tokio::test]
async fn replicas_of_the_wrong_type_do_not_scale_to_zero() {
    let rig = Rig::start().await;
    let collection = format!("{NAMESPACE}/replicationcontrollers");
    rig.create(
        &collection,
        json!({"metadata": {"name": "r"}, "spec": {"replicas": 2, "template": pod("p")}}),
    )
    .await;
    let scale = format!("{collection}/r/scale");
    assert_invalid(&rig, &scale, json!({"spec": {"replicas": "3"}}), "cannot unmarshal string")
        .await;
    assert_eq!(rig.admin(&format!("GET {scale}"), None).await.1["spec"]["replicas"], 2);
}

#[tokio::test]
async fn only_a_shorter_grace_period_changes_a_terminating_pod() {
    let rig = Rig::start().await;
    let path = bound_pod(&rig).await;
    let delete = async |query: &str| rig.admin(&format!("DELETE {path}?{query}"), None).await.1;
    let marked = delete("gracePeriodSeconds=9000").await;
    assert_eq!(delete("propagationPolicy=Foreground").await, marked);
    assert_eq!(
        delete("gracePeriodSeconds=5000").await["metadata"]["deletionGracePeriodSeconds"],
        5000
    );
    delete("gracePeriodSeconds=0").await;
    assert_eq!(delete("").await["code"], 404);
}

#[tokio::test]
async fn subresources_of_a_pod_keep_its_containers() {
    let rig = Rig::start().await;
    let pod = bound_pod(&rig).await;
    let path = format!("{pod}/ephemeralcontainers");
    let with = |name: &str, image: &str| json!({"spec": {"ephemeralContainers": [{"name": name, "image": image}]}});
    assert_eq!(patch(&rig, &path, with("debug", "x")).await.0, 200);
    assert_invalid(&rig, &path, with("debug", "y"), "may not be changed").await;
    assert_invalid(&rig, &path, with("other", "x"), "may not be removed").await;
    let rename = json!([{"op": "replace", "path": "/spec/containers/-1/name", "value": "d"}]);
    assert_invalid(&rig, &format!("{pod}/resize"), rename, "may not be renamed").await;
}

#[tokio::test]
async fn a_claim_outside_a_newer_limit_range_can_be_deleted() {
    let rig = Rig::start().await;
    let claims = format!("{NAMESPACE}/persistentvolumeclaims");
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "2Gi"}}});
    rig.create(&claims, json!({"metadata": {"name": "c"}, "spec": spec})).await;
    let limit = json!({"type": "PersistentVolumeClaim", "max": {"storage": "1Gi"}});
    rig.create(
        &format!("{NAMESPACE}/limitranges"),
        json!({"metadata": {"name": "l"}, "spec": {"limits": [limit]}}),
    )
    .await;
    rig.admin(&format!("DELETE {claims}/c"), None).await;
    let (code, response) =
        patch(&rig, &format!("{claims}/c"), json!({"metadata": {"finalizers": null}})).await;
    assert_eq!(code, 200, "{response}");
}

#[tokio::test]
async fn a_job_has_one_result_and_keeps_its_template_while_pods_run() {
    let rig = Rig::start().await;
    let jobs = "/apis/batch/v1/namespaces/default/jobs";
    let mut spec = json!({"suspend": true, "completionMode": "Indexed", "completions": 9, "backoffLimitPerIndex": 1, "template": pod("p")});
    spec["template"]["spec"]["restartPolicy"] = "Never".into();
    rig.create(jobs, json!({"metadata": {"name": "j"}, "spec": spec})).await;
    let (job, status) = (format!("{jobs}/j"), format!("{jobs}/j/status"));
    let indexes = json!({"status": {"completedIndexes": "0,3-5", "failedIndexes": "1,4"}});
    assert_invalid(&rig, &status, indexes, "overlap at index: 4").await;
    let both =
        ["SuccessCriteriaMet", "FailureTarget"].map(|name| json!({"type": name, "status": "True"}));
    assert_invalid(&rig, &status, json!({"status": {"conditions": both}}), "and FailureTarget")
        .await;
    let moved =
        |zone: &str| json!({"spec": {"template": {"spec": {"nodeSelector": {"zone": zone}}}}});
    assert_eq!(patch(&rig, &job, moved("a")).await.0, 200);
    assert_eq!(patch(&rig, &status, json!({"status": {"active": 1}})).await.0, 200);
    assert_invalid(&rig, &job, moved("b"), "field is immutable").await;
}

#[tokio::test]
async fn a_write_that_only_renews_the_time_of_its_manager_is_not_stored() {
    let rig = Rig::start().await;
    let path = bound_pod(&rig).await;
    let entry = |manager: &str, year: u32| {
        json!({"manager": manager, "operation": "Update", "apiVersion": "v1", "time": format!("{year}-01-01T00:00:00Z"),
        "fieldsType": "FieldsV1", "fieldsV1": {"f:metadata": {"f:labels": {"f:app": {}}}}})
    };
    let owners =
        |year| json!({"metadata": {"managedFields": [entry("a", year), entry("b", 2021)]}});
    let (_, first) = patch(&rig, &path, owners(2020)).await;
    assert_eq!(patch(&rig, &path, owners(2022)).await.0, 200);
    assert_eq!(rig.admin(&format!("GET {path}"), None).await.1, first);
}
