//! Clusters of `trireme init --static-pods`.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::site::{Machine, Site};
use requirements::require;
use serde_json::Value;
use suite::machines::{MACHINES, install, kubectl, object, run_pod, until_healthy};
use suite::namespace::is_ready;
use suite::wait::until;

/// The disk is this host's.
const NODE_FLAGS: &str = "'--eviction-hard=nodefs.available<100Mi'";
/// Prints the ids of the components' processes.
const COMPONENTS: &str = "pgrep -f '^/usr/bin/trireme (server|node) .*--only'";

/// Forms a cluster of a first master and machines with these roles.
async fn cluster(site: &Site, roles: &[&str]) -> Result<Vec<Machine>> {
    let mut machines = vec![site.machine("m1", 1, 1).await?];
    install(&machines[0], None).await?;
    let init = format!("trireme init --static-pods --api-address 10.77.1.100 {NODE_FLAGS} -o json");
    let created: Value = serde_json::from_str(&machines[0].run(&init).await?)?;
    for (role, number) in roles.iter().zip(2..) {
        let machine = site.machine(&format!("m{number}"), 1, number).await?;
        install(&machine, machines.first()).await?;
        machine
            .run(&format!("{} {NODE_FLAGS}", created["join"][role].as_str().context("a command")?))
            .await?;
        machines.push(machine);
    }
    Ok(machines)
}

/// Waits until the components' Pods are ready, controllers and scheduler replace a Pod, and all proxies lead to it.
async fn until_working(machines: &[Machine], masters: usize) -> Result<()> {
    let master = &machines[0];
    until_healthy(master, masters).await;
    for (label, count) in
        [("tier=control-plane", 4 * masters), ("k8s-app=kube-proxy", machines.len())]
    {
        until(&format!("{count} Pods with {label} are ready"), || async {
            let pods = object(master, &format!("pods -n kube-system -l {label}"))
                .await
                .unwrap_or_default();
            pods["items"].as_array().into_iter().flatten().filter(|pod| is_ready(pod)).count()
                == count
        })
        .await;
    }
    kubectl(master, "delete pods -n kube-system -l k8s-app=kube-dns --grace-period=1").await?;
    for machine in machines {
        let lookup = "busybox nslookup -type=a kubernetes.default.svc.cluster.local 10.96.0.10";
        until("the Service of DNS responds", || async { machine.run(lookup).await.is_ok() }).await;
    }
    kubectl(master, "--server=https://10.77.1.100:6443 get nodes").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_survives_a_cold_start_of_all_machines() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = cluster(&site, &["server", "server", "node"]).await?;
    kubectl(&machines[0], "create configmap kept").await?;
    let machines =
        try_join_all(machines.into_iter().map(|machine| site.power_cycle(machine))).await?;
    // As systemd does at boot: the agent is the only service.
    for machine in machines.iter().rev() {
        let agent = "mkdir -p /run/trireme; trireme node --detached --config /etc/trireme/node.yaml \
            &>>/var/log/trireme/node.log & echo $! >/run/trireme/node.pid";
        machine.run(agent).await?;
    }
    until_working(&machines, 3).await?;
    kubectl(&machines[1], "get configmap kept").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_passes_the_drill() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = cluster(&site, &["server", "server", "node"]).await?;
    machines[0].run("trireme settings set drills=true").await?;
    until_working(&machines, 3).await?;
    let report =
        machines[0].run("trireme drill --yes -o json 2>/tmp/progress || cat /tmp/progress").await?;
    ensure!(
        serde_json::from_str(&report).is_ok_and(|report: Value| report["verdict"] == "passed"),
        "{report}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_replaces_the_components_and_no_other_pod() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = cluster(&site, &[]).await?;
    let master = &machines[0];
    run_pod(master, master).await?;
    let before = master.run(COMPONENTS).await?;
    let restart_agent = "pid=$(cat /run/trireme/node.pid); kill $pid; while kill -0 $pid; do sleep 0.1; done; trireme service start";
    master.run(restart_agent).await?;
    until_working(&machines, 1).await?;
    assert_eq!(
        master.run(COMPONENTS).await?,
        before,
        "a restart of the agent touches no component"
    );

    master.run("cp /tmp/trireme /tmp/new; echo upgraded >>/tmp/new; mv /tmp/new /tmp/trireme; trireme service try-restart").await?;
    until_working(&machines, 1).await?;
    let ends = master
        .run(&format!("for pid in $({COMPONENTS}); do tail -c 9 /proc/$pid/exe; done"))
        .await?;
    assert_eq!(ends, "upgraded\n".repeat(5));
    assert_eq!(
        object(master, "pod web").await?["status"]["containerStatuses"][0]["restartCount"],
        0
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_flag_is_reported_and_named_files_reach_the_pods() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let master = &cluster(&site, &[]).await?[0];
    master.run("echo 'token-auth-file: /srv/auth/tokens' >>/etc/trireme/server.yaml; trireme service restart || true").await?;
    until("the cause is named", || async {
        master
            .fail("trireme service status")
            .await
            .is_ok_and(|text| text.contains("/srv/auth/tokens"))
    })
    .await;
    master.run("echo secret,jane,1 >/srv/auth/tokens; trireme service start").await?;
    until_healthy(master, 1).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn components_follow_new_certificates_and_authorities() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = cluster(&site, &[]).await?;
    for step in
        ["rotate", "authority add --store", "authority switch --store", "authority remove --store"]
    {
        machines[0].run(&format!("trireme certs {step}")).await?;
    }
    // The API server has to connect again, with files that it didn't have at its start.
    machines[0].run("kill -KILL $(pgrep -f '^/usr/bin/trireme .*--only=store')").await?;
    until_working(&machines, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_quorum_is_recovered_and_one_of_two_masters_can_leave() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = cluster(&site, &["server"]).await?;
    let (m1, m2) = (&machines[0], &machines[1]);
    m2.run("trireme service stop").await?;
    m1.run("trireme recover --yes").await?;
    m2.run(&format!("trireme rejoin {}", m1.ip)).await?;
    until_healthy(m1, 2).await;
    m2.run("trireme uninstall --yes").await?;
    let left = "ls -A /var/lib/trireme | grep -v backups || true; pgrep -l trireme || true; nft list tables";
    assert_eq!(m2.run(left).await?, "");
    until_healthy(m1, 1).await;
    Ok(())
}
