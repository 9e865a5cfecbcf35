//! Containers of one Pod that depend on each other: restart rules, files with variables, debugging.

use anyhow::Result;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{container_status, is_ready, shell, with};
use suite::wait::until;
use suite::{KUBECTL, SLEEP};

use crate::CLUSTER;

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_of_all_containers_reads_new_variables_from_the_init_container() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("restart-all").await?;
    let init = with(
        shell(r#"echo >> /v/runs; echo "RUN='`wc -l < /v/runs`'" > /v/env"#),
        json!({"name": "init", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}),
    );
    let rule =
        json!({"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [42]}});
    let source = json!({"fileKeyRef": {"volumeName": "v", "path": "env", "key": "RUN"}});
    let container = with(
        shell(&format!("[ $RUN = 2 ] || {{ printf DONE; exit 42; }}; {SLEEP}")),
        json!({"restartPolicy": "Never", "restartPolicyRules": [rule],
            "env": [{"name": "RUN", "valueFrom": source}],
            "terminationMessagePolicy": "FallbackToLogsOnError"}),
    );
    let spec = json!({"restartPolicy": "Never", "initContainers": [init], "containers": [container],
        "volumes": [{"name": "v", "emptyDir": {}}]});
    ns.pod("job", spec).await?;
    let restarted = |pod: &Value| is_ready(pod) && container_status(pod, "c")["restartCount"] == 1;
    let pod = ns.until("job", "has restarted", restarted).await;
    assert_eq!(container_status(&pod, "c")["lastState"]["terminated"]["message"], "DONE");
    assert_eq!(ns.exec("job", "echo $RUN").await?.trim(), "2");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_debug_container_sees_the_processes_of_its_target() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("debug-target").await?;
    ns.run("web", "exec sleep 4321").await?;
    let pod = ns.until_ready("web").await;
    let image = pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
    let command = format!(
        "debug web -c d --target=c --profile=baseline --image={image} -- cat /proc/1/cmdline"
    );
    ns.kubectl.stdout(&command.split(' ').collect::<Vec<_>>()).await?;
    until("it has seen the target", || async {
        ns.logs("web", &["-c", "d"]).await.is_ok_and(|log| log.contains("4321"))
    })
    .await;
    cluster.release().await
}
