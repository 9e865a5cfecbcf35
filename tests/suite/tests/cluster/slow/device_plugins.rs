//! Upstream's unmodified sample device plugin, as a Pod, with CDI.

use anyhow::Result;
use harness::{Cluster, Options};
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::DEV;
use suite::namespace::{Namespace, container_status, shell, with};
use suite::wait::until;

const RESOURCE: &str = "example.com/resource";
/// Prints the device of a container, if it has the node from CDI and the mount from the plugin.
const SHOW: &str =
    "test -b /tmp/$CDI_DEVICE && test -e /tmp/${CDI_DEVICE#CDI-} && echo $CDI_DEVICE";

async fn start_plugin(cluster: &Cluster, ns: &Namespace, name: &str) -> Result<()> {
    let node = cluster.dir().join("node-1");
    let dirs = [
        (node.join("kubelet/device-plugins"), "/var/lib/kubelet/device-plugins"),
        (node.join("data/runtime/cdi"), "/var/run/cdi"),
        (requirements::oracles(), "/oracles"),
        // The program is linked to this machine's libc.
        ("/lib".into(), "/lib"),
        ("/lib64".into(), "/lib64"),
    ];
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    for (index, (source, target)) in dirs.iter().enumerate() {
        let name = format!("v{index}");
        volumes
            .push(json!({"name": name, "hostPath": {"path": source, "type": "DirectoryOrCreate"}}));
        mounts.push(
            json!({"name": name, "mountPath": target, "readOnly": !source.starts_with(&node)}),
        );
    }
    let container = json!({"command": ["/oracles/sample-device-plugin"], "volumeMounts": mounts,
        "env": [{"name": "CDI_ENABLED", "value": "1"}]});
    ns.pod(name, json!({"containers": [container], "volumes": volumes})).await?;
    until_allocatable(ns, "2").await;
    Ok(())
}

async fn until_allocatable(ns: &Namespace, count: &str) {
    until(&format!("{count} of 2 devices are allocatable"), || async {
        let node = ns.client.request(Method::GET, "/api/v1/nodes/node-1", None).await;
        let status = &node.unwrap_or_default()["status"];
        status["allocatable"][RESOURCE] == count && status["capacity"][RESOURCE] == "2"
    })
    .await;
}

fn container(name: &str, script: &str) -> Value {
    with(shell(script), json!({"name": name, "resources": {"limits": {RESOURCE: 1}}}))
}

/// Starts a Pod whose two containers share a device, and returns that.
async fn device_of_new_pod(ns: &Namespace, name: &str) -> Result<String> {
    let (init, main) = (container("init", SHOW), container("c", "sleep 3600"));
    ns.pod(name, json!({"initContainers": [init], "containers": [main]})).await?;
    ns.until_ready(name).await;
    let device = ns.exec(name, SHOW).await?;
    assert_eq!(ns.logs(name, &["--container=init"]).await?, device);
    Ok(device)
}

async fn until_health(ns: &Namespace, name: &str, health: &str) -> Value {
    ns.until(name, &format!("has a device that is {health}"), |pod| {
        container_status(pod, "c")["allocatedResourcesStatus"][0]["resources"][0]["health"]
            == health
    })
    .await
}

#[tokio::test]
async fn pods_keep_their_devices_while_agent_and_plugin_restart() -> Result<()> {
    require!(DEV, Containers, Oracle("sample-device-plugin"));
    let options = Options { masters: 1, nodes: 1, ..Options::default() };
    let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
    let ns = Namespace::create(&cluster, "devices").await?;
    start_plugin(&cluster, &ns, "plugin").await?;
    let first = device_of_new_pod(&ns, "first").await?;

    cluster.host("kill", "node-1").await?;
    cluster.host("start", "node-1").await?;
    let second = device_of_new_pod(&ns, "second").await?;
    assert_ne!(first, second);
    ns.pod("surplus", json!({"nodeName": "node-1", "containers": [container("c", SHOW)]})).await?;
    let (_, pod) = ns.until_finished("surplus").await;
    assert_eq!(pod["status"]["reason"], "UnexpectedAdmissionError", "{pod}");

    ns.delete("v1/pods", "plugin").await?;
    until_allocatable(&ns, "0").await;
    until_health(&ns, "first", "Unknown").await;
    start_plugin(&cluster, &ns, "next-plugin").await?;
    ns.delete("v1/pods", "second").await?;
    assert_eq!(device_of_new_pod(&ns, "third").await?, second);
    let pod = until_health(&ns, "first", "Healthy").await;
    assert_eq!(container_status(&pod, "c")["restartCount"], 0);
    cluster.stop().await?;
    // The plugin names these host paths, which the agent has created.
    for dir in ["/tmp/Dev-1", "/tmp/Dev-2"] {
        std::fs::remove_dir(dir).ok();
    }
    Ok(())
}
