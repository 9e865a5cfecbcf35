//! Lists and watches with selectors, which indexes serve.

use super::*;

const PODS: &str = "/api/v1/namespaces/default/pods";

fn pod_on(name: &str, node: &str) -> Value {
    let mut pod = pod(name);
    pod["spec"]["nodeName"] = node.into();
    pod
}

async fn rig_with_account() -> Rig {
    let rig = Rig::start().await;
    let account = json!({"metadata": {"name": "default"}});
    rig.create("/api/v1/namespaces/default/serviceaccounts", account).await;
    rig
}

fn names(list: &Value) -> Vec<&str> {
    let items = list["items"].as_array().expect("a list").iter();
    items.filter_map(|item| item["metadata"]["name"].as_str()).collect()
}

#[tokio::test]
async fn a_list_by_node_has_every_earlier_write_and_continues_at_its_revision() {
    let rig = rig_with_account().await;
    let list = format!("GET {PODS}?fieldSelector=spec.nodeName%3Dn1");
    let mut expected = Vec::new();
    for name in ["a", "b", "c"] {
        rig.create(PODS, pod_on(name, "n1")).await;
        rig.create(PODS, pod_on(&format!("{name}-other"), "n2")).await;
        expected.push(name);
        assert_eq!(names(&rig.admin(&list, None).await.1), expected);
    }
    let (_, first) = rig.admin(&format!("{list}&limit=2"), None).await;
    assert_eq!(names(&first), ["a", "b"]);
    rig.admin(&format!("DELETE {PODS}/c?gracePeriodSeconds=0"), None).await;
    assert_eq!(names(&rig.admin(&list, None).await.1), ["a", "b"]);
    let token = first["metadata"]["continue"].as_str().expect("a token");
    let (_, rest) = rig.admin(&format!("{list}&limit=2&continue={token}"), None).await;
    assert_eq!(names(&rest), ["c"]);
}

#[tokio::test]
async fn a_watch_by_node_has_the_initial_pods_and_the_changes_of_that_node() {
    let rig = rig_with_account().await;
    rig.create(PODS, pod_on("a", "n1")).await;
    rig.create(PODS, pod_on("b", "n2")).await;
    let path = format!("{PODS}?watch=true&fieldSelector=spec.nodeName%3Dn1");
    let request = Request::get(path).body(Bytes::new()).expect("a request");
    let response = rig.server.local("admin", &["system:masters"]).send(request).await;
    let mut body = response.expect("a response").into_body();
    let mut next = async || {
        let frame = body.frame().await.expect("an open watch").expect("a frame");
        let event: Value = serde_json::from_slice(frame.data_ref().expect("data")).expect("JSON");
        format!("{} {}", event["type"], event["object"]["metadata"]["name"]).replace('"', "")
    };
    assert_eq!(next().await, "ADDED a");
    for name in ["c", "d"] {
        rig.create(PODS, pod_on(&format!("{name}-other"), "n2")).await;
        rig.create(PODS, pod(name)).await;
        let binding = json!({"metadata": {"name": name}, "target": {"name": "n1"}});
        rig.create(&format!("{PODS}/{name}/binding"), binding).await;
        assert_eq!(next().await, format!("ADDED {name}"));
    }
    rig.admin(&format!("DELETE {PODS}/a"), None).await;
    assert_eq!(next().await, "MODIFIED a");
}
