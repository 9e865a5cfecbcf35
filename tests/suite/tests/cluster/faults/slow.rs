//! Every fault on each kind of cluster, and the guards of installed clusters.

mod dashboard;

use anyhow::{Context, Result, ensure};
use drill::faults::installed::InstalledCluster;
use drill::faults::record::API;
use drill::target::FaultKind::{Cut, Freeze, Kill, OneWayCut, Restart};
use drill::target::{Fault, Role, Target};
use harness::faults::inject;
use harness::site::{Machine, Site};
use harness::{Cluster, Options};
use nix::sched::{CloneFlags, setns};
use requirements::require;
use serde_json::{Value, json};
use std::fs::File;
use std::time::Duration;
use suite::machines::{MACHINES, install, kubectl, object, run_pod};
use suite::wait::until;

use super::{fault, refusal, until_moved, until_topology, until_whole};

/// Three masters and a node. The test's thread is on the network of a fifth machine.
struct Lab {
    machines: Vec<Machine>,
    own_network: File,
    _site: Site,
}

impl Lab {
    async fn new(init_flags: &str, m3_flags: &str) -> Result<Self> {
        let (site, mut machines) = (Site::new().await?, Vec::new());
        for number in 1..=5 {
            let machine = site.machine(&format!("m{number}"), 1, number).await?;
            install(&machine, machines.first()).await?;
            machines.push(machine);
        }
        let node = "--eviction-hard 'nodefs.available<100Mi'";
        let init = format!(
            "trireme init --profile fast --disable metrics --api-address 10.77.1.100 -o json {node} {init_flags}"
        );
        let created: Value = serde_json::from_str(&machines[0].run(&init).await?)?;
        let m3_flags = if m3_flags.is_empty() { node } else { m3_flags };
        for (machine, (role, flags)) in
            machines[1..].iter().zip([("server", node), ("server", m3_flags), ("node", node)])
        {
            machine
                .run(&format!("{} {flags}", created["join"][role].as_str().context("a command")?))
                .await?;
        }
        let own_network = File::open("/proc/thread-self/ns/net")?;
        setns(File::open(machines[4].root().with_file_name("ns/net"))?, CloneFlags::CLONE_NEWNET)?;
        Ok(Self { machines, own_network, _site: site })
    }

    fn target(&self) -> Result<InstalledCluster> {
        Ok(InstalledCluster::new(
            client::kubeconfig::load(&self.machines[0].dir.join("state/admin.conf"))?,
            None,
        )?)
    }

    async fn drill(&self) -> Result<InstalledCluster> {
        let target = self.target()?;
        until_whole(&target).await;
        until("the cluster is reserved", || async { target.acquire().await.is_ok() }).await;
        Ok(target)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = setns(&self.own_network, CloneFlags::CLONE_NEWNET);
    }
}

async fn until_lost(target: &dyn Target, hosts: &[&str]) {
    until_topology(target, &format!("just {hosts:?} are lost"), |now| {
        now.hosts.iter().all(|host| host.is_healthy != hosts.contains(&host.name.as_str()))
    })
    .await;
}

/// Injects each kind of fault into a role and into a zone.
async fn faults_take_effect_and_heal(target: &dyn Target, zone: &[&str]) -> Result<()> {
    let steps = [
        (Kill, Role::Scheduler),
        (Freeze, Role::Controllers),
        (Cut, Role::Address),
        (OneWayCut, Role::StoreLeader),
        (Restart, Role::StoreLeader),
    ];
    for (kind, role) in steps {
        until_whole(target).await;
        let topology =
            until_topology(target, &format!("{role} has a holder for the {kind}"), |now| {
                now.holder(role).is_some()
            })
            .await;
        let host = &topology.roles[&role];
        inject(target, &Fault { role: Some(role), ..fault(kind, &[host]) }).await?;
        until_moved(target, role, host).await;
        target.heal().await?;
        until_whole(target).await;
        inject(target, &fault(kind, zone)).await?;
        if kind != Restart {
            until_lost(target, zone).await;
        }
        target.heal().await?;
    }
    until_whole(target).await;
    inject(target, &Fault { duration: Duration::from_secs(1), ..fault(Kill, zone) }).await?;
    until_whole(target).await;
    Ok(target.heal().await?)
}

#[tokio::test]
async fn faults_of_a_dev_cluster_take_effect_and_heal() -> Result<()> {
    require!(Containers);
    let mut cluster = Cluster::isolated(Options::default()).await?;
    faults_take_effect_and_heal(&cluster.target(), &["master-2", "node-2"]).await?;
    let _frozen = cluster.inject(Freeze, "master-1").await?;
    cluster.stop().await
}

#[tokio::test]
async fn faults_of_services_take_effect_and_heal() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--set drills=true", "--no-node").await?;
    run_pod(&lab.machines[0], &lab.machines[3]).await?;
    faults_take_effect_and_heal(&lab.drill().await?, &["m3", "m4"]).await?;
    assert_eq!(
        object(&lab.machines[0], "pod web").await?["status"]["containerStatuses"][0]["restartCount"],
        0
    );
    Ok(())
}

#[tokio::test]
async fn faults_of_static_pods_take_effect_and_heal() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--set drills=true --static-pods", "").await?;
    faults_take_effect_and_heal(&lab.drill().await?, &["m3", "m4"]).await
}

/// Shell code that sets `pid` and `group` to those of the machine's `trireme fault`.
const FIND_EXECUTOR: &str = "for at in /proc/[0-9]*; do case $(tr '\\0' ' ' <$at/cmdline) in \
    '/tmp/trireme fault --order'*) read -r pid _ _ _ group _ <$at/stat;; esac; done";

#[tokio::test]
async fn faults_end_without_their_drill_their_executor_or_the_quorum() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--set drills=true", "--no-node").await?;
    let (m2, m3) = (&lab.machines[1], &lab.machines[2]);
    let abandoned = lab.drill().await?;
    inject(&abandoned, &fault(Cut, &["m2"])).await?;
    until_lost(&abandoned, &["m2"]).await;
    drop(abandoned);
    let target = lab.drill().await?;
    for kind in [Freeze, Kill] {
        inject(&target, &fault(kind, &["m2"])).await?;
        until_lost(&target, &["m2"]).await;
        m2.run(&format!("{FIND_EXECUTOR}; kill -KILL $pid")).await?;
        until_whole(&target).await;
        assert!(target.heal().await.is_err_and(|error| error.to_string().contains("was killed")));
    }
    inject(&target, &fault(Freeze, &["m2"])).await?;
    until_lost(&target, &["m2"]).await;
    m3.run("trireme service stop").await?;
    until_lost(&target, &["m3"]).await;
    m3.run("trireme service start").await?;
    until_whole(&target).await;
    inject(&target, &Fault { duration: Duration::from_secs(30), ..fault(Cut, &["m2"]) }).await?;
    until_lost(&target, &["m2"]).await;
    m2.run(&format!("{FIND_EXECUTOR}; kill -KILL -- -$group")).await?;
    until_lost(&target, &[]).await;
    assert_eq!(m2.run("trireme fault --end").await?, "fault ended\n");
    Ok(())
}

#[tokio::test]
async fn a_cut_hits_the_cluster_and_its_pods_but_no_other_service() -> Result<()> {
    require!(Containers, MACHINES, Program("nft"));
    let lab = Lab::new("--set drills=true", "--no-node").await?;
    let (m1, m2) = (&lab.machines[0], &lab.machines[1]);
    run_pod(m1, m2).await?;
    let ping = format!("busybox ping -c1 -W2 {}", object(m1, "pod web").await?["status"]["podIP"]);
    until("the Pod responds", || async { m1.run(&ping).await.is_ok() }).await;
    m2.run("for port in 22 8080; do busybox httpd -p $port -h /etc; done").await?;
    let target = lab.drill().await?;
    inject(&target, &fault(Cut, &["m2"])).await?;
    until_lost(&target, &["m2"]).await;
    m1.fail(&ping).await?;
    for port in [22, 8080] {
        assert_eq!(
            m1.run(&format!("timeout 60 busybox wget -qO- http://{}:{port}/hostname", m2.ip))
                .await?,
            "m2\n"
        );
    }
    let rules = m2.run("nft list ruleset").await?;
    assert!(rules.contains("table netdev trireme-drill"), "{rules}");
    target.heal().await?;
    assert!(!m2.run("nft list tables").await?.contains("drill"));
    m1.run(&ping).await.map(drop)
}

async fn assert_refused(master: &Machine, args: &str, body: &Fault, expected: &str) -> Result<()> {
    std::fs::write(master.dir.join("tmp/body"), json!(body).to_string())?;
    let outcome = kubectl(master, &format!("{args} -f /tmp/body")).await;
    ensure!(
        outcome.as_ref().is_err_and(|error| error.to_string().contains(expected)),
        "no {expected:?} in {outcome:?}"
    );
    Ok(())
}

#[tokio::test]
async fn faults_need_the_setting_and_a_permission_and_are_audited() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("", "--no-node").await?;
    let (m1, target, kill) = (&lab.machines[0], lab.target()?, fault(Kill, &["m2"]));
    let policy = json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy",
        "rules": [{"level": "Request", "resources": [{"group": "drill.trireme.dev", "resources": ["faults"]}]}]});
    m1.pipe("cat >/tmp/policy.yaml", &policy.to_string()).await?;
    m1.pipe(
        "cat >>/etc/trireme/server.yaml",
        "audit-policy-file: /tmp/policy.yaml\naudit-log-path: /tmp/audit.log\n",
    )
    .await?;
    m1.run("trireme service restart").await?;
    until_whole(&target).await;
    assert!(refusal(target.acquire().await).contains("settings set drills=true"));
    assert!(refusal(target.inject(&kill).await).contains("not enabled"));
    m1.run("trireme settings set drills=true").await?;
    for args in [
        "clusterrole proxy --verb='*' --resource=nodes,nodes/proxy",
        "clusterrolebinding proxy --clusterrole=proxy --user=ann",
        "rolebinding owner --clusterrole=cluster-admin --user=ann",
        "clusterrolebinding bob --clusterrole=cluster-admin --user=bob",
    ] {
        kubectl(m1, &format!("create {args}")).await?;
    }
    let create = format!("--server https://{}:6443 create --raw {API}", m1.ip);
    assert_refused(m1, &format!("--as ann {create}/faults/x"), &kill, "cannot create resource")
        .await?;
    assert_refused(
        m1,
        &format!("--as ann {create}/namespaces/default/faults/x"),
        &kill,
        "NotFound",
    )
    .await?;
    assert_refused(
        m1,
        &format!("--as system:node:m4 --as-group system:nodes replace --raw {API}/orders/m2"),
        &kill,
        "Forbidden",
    )
    .await?;
    assert_refused(m1, &format!("--as bob {create}/faults/x"), &kill, "no reservation").await?;
    assert_eq!(
        kubectl(m1, "--as ann create --raw /api/v1/nodes/m2/proxy/fault-orders -f /tmp/body")
            .await?,
        "ok"
    );
    assert!(!target.topology().await?.has_fault);
    until("the request is audited", || async {
        m1.run(r#"grep bob /tmp/audit.log | grep '"hosts":\["m2"\]'"#).await.is_ok()
    })
    .await;
    Ok(())
}

#[tokio::test]
async fn faults_come_one_at_a_time_and_never_cost_the_quorum() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--set drills=true", "--no-node").await?;
    let (m1, target, kill) = (&lab.machines[0], lab.drill().await?, fault(Kill, &["m2"]));
    assert!(refusal(lab.target()?.acquire().await).contains("another drill"));
    assert!(
        refusal(target.inject(&Fault { duration: Duration::MAX, ..kill.clone() }).await)
            .contains("may last")
    );
    inject(&target, &fault(Freeze, &["m4"])).await?;
    until("a second fault is refused", || async {
        refusal(target.inject(&kill).await).contains("another fault")
    })
    .await;
    target.heal().await?;
    assert!(
        kubectl(m1, "get events --field-selector reason=DrillFault")
            .await?
            .contains("ordered the fault freeze")
    );
    inject(&target, &fault(Kill, &["m3"])).await?;
    until_lost(&target, &["m3"]).await;
    // The operator's stop outlasts the fault.
    lab.machines[2].run("trireme service stop").await?;
    until_topology(&target, "the fault has ended", |now| !now.has_fault).await;
    assert!(lab.machines[2].run("! trireme service status 2>&1").await?.contains("not running"));
    assert!(refusal(target.inject(&kill).await).contains("would cost the quorum"));
    Ok(())
}

#[tokio::test]
async fn the_command_measures_a_cut_of_its_own_master_and_may_be_killed() -> Result<()> {
    require!(Containers, MACHINES);
    let lab = Lab::new("--set drills=true", "--no-node").await?;
    let (m1, target) = (&lab.machines[0], lab.target()?);
    let drill = "trireme drill /tmp/steps --yes --interval 250ms --skip-probe services,dns,scheduling,controllers";
    until_whole(&target).await;
    m1.pipe("cat >/tmp/steps", "steps: [{fault: cut, target: host/m1, duration: 20s}]").await?;
    // Longer than a reservation lasts, so the drill has reached the other masters meanwhile.
    m1.run(&format!("{drill} >&2")).await?;
    until_whole(&target).await;
    m1.pipe("cat >/tmp/steps", "steps: [{fault: kill, target: host/m1, duration: 10m}]").await?;
    let pid = m1.run(&format!("{drill} >/var/log/trireme/drill.log 2>&1 & echo $!")).await?;
    let has_fault = || m1.root().join("run/trireme/drill_fault.json").exists();
    stdx::wait::wait_until("the fault has started", has_fault).await;
    m1.run(&format!("kill -KILL {pid}")).await?;
    until_whole(&target).await;
    assert!(!has_fault());
    Ok(())
}
