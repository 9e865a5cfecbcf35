//! Production set-up: five isolated machines form a cluster from the Debian package, and a PostgreSQL database runs on
//! it while machines lose power, are partitioned, replaced and upgraded. The tests take turns on one such site, in any
//! order: each leaves three masters and two nodes.

#![allow(clippy::print_stdout, reason = "it prints figures")]

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::registry::{Registry, debian};
use harness::site::{Machine, Site};
use harness::{binary, repository_file};
use requirements::{Requirement, require};
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use suite::REGISTRY;
use suite::machines::{LOWER_EVICTION_THRESHOLD, MACHINES, form_cluster, kubectl, object};
use suite::namespace::is_ready;
use suite::wait::{until, until_some};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::sync::Mutex;

/// Requirement of the package and of the database image.
const DEBIAN: Requirement = Requirement::Condition("apt-get, dpkg-dev, cargo and python3", || {
    ["apt-get", "dpkg-shlibdeps", "cargo", "python3"]
        .into_iter()
        .all(|name| Requirement::Program(name).is_met())
});
const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Name of the database image, with its registry.
const IMAGE: &str = "10.77.1.50:5000/postgres:15";
/// Manifest of the database, a writer and a backup CronJob.
const MANIFEST: &str = include_str!("machines.yaml");

/// Builds the Debian package from the program under test, in a new directory below `dist`.
async fn package(dist: &Path, version: &str) -> Result<PathBuf> {
    let dist = dist.join(version);
    std::fs::create_dir(&dist)?;
    let mut command = Command::new(repository_file("scripts/package.sh"));
    // Fast compression: the package is installed once.
    command.env("TRIREME", binary()).env("VERSION", version).env("DIST", &dist);
    command.env("DPKG_DEB_COMPRESSOR_TYPE", "gzip").env("DPKG_DEB_COMPRESSOR_LEVEL", "1");
    let output = command.output().await?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{error}");
    let mut files = std::fs::read_dir(dist)?.flatten().map(|entry| entry.path());
    files.find(|file| file.extension().is_some_and(|it| it == "deb")).context("no package")
}

/// Installs a package file on a machine.
async fn install(machine: &Machine, package: &Path) -> Result<()> {
    let target = machine.dir.join("tmp/trireme.deb");
    std::fs::copy(package, &target)?;
    // Not `apt-get install`, which needs Debian's servers even if no dependency is missing.
    machine.run("dpkg --install /tmp/trireme.deb && rm /tmp/trireme.deb").await.map(drop)
}

/// Whether exactly `count` Pods with the label `app` are ready.
async fn are_ready(master: &Machine, app: &str, count: usize) -> bool {
    let pods = object(master, &format!("pods -l app={app}")).await.unwrap_or_default();
    let ready = |pods: &Vec<Value>| pods.iter().filter(|pod| is_ready(pod)).count();
    pods["items"].as_array().is_some_and(|pods| ready(pods) == count)
}

/// Acknowledged rows of the writer's log, with their times in milliseconds, and its failures.
async fn written(master: &Machine) -> Result<(Vec<(u64, u64)>, Vec<String>)> {
    let log = kubectl(master, "logs deployment/writer").await?;
    let (mut stored, mut failed) = (Vec::new(), Vec::new());
    for line in log.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["stored", number, at] => stored.push((number.parse()?, at.parse()?)),
            _ => failed.push(line.to_owned()),
        }
    }
    Ok((stored, failed))
}

/// Waits until the writer has stored ten more rows.
async fn until_writes(master: &Machine) -> Result<()> {
    let before = written(master).await?.0.len();
    until("the writer writes", || async {
        written(master).await.is_ok_and(|(stored, _)| stored.len() > before + 10)
    })
    .await;
    Ok(())
}

/// Longest pause between two stored rows, in milliseconds.
fn longest_pause(stored: &[(u64, u64)]) -> u64 {
    stored.windows(2).map(|pair| pair[1].1 - pair[0].1).max().unwrap_or_default()
}

/// Name of the machine with the Raft leader.
async fn leader(on: &Machine) -> Result<String> {
    let status: Value = serde_json::from_str(&on.run("trireme status -o json").await?)?;
    let members = status["members"].as_array().context("members")?;
    let leader = members.iter().find(|member| member["role"] == "leader").context("a leader")?;
    Ok(leader["name"].as_str().context("its name")?.to_owned())
}

fn seconds(start: Instant) -> String {
    format!("{:.2} s", start.elapsed().as_secs_f64())
}

/// A cluster with the database and its writer. Fields are dropped in their order.
struct Installation {
    masters: Vec<Machine>,
    database_node: Machine,
    writer_node: Machine,
    /// The package that the machines have installed.
    package: PathBuf,
    dist: TempDir,
    /// Whether every scenario that has begun has passed.
    is_intact: bool,
    _registry: (Registry, Machine),
    site: Site,
}

impl Installation {
    async fn start() -> Result<Self> {
        let site = Site::new().await?;
        let images = site.machine("images", 1, 50).await?;
        let registry = Registry::on(&images).await?;
        let image = debian(&images.dir.join("tmp/image"), &["postgresql"], "exec postgres").await?;
        registry.put("postgres", Some("15"), &image)?;
        drop(image);
        let dist = TempDir::with_prefix("trireme-suite-dist-")?;
        let package = package(dist.path(), VERSION).await?;
        let mut masters = form_machines(&site, &package).await?;
        let (writer_node, database_node) = masters.pop().zip(masters.pop()).context("two nodes")?;
        start_database(&masters[0]).await?;
        let _registry = (registry, images);
        Ok(Self {
            masters,
            database_node,
            writer_node,
            package,
            dist,
            is_intact: true,
            _registry,
            site,
        })
    }

    fn master(&self) -> &Machine {
        &self.masters[0]
    }
}

/// Runs a scenario alone on the shared installation, then checks that the writer writes and no row is lost. The last
/// scenario also checks that a node with a running Pod can be uninstalled.
async fn take_turn(scenario: impl AsyncFnOnce(&mut Installation) -> Result<()>) -> Result<()> {
    static RUNNING: Mutex<Weak<Mutex<Installation>>> = Mutex::const_new(Weak::new());
    let mut running = RUNNING.lock().await;
    let shared = match running.upgrade() {
        Some(shared) => shared,
        None => Arc::new(Mutex::new(Installation::start().await?)),
    };
    *running = Arc::downgrade(&shared);
    drop(running);

    let mut installation = shared.lock().await;
    ensure!(std::mem::take(&mut installation.is_intact), "an earlier scenario has failed");
    scenario(&mut installation).await?;
    until_writes(installation.master()).await?;
    check_rows(installation.master()).await?;
    installation.is_intact = true;
    drop(installation);

    if let Some(last) = Arc::into_inner(shared).map(Mutex::into_inner) {
        last.writer_node.run("trireme uninstall --yes").await?;
        assert_eq!(last.writer_node.run("ls -A /var/lib/trireme").await?, "");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn database_keeps_its_rows_when_its_pod_is_deleted() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let master = installation.master();
        let first_pod = object(master, "pod db-0").await?["metadata"]["uid"].clone();
        kubectl(master, "delete pod db-0").await?;
        let start = Instant::now();
        until("the database is ready again", || async {
            let pod = object(master, "pod db-0").await.unwrap_or_default();
            pod["metadata"]["uid"] != first_pod && are_ready(master, "db", 1).await
        })
        .await;
        println!("database ready again, its image there: {}", seconds(start));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn leading_master_loses_power_and_is_replaced() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let begun = written(installation.master()).await?.0.len() - 1;
        let name = leader(installation.master()).await?;
        let at = installation.masters.iter().position(|master| master.name == name);
        installation.masters.remove(at.context("the leader is a master")?).kill()?;
        let master = installation.master();
        until_writes(master).await?;
        let pause = longest_pause(&written(master).await?.0[begun..]);
        println!("after the power loss of {name}: longest pause of the writer {pause} ms");
        let new = replace(&installation.site, &installation.package, master, &name).await?;
        installation.masters.push(new);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_recovers_from_a_second_without_a_majority() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let others = &installation.masters[1..];
        try_join_all(others.iter().map(|master| master.set_cable(false))).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        try_join_all(others.iter().map(|master| master.set_cable(true))).await?;
        for master in &installation.masters {
            until("the master reads from the store", || are_ready(master, "db", 1)).await;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn database_returns_after_its_node_was_cut_off() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let (node, master) = (&installation.database_node, installation.master());
        let name = format!("node {}", node.name);
        for is_plugged in [false, true] {
            node.set_cable(is_plugged).await?;
            until(&format!("{name} is ready: {is_plugged}"), || async {
                object(master, &name).await.is_ok_and(|found| is_ready(&found) == is_plugged)
            })
            .await;
        }
        until("the database is ready", || are_ready(master, "db", 1)).await;
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_fails_while_all_machines_are_upgraded() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let newer = format!("{VERSION}+1");
        installation.package = package(installation.dist.path(), &newer).await?;
        let master = installation.master();
        let failures = written(master).await?.1.len();
        let nodes = [&installation.database_node, &installation.writer_node];
        for machine in installation.masters.iter().chain(nodes) {
            install(machine, &installation.package).await?;
            assert_eq!(machine.run("dpkg-query -W -f '${Version}' trireme").await?, newer);
            until(&format!("{} is ready again", machine.name), || async {
                let node = object(master, &format!("node {}", machine.name)).await;
                is_ready(&node.unwrap_or_default())
            })
            .await;
            until_writes(master).await?;
        }
        let events = kubectl(master, "get events").await?;
        assert_eq!(written(master).await?.1[failures..], [""; 0], "failed writes\n{events}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_job_dumps_the_database() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let master = installation.master();
        kubectl(master, "create job now --from=cronjob/dump").await?;
        until("the dump is made", || async {
            object(master, "job now").await.unwrap_or_default()["status"]["succeeded"] == 1
        })
        .await;
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn unprivileged_user_finds_no_secret_on_a_master_or_a_node() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let (master, node) = (installation.master(), &installation.database_node);
        let (secret, encoded) = ("kQ7zXw2pLm9vRt4", "a1E3elh3MnBMbTl2UnQ0");
        kubectl(master, &format!("create secret generic password --from-literal=P={secret}")).await?;
        let container = serde_json::json!({"name": "reader", "image": IMAGE,
            "command": ["sh", "-c", "echo $P | tee /tmp/p /dev/shm/p; exec sleep 1000"],
            "envFrom": [{"secretRef": {"name": "password"}}], "volumeMounts": [{"name": "p", "mountPath": "/p"}]});
        let pod = serde_json::json!({"apiVersion": "v1", "spec": {"nodeName": node.name, "containers": [container],
            "terminationGracePeriodSeconds": 0, "volumes": [{"name": "p", "secret": {"secretName": "password"}}]}});
        kubectl(master, &format!("run reader --image={IMAGE} --overrides='{pod}'")).await?;
        until("the Pod has logged the Secret", || async {
            kubectl(master, "logs reader").await.is_ok_and(|log| log.contains(secret))
        })
        .await;
        let search = format!(
            "grep -rlsF -D skip --exclude-dir=usr -e {secret} -e {encoded} /var/lib/trireme /var/lib/kubelet /var/log/trireme /etc/trireme /run"
        );
        let unprivileged = format!("setpriv --reuid=65534 --regid=65534 --clear-groups sh -c \"{search} -e 'PRIVATE KEY' -e key-data || :\"");
        for machine in [master, node] {
            machine.run(&format!("{search} -q")).await.context("root finds the Secret")?;
            assert_eq!(machine.run(&unprivileged).await?, "", "{}", machine.name);
        }
        // As version 0.1.0 left them.
        master.run("cd /var/lib/trireme; chmod 755 . node; chmod -R go+rX raft store").await?;
        assert_ne!(master.run(&unprivileged).await?, "");
        master.run("trireme service restart").await?;
        assert_eq!(master.run(&unprivileged).await?, "");
        until_healthy(master).await;
        kubectl(master, "delete pod reader --wait=false").await.map(drop)
    })
    .await
}

async fn until_healthy(master: &Machine) {
    until("the cluster is healthy", || async { master.run("trireme status").await.is_ok() }).await;
}

/// Longer than the longest self-fencing timeout (300 s), and than a node's grace period (50 s) and the toleration
/// of its Pods (300 s) together.
const OUTAGE: Duration = Duration::from_secs(420);
/// Time after the outage in which the controllers would give up a node.
const AFTERMATH: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn database_takes_writes_while_all_masters_are_off_and_then_replaced() -> Result<()> {
    require!(Containers, MACHINES, REGISTRY, DEBIAN);
    take_turn(async |installation| {
        let start_time = "exec db-0 -- psql -h 127.0.0.1 -U postgres -qAt -c 'select pg_postmaster_start_time()'";
        let started = kubectl(installation.master(), start_time).await?;
        let (stored, failed) = written(installation.master()).await?;
        switch_off_and_on(installation).await?;
        let during_outage = written(installation.master()).await?.0.len() - stored.len();
        tokio::time::sleep(AFTERMATH).await;
        for _ in 0..installation.masters.len() {
            let new = installation.site.wipe(installation.masters.remove(0)).await?;
            install(&new, &installation.package).await?;
            allow_registry(&new)?;
            let join = installation.master().run("trireme token create --print-master-join-command").await?;
            new.run(join.trim()).await?;
            new.run(LOWER_EVICTION_THRESHOLD).await?;
            until_healthy(&new).await;
            assert!(new.run("trireme status").await?.starts_with("healthy: 3 of 3 masters"));
            installation.masters.push(new);
        }
        assert_eq!(kubectl(installation.master(), start_time).await?, started);
        let (all_stored, all_failed) = written(installation.master()).await?;
        assert_eq!(all_failed[failed.len()..], [""; 0], "failed writes");
        let rows = &all_stored[stored.len()..];
        println!("{} rows, {during_outage} of them during the outage; longest pause {} ms", rows.len(), longest_pause(rows));
        Ok(())
    })
    .await
}

async fn switch_off_and_on(installation: &Installation) -> Result<()> {
    let masters = || installation.masters.iter();
    try_join_all(masters().map(|master| master.set_cable(false))).await?;
    try_join_all(masters().map(|master| master.run("kill -9 $(grep -h . /run/trireme/*.pid)")))
        .await?;
    tokio::time::sleep(OUTAGE).await;
    let rows = async || {
        installation
            .writer_node
            .run("cat /var/lib/trireme/node/logs/default_writer*/*/* | grep -c stored")
            .await
    };
    let before = rows().await?;
    until("the writer still writes", || async { rows().await.is_ok_and(|now| now != before) })
        .await;
    let log = installation.database_node.run("cat /var/log/trireme/node.log").await?;
    assert!(log.contains("no master could be reached"), "{log}");
    try_join_all(masters().map(|master| master.set_cable(true))).await?;
    try_join_all(masters().map(|master| master.run("trireme service start"))).await?;
    until_healthy(installation.master()).await;
    Ok(())
}

/// Forms a cluster of three masters and two nodes, the last one behind a router.
async fn form_machines(site: &Site, deb: &Path) -> Result<Vec<Machine>> {
    let mut machines = Vec::new();
    for (name, segment, number) in
        [("m1", 1, 1), ("m2", 1, 2), ("m3", 1, 3), ("n4", 1, 4), ("n5", 2, 5)]
    {
        let machine = site.machine(name, segment, number).await?;
        install(&machine, deb).await?;
        allow_registry(&machine)?;
        machines.push(machine);
    }
    let others: Vec<_> = machines[1..].iter().zip(["server", "server", "node", "node"]).collect();
    form_cluster(&machines[0], &others).await?;
    Ok(machines)
}

/// Starts the database and its writer.
async fn start_database(m1: &Machine) -> Result<()> {
    let apply = "kubectl --kubeconfig /var/lib/trireme/admin.conf apply -f -";
    m1.pipe(apply, &MANIFEST.replace("IMAGE", IMAGE)).await?;
    let start = Instant::now();
    until("the database is ready", || are_ready(m1, "db", 1)).await;
    println!("database ready, its image pulled: {}", seconds(start));
    until("the writer runs", || are_ready(m1, "writer", 1)).await;
    until_writes(m1).await
}

/// Replaces a dead master by a new machine.
async fn replace(site: &Site, deb: &Path, master: &Machine, dead: &str) -> Result<Machine> {
    master.run(&format!("trireme forget {dead}")).await?;
    let new = site.machine("m6", 1, 6).await?;
    install(&new, deb).await?;
    allow_registry(&new)?;
    let command = master.run("trireme token create --print-master-join-command").await?;
    new.run(command.trim()).await?;
    let members = until_some("three masters are members", || async {
        let status: Value =
            serde_json::from_str(&new.run("trireme status -o json").await.ok()?).ok()?;
        let members = status["members"].as_array()?.clone();
        (members.len() == 3 && members.iter().all(|one| one["id"] != "")).then_some(members)
    });
    let names: BTreeSet<String> =
        members.await.iter().filter_map(|one| one["name"].as_str().map(str::to_owned)).collect();
    assert!(names.contains("m6") && !names.contains(dead), "{names:?}");
    Ok(new)
}

/// Checks that every acknowledged row is in the database.
async fn check_rows(master: &Machine) -> Result<()> {
    let (stored, _) = written(master).await?;
    let select = "exec db-0 -- psql -h 127.0.0.1 -U postgres -qAt -c 'select n from t'";
    let rows = kubectl(master, select).await?;
    let rows: BTreeSet<u64> = rows.lines().filter_map(|line| line.parse().ok()).collect();
    let lost = stored.iter().filter(|(number, _)| !rows.contains(number)).count();
    assert_eq!(lost, 0, "of {} acknowledged rows", stored.len());
    Ok(())
}

/// Lets a machine pull from the registry without TLS.
fn allow_registry(machine: &Machine) -> Result<()> {
    let (host, _) = IMAGE.split_once('/').context("a registry")?;
    let root = machine.root().join("etc/containerd/certs.d").join(host);
    std::fs::create_dir_all(&root)?;
    std::fs::write(root.join("hosts.toml"), format!("server = \"http://{host}\"\n"))?;
    Ok(())
}
