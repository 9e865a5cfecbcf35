//! Reports of the nodes' load, and the annotations for interference.

use anyhow::Result;
use api::placement::interference::{LOADS_PATH, NOISY};
use http::Method;
use requirements::require;
use suite::{KUBECTL, wait::until};

use crate::CLUSTER;

#[tokio::test]
async fn users_that_may_list_nodes_get_their_load() -> Result<()> {
    require!(suite::DEV);
    let cluster = CLUSTER.acquire().await?;
    let scheduler = cluster.client()?.acting_as("system:kube-scheduler");
    until("a node reports", || async {
        let loads = scheduler.request(Method::GET, LOADS_PATH, None).await.expect("the loads");
        loads["nodes"]["node-1"]["memory"]["usage"].as_f64() > Some(0.0)
    })
    .await;
    assert!(
        cluster.client()?.acting_as("guest").text(LOADS_PATH).await.unwrap_err().is_forbidden()
    );
    let node = client::Client::from_kubeconfig(cluster.dir().join("node-1/kubelet.conf"))?;
    let own = format!("{LOADS_PATH}?fieldSelector=metadata.name%3Dnode-1");
    assert!(node.text(&own).await.unwrap_err().is_forbidden());
    cluster.release().await
}

#[tokio::test]
async fn the_example_gets_two_nodes_and_a_bad_value_a_warning() -> Result<()> {
    require!(suite::DEV, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("interference").await?;
    let example = harness::repository_file("examples/scheduling/interference.yaml");
    ns.kubectl
        .stdout(&["create", "--warnings-as-errors", "-f", &example.to_string_lossy()])
        .await?;
    let bound = |pod| ns.until(pod, "it is bound", |pod| pod["spec"]["nodeName"].is_string());
    assert_ne!(bound("server").await["spec"]["nodeName"], bound("batch").await["spec"]["nodeName"]);
    let warned =
        ns.kubectl.run(&["annotate", "pod/server", &format!("{}=yes", NOISY.key)]).await?.stderr;
    assert!(warned.contains(&format!("[{}]: is ignored: must be a list", NOISY.key)), "{warned}");
    cluster.release().await
}
