//! Objects that admission plugins read for every new Pod.

use super::*;

const NAMESPACE: &str = "/api/v1/namespaces/default";

#[tokio::test]
async fn the_next_pod_sees_each_change_of_its_account_and_of_the_priority_classes() {
    let rig = Rig::start().await;
    let create =
        async |name: &str| rig.admin(&format!("POST {NAMESPACE}/pods"), Some(pod(name))).await;
    let account = |secret: &str| json!({"metadata": {"name": "default"}, "imagePullSecrets": [{"name": secret}]});
    let settings = |(_, pod): (u16, Value)| {
        json!([pod["spec"]["imagePullSecrets"][0]["name"], pod["spec"]["priority"]])
    };
    rig.create(&format!("{NAMESPACE}/serviceaccounts"), account("first")).await;
    assert_eq!(settings(create("a").await), json!(["first", 0]));
    assert_eq!(settings(create("b").await), json!(["first", 0]));

    let one = format!("{NAMESPACE}/serviceaccounts/default");
    assert_eq!(rig.admin(&format!("PUT {one}"), Some(account("second"))).await.0, 200);
    let class = json!({"metadata": {"name": "usual"}, "value": 7, "globalDefault": true});
    rig.create("/apis/scheduling.k8s.io/v1/priorityclasses", class).await;
    assert_eq!(settings(create("c").await), json!(["second", 7]));

    assert_eq!(rig.admin(&format!("DELETE {one}"), None).await.0, 200);
    assert_eq!(create("d").await.0, 403);
}
