//! Responses above the limits on requests in flight.

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::BodyExt;

use super::Rig;
use crate::identity::UserInfo;
use crate::request_info::RequestInfo;

#[tokio::test]
async fn requests_above_the_limit_get_429_with_retry_after() {
    let rig = Rig::with(|config| config.priority_and_fairness = false).await;
    let path = "/api/v1/namespaces/default/configmaps";
    let info = RequestInfo::parse(&Method::GET, path, None);
    let alice = UserInfo::new("alice", &[]);
    let seats: Vec<_> =
        std::iter::from_fn(|| rig.server.state.inflight.admit(&alice, &info)).collect();
    assert_eq!(seats.len(), 300, "a quarter is reserved for system components");
    let request = Request::get(path).body(Bytes::new()).expect("a request");
    let response = rig.server.local("bob", &[]).send(request).await.expect("a response");
    assert_eq!(response.status(), 429);
    assert_eq!(response.headers()["retry-after"], "1");
    let text = response.into_body().collect().await.expect("a body").to_bytes();
    assert_eq!(text, "Too many requests, please try again later.\n");
    assert_eq!(rig.admin(&format!("GET {path}"), None).await.0, 200);
    let (code, _) = rig.send("system:kube-scheduler", &[], &format!("GET {path}"), None).await;
    assert_ne!(code, 429);
    drop(seats);
    assert_eq!(rig.send("bob", &[], &format!("GET {path}"), None).await.0, 403);
}

#[tokio::test]
async fn a_node_writes_its_lease_while_slow_requests_hold_all_seats() {
    let rig = Rig::with(|config| config.priority_and_fairness = false).await;
    let node = UserInfo::new("system:node:n", &["system:nodes"]);
    let slow = RequestInfo::parse(&Method::PATCH, "/api/v1/namespaces/a/pods/p/status", None);
    let _seats: Vec<_> =
        std::iter::from_fn(|| rig.server.state.inflight.admit(&node, &slow)).collect();
    let create = "POST /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    let lease = serde_json::json!({"metadata": {"name": "n"}});
    assert_eq!(rig.send(&node.name, &["system:nodes"], create, Some(lease)).await.0, 201);
}
