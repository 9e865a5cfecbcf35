//! Requests that share the seats of a small server.

use bytes::Bytes;
use http::Request;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use stdx::wait::until;

use super::Rig;
use crate::flow_control::FlowControl;
use crate::identity::UserInfo;
use crate::request_info::RequestInfo;

#[tokio::test]
async fn a_flow_schema_without_its_priority_level_is_dangling() {
    let rig = Rig::start().await;
    let schemas = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas";
    let (code, made) = rig.admin(&format!("POST {schemas}"), Some(schema("bob", "lost"))).await;
    assert_eq!(code, 201, "{made}");
    let has_condition = |_: u16, object: &serde_json::Value| {
        let condition = &object["status"]["conditions"][0];
        condition["type"] == "Dangling" && condition["status"] == "True"
    };
    rig.until(&format!("GET {schemas}/bob"), has_condition).await;
}

fn control(rig: &Rig) -> Arc<FlowControl> {
    rig.server.state.flow_control.clone().expect("priority and fairness is on")
}

/// FlowSchema for all requests of a user.
fn schema(user: &str, level: &str) -> serde_json::Value {
    json!({"metadata": {"name": user}, "spec": {"matchingPrecedence": 50,
        "priorityLevelConfiguration": {"name": level}, "distinguisherMethod": {"type": "ByUser"},
        "rules": [{"subjects": [{"kind": "User", "user": {"name": user}}],
            "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"],
                "clusterScope": true, "namespaces": ["*"]}],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}]}]}})
}

#[tokio::test]
async fn responses_name_the_flow_schema_and_priority_level_of_the_user() {
    let rig = Rig::start().await;
    let group = "/apis/flowcontrol.apiserver.k8s.io/v1";
    let uid = async |path: &str| {
        let (_, object) = rig.admin(&format!("GET {group}/{path}"), None).await;
        object["metadata"]["uid"].as_str().expect("an object").to_owned()
    };
    let headers = async |user: &str| {
        let request = Request::get("/api/v1/nodes").body(Bytes::new()).expect("a request");
        let response = rig.server.local(user, &[]).send(request).await.expect("a response");
        ["x-kubernetes-pf-flowschema-uid", "x-kubernetes-pf-prioritylevel-uid"]
            .map(|name| response.headers()[name].to_str().expect("text").to_owned())
    };
    let global = [
        uid("flowschemas/global-default").await,
        uid("prioritylevelconfigurations/global-default").await,
    ];
    until("the objects take effect", || async { headers("bob").await == global }).await;
    let (code, made) =
        rig.admin(&format!("POST {group}/flowschemas"), Some(schema("bob", "workload-high"))).await;
    assert_eq!(code, 201, "{made}");
    let own =
        [uid("flowschemas/bob").await, uid("prioritylevelconfigurations/workload-high").await];
    until("the new schema takes effect", || async { headers("bob").await == own }).await;
    assert_eq!(headers("alice").await, global);
    let (_, levels) =
        rig.admin("GET /debug/api_priority_and_fairness/dump_priority_levels", None).await;
    assert!(levels.as_str().is_some_and(|text| text.contains("workload-high,")), "{levels}");
}

#[tokio::test]
async fn requests_above_the_share_wait_or_get_429() {
    let rig = Rig::with(|config| {
        (config.max_requests_inflight, config.max_mutating_requests_inflight) = (2, 2);
    })
    .await;
    tokio::time::pause();
    let control = control(&rig);
    let info = RequestInfo::parse(&http::Method::GET, "/api/v1/nodes", None);
    let alice = UserInfo::new("alice", &[]).authenticated();
    let mut seats = Vec::new();
    loop {
        // Other flows are not delayed by the waiting ones, so each request is one of its own.
        let taking = tokio::time::timeout(Duration::from_secs(1), control.admit(&alice, &info));
        let Ok(ticket) = taking.await else { break };
        seats.push(ticket.and_then(|ticket| ticket.seat).expect("a seat"));
        assert!(seats.len() < 10, "there is a limit");
    }
    let request = || Request::get("/api/v1/nodes").body(Bytes::new()).expect("a request");
    let bob = rig.server.local("bob", &[]);
    let response = bob.send(request()).await.expect("a response");
    assert_eq!(response.status(), 429, "no seat within a quarter of the timeout");
    assert_eq!(response.headers()["retry-after"], "1");
    assert_eq!(rig.admin("GET /api/v1/nodes", None).await.0, 200, "administrators are exempt");
    let waiting = bob.send(request());
    tokio::pin!(waiting);
    let waited = tokio::time::timeout(Duration::from_secs(1), &mut waiting).await;
    assert!(waited.is_err(), "the request waits");
    drop(seats);
    assert_eq!(waiting.await.expect("a response").status(), 403, "it runs, and bob has no rights");
}
