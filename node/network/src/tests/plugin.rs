//! The CNI plugin beside the agent's network.

use super::*;
use serde_json::{Value, json};

/// Calls the plugin for the sandbox with the namespace `name`.
async fn call(lab: &Lab, input: &Value, command: &str, name: &str) -> Result<Value, Value> {
    let variables = [
        ("CNI_COMMAND", command.to_owned()),
        ("CNI_CONTAINERID", name.to_owned()),
        ("CNI_IFNAME", "eth0".to_owned()),
        ("CNI_NETNS", lab.path(name).display().to_string()),
        ("CNI_ARGS", format!("IgnoreUnknown=1;K8S_POD_UID=uid-{name}")),
    ];
    let variables =
        std::collections::HashMap::from(variables.map(|(name, value)| (name.to_owned(), value)));
    let input = input.to_string();
    lab.on("node", move || async move { Ok(cni::respond(&variables, input.as_bytes()).await) })
        .await
}

#[tokio::test]
async fn the_plugin_connects_the_agents_pods_and_other_sandboxes_from_one_range() {
    requirements::require!(Root);
    let lab = Lab::new(&["node", "router", "pod", "other"]).await;
    let network = lab.single_node("node").await;
    let mut input = network.cni_configuration();
    assert_eq!(call(&lab, &input, "ADD", "other").await.unwrap_err()["code"], 1);
    assert_eq!(
        call(&lab, &json!({"cniVersion": "1.0.0"}), "ADD", "other").await.unwrap_err()["code"],
        7
    );
    input["cniVersion"] = "1.0.0".into();
    assert_eq!(
        call(&lab, &input, "ADD", "other").await.unwrap()["ips"][0]["address"],
        "10.244.1.1/32"
    );
    let ip = network.reserve("uid-pod", "default/pod").unwrap().ip;
    assert_eq!(
        call(&lab, &input, "ADD", "pod").await.unwrap()["ips"][0]["address"],
        "10.244.1.2/32"
    );
    let agent = network.clone();
    lab.on("node", move || async move { agent.reclaim(&["uid-pod".to_owned()].into()).await })
        .await;
    let port = lab.listen("pod").await;
    assert_eq!(lab.connect("other", (ip, port)).await.unwrap(), "10.244.1.1");
    for name in ["other", "other", "pod"] {
        assert_eq!(call(&lab, &input, "DEL", name).await, Ok(Value::Null));
    }
    assert_eq!(call(&lab, &input, "CHECK", "other").await.unwrap_err()["code"], 3);
    assert_eq!(
        call(&lab, &input, "CHECK", "pod").await,
        Ok(Value::Null),
        "the agent releases its own"
    );
    lab.remove().await;
}
