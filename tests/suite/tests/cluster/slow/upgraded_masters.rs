//! Masters in states that only an earlier version, or its administrator, has brought about.

use anyhow::Result;
use harness::site::{Machine, Site};
use requirements::require;
use serde_json::json;
use suite::machines::{MACHINES, form_cluster, install, kubectl, run_pod, until_healthy};
use suite::namespace::DEMO_IMAGE;
use suite::wait::until;

const LABEL: &str = "node-role.kubernetes.io/control-plane";

async fn master(site: &Site) -> Result<Machine> {
    let master = site.machine("m1", 1, 1).await?;
    install(&master, None).await?;
    form_cluster(&master, &[]).await?;
    Ok(master)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_control_plane_label_removes_no_running_daemon() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let master = &master(&site).await?;
    let labelled = async || kubectl(master, &format!("get nodes -l {LABEL} -o name")).await;
    run_pod(master, master).await?;
    // Without this file the master takes the Node for another machine's, and leaves it unlabelled.
    master.run("mv /var/lib/trireme/kubelet.conf /tmp").await?;
    kubectl(master, &format!("label node m1 {LABEL}-")).await?;
    let term = json!({"matchExpressions": [{"key": LABEL, "operator": "DoesNotExist"}]});
    let spec = json!({
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}},
        "containers": [{"name": "a", "image": DEMO_IMAGE, "imagePullPolicy": "Never", "command": ["sleep", "10000"]}]});
    let set = json!({"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "workers"},
        "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": spec}}});
    kubectl(master, &format!("apply -f - <<<'{set}'")).await?;
    kubectl(master, "wait ds workers --for=jsonpath={.status.numberReady}=1 --timeout=60s").await?;

    master.run("mv /tmp/kubelet.conf /var/lib/trireme; trireme service restart").await?;
    let warning = "grep 'node not labelled.*workers-' /var/log/trireme/server.log";
    until(warning, || async { master.run(warning).await.is_ok() }).await;
    until_healthy(master, 1).await;
    assert_eq!(labelled().await?, "");

    kubectl(master, "delete ds workers").await?;
    master.run("trireme service restart").await?;
    until("the label", || async { labelled().await.is_ok_and(|nodes| nodes == "node/m1\n") }).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_advertised_load_balancer_is_not_taken_for_a_lost_address() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let master = &master(&site).await?;
    let line = "advertise-address: 10.77.1.100";
    master.run(&format!("sed -i 's/^advertise-address: .*/{line}/' /etc/trireme/server.yaml; trireme service restart")).await?;
    until("the API server is ready", || async {
        kubectl(master, "get --raw /readyz").await.is_ok()
    })
    .await;
    master.run(&format!("grep '{line}' /etc/trireme/server.yaml")).await.map(drop)
}
