//! The commands of the guide for an external store, as they stand there.

use anyhow::{Context, Result};
use harness::repository_file;
use harness::site::{Machine, Site};
use requirements::require;
use suite::machines::{MACHINES, install, kubectl, run_pod};
use suite::wait::until;

/// The guide's blocks of commands, with the addresses of a site.
fn blocks() -> Result<[String; 5]> {
    let text = std::fs::read_to_string(repository_file("docs/guides/external-store.md"))?;
    let text = text.replace("10.0.0.", "10.77.1.").replace("\\\n", "");
    let blocks: Vec<String> =
        text.split("\n\n").filter(|block| block.starts_with("    ")).map(Into::into).collect();
    blocks.try_into().ok().context("five blocks")
}

/// Starts each line in the background.
async fn start(machine: &Machine, services: &str) -> Result<()> {
    for line in services.lines() {
        machine
            .run(&format!(
                "cd /var/lib/trireme; name={} ip={}; {line} &>>/tmp/log &",
                machine.name, machine.ip
            ))
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_of_the_guide_runs_a_pod_after_the_loss_of_a_member() -> Result<()> {
    require!(Containers, MACHINES, Program("openssl"));
    let [certificates, store, components, token, agent] = blocks()?;
    let site = Site::new().await?;
    let master = &site.machine("m1", 1, 11).await?;
    install(master, None).await?;
    master.run(&format!("cd /var/lib/trireme; {certificates}")).await?;
    let machine_with = async |name: &str, number: u8, files: &str| {
        let machine = site.machine(name, 1, number).await?;
        install(&machine, Some(master)).await?;
        let archive = master.run(&format!("tar -cC /var/lib/trireme {files} | base64")).await?;
        machine.pipe("(base64 -d | tar -xC /var/lib/trireme)", &archive).await?;
        anyhow::Ok(machine)
    };
    let mut members = Vec::new();
    for number in 1..=3 {
        let member =
            machine_with(&format!("store{number}"), number, "store/{ca.crt,member.crt,member.key}")
                .await?;
        start(&member, &store).await?;
        members.push(member);
    }
    start(master, &components).await?;
    until("the API server is ready", || async {
        kubectl(master, "get --raw /readyz").await.is_ok()
    })
    .await;
    master.run(&format!("cd /var/lib/trireme; {token}")).await?;
    let node = machine_with("n1", 21, "bootstrap.conf").await?;
    // The disk is this host's.
    start(&node, &format!("{agent} '--eviction-hard=nodefs.available<100Mi'")).await?;
    let lookup = "busybox nslookup -type=a kubernetes.default.svc.cluster.local 10.96.0.10";
    until("the Service of DNS responds", || async { node.run(lookup).await.is_ok() }).await;

    members[0].kill()?;
    until("the API server is ready again", || async {
        kubectl(master, "get --raw /readyz").await.is_ok()
    })
    .await;
    run_pod(master, &node).await?;
    until("the Pod's log", || async {
        kubectl(master, "logs web").await.is_ok_and(|log| log == "hello\n")
    })
    .await;
    Ok(())
}
