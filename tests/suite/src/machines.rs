//! Clusters of isolated machines, formed with the commands that users type.

use anyhow::{Context, Result, ensure};
use harness::binary;
use harness::site::{Machine, Site};
use requirements::Requirement::{self, Condition, Program};
use serde_json::Value;
use std::time::Instant;

use crate::namespace::DEMO_IMAGE;
use crate::wait::until;

/// Requirement of a site, beside containers.
pub const MACHINES: Requirement = Condition("ip, nsenter, unshare, strip and kubectl", || {
    ["ip", "nsenter", "unshare", "strip", "kubectl"].into_iter().all(|name| Program(name).is_met())
});

/// Lowers the eviction threshold of a node. By default a node accepts no Pods if less than 10 % of the disk, which is
/// this host's, is free.
pub const LOWER_EVICTION_THRESHOLD: &str = "echo 'eviction-hard: nodefs.available<100Mi' >>/etc/trireme/node.yaml; \
    pid=$(cat /run/trireme/node.pid); kill $pid; while kill -0 $pid 2>/dev/null; do sleep 0.1; done; \
    trireme service start";

/// Forms a cluster: `trireme init` on the first machine, and the join commands that it prints on the others, whose
/// roles are `server` or `node`. Prints the duration of each command.
#[allow(clippy::print_stdout, reason = "it prints figures")]
pub async fn form_cluster(first: &Machine, others: &[(&Machine, &str)]) -> Result<()> {
    let start = Instant::now();
    // The default profile: with `fast`, a node whose restart takes 2.5 s on a busy host counts as lost.
    let created = first.run("trireme init -o json").await?;
    println!("init: {:.2} s", start.elapsed().as_secs_f64());
    first.run(LOWER_EVICTION_THRESHOLD).await?;
    let created: Value = serde_json::from_str(&created)?;
    for (machine, role) in others {
        let command = created["join"][*role].as_str().context("a command")?;
        let start = Instant::now();
        machine.run(command).await?;
        println!("join of {} as {role}: {:.2} s", machine.name, start.elapsed().as_secs_f64());
        machine.run(LOWER_EVICTION_THRESHOLD).await?;
    }
    Ok(())
}

/// Starts four machines with the program under test, which form a cluster of three masters and a node. All join at the
/// same time.
pub async fn four_machines(site: &Site) -> Result<[Machine; 4]> {
    let mut machines = Vec::new();
    for number in 1..=4 {
        let machine = site.machine(&format!("m{number}"), 1, number).await?;
        install(&machine, machines.first()).await?;
        machines.push(machine);
    }
    let machines: [Machine; 4] = machines.try_into().ok().context("four machines")?;
    let [m1, m2, m3, m4] = &machines;
    let created: Value =
        serde_json::from_str(&m1.run("trireme init --profile fast -o json").await?)?;
    m1.run(LOWER_EVICTION_THRESHOLD).await?;
    let join = async |machine: &Machine, role: &str| {
        machine.run(created["join"][role].as_str().context("a command")?).await?;
        machine.run(LOWER_EVICTION_THRESHOLD).await
    };
    tokio::try_join!(join(m2, "server"), join(m3, "server"), join(m4, "node"))?;
    Ok(machines)
}

/// Puts the program on a machine; it is stored once for all of them.
pub async fn install(machine: &Machine, other: Option<&Machine>) -> Result<()> {
    let target = machine.dir.join("tmp/trireme");
    match other {
        Some(other) => std::fs::hard_link(other.dir.join("tmp/trireme"), target)?,
        None => {
            let mut strip = tokio::process::Command::new("strip");
            let status = strip.arg("-o").arg(target).arg(binary()).status().await?;
            ensure!(status.success(), "strip failed");
        }
    }
    machine.run("ln -s /tmp/trireme /usr/bin/trireme").await.map(drop)
}

/// Runs kubectl on a master.
pub async fn kubectl(master: &Machine, args: &str) -> Result<String> {
    master.run(&format!("kubectl --kubeconfig /var/lib/trireme/admin.conf {args}")).await
}

/// Reads an object, or a list, with `kubectl get ARGS -o json`.
pub async fn object(master: &Machine, args: &str) -> Result<Value> {
    Ok(serde_json::from_str(&kubectl(master, &format!("get {args} -o json")).await?)?)
}

/// Runs the Pod `web` on a machine. When it gets SIGTERM, it creates `/tmp/terminated` there.
pub async fn run_pod(master: &Machine, node: &Machine) -> Result<()> {
    let busybox = master.root().join("usr/bin/busybox");
    ensure!(busybox.exists(), "busybox-static is missing");
    runtime::image::build_busybox(&busybox, &node.dir.join("tmp/demo.tar"))?;
    node.run("trireme image import /tmp/demo.tar").await?;
    let script = r#"trap "touch /host/terminated; exit" TERM; echo hello; sleep 10000 & wait"#;
    let container = serde_json::json!({"name": "web", "image": DEMO_IMAGE, "imagePullPolicy": "Never",
        "command": ["sh", "-c", script], "volumeMounts": [{"name": "tmp", "mountPath": "/host"}]});
    let pod = serde_json::json!({"apiVersion": "v1", "spec": {"nodeName": node.name, "containers": [container],
        "tolerations": [{"operator": "Exists"}], "volumes": [{"name": "tmp", "hostPath": {"path": "/tmp"}}]}});
    kubectl(master, &format!("run web --image={DEMO_IMAGE} --overrides='{pod}'")).await?;
    kubectl(master, "wait pod web --for=condition=Ready --timeout=60s").await.map(drop)
}

/// Waits until `trireme status` reports this number of working masters.
pub async fn until_healthy(master: &Machine, masters: usize) {
    let summary = format!("healthy: {masters} of {masters} masters");
    until(&summary, || async {
        master.run("trireme status").await.is_ok_and(|text| text.starts_with(&summary))
    })
    .await;
}
