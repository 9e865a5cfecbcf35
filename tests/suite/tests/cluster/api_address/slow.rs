//! Failures and changes of addresses, mostly with kubectl and etcdctl on a machine behind a router.

use anyhow::{Context, Result};
use client::Client;
use harness::site::{Machine, Site};
use harness::{Cluster, Options};
use k8s_openapi::api::core::v1::Namespace;
use requirements::require;
use serde_json::Value;
use std::net::IpAddr;
use suite::machines::{MACHINES, install, kubectl, run_pod, until_healthy};
use suite::wait::{until, until_some};
use tokio::{io::AsyncReadExt, net::TcpStream};

const ADDRESS: &str = "10.77.1.100";
/// The disk is this host's.
const NODE_FLAGS: &str = "'--eviction-hard=nodefs.available<100Mi'";
const KUBECTL: &str = "timeout 10 kubectl --kubeconfig /tmp/config";
/// Without pings, only a reset ends a connection.
const ETCDCTL: &str = "/tmp/etcdctl --endpoints https://10.77.1.100:2379 --cacert /tmp/ca.crt --cert /tmp/client.crt \
    --key /tmp/client.key --keepalive-time 1h";

async fn machines<const N: usize>(site: &Site, segments: [u8; N]) -> Result<[Machine; N]> {
    let mut all = Vec::new();
    for (segment, number) in segments.into_iter().zip(1..) {
        let machine = site.machine(&format!("m{number}"), segment, number).await?;
        install(&machine, all.first()).await?;
        all.push(machine);
    }
    all.try_into().ok().context("all machines")
}

async fn init(machine: &Machine, flags: &str) -> Result<Value> {
    Ok(serde_json::from_str(&machine.run(&format!("trireme init -o json {flags}")).await?)?)
}

async fn join(machine: &Machine, created: &Value, role: &str) -> Result<String> {
    machine
        .run(&format!("{} {NODE_FLAGS}", created["join"][role].as_str().context("a command")?))
        .await
}

async fn until_works(machine: &Machine, line: &str) -> String {
    until_some(line, || async { machine.run(line).await.ok() }).await
}

async fn renumber(machine: &Machine, address: &str) -> Result<String> {
    let route = "ip route add default via 10.77.1.254 dev eth0 onlink";
    machine
        .run(&format!("ip -4 addr flush dev eth0; ip addr add {address} dev eth0; {route}"))
        .await
}

/// Waits until a master serves the log of the Pod on a node's new address, which needs a new certificate.
async fn until_followed(master: &Machine, node: &Machine, address: &str) -> Result<()> {
    let get = format!("get node {} -o wide", node.name);
    until(address, || async { kubectl(master, &get).await.is_ok_and(|row| row.contains(address)) })
        .await;
    until("the log", || async {
        kubectl(master, "logs web").await.is_ok_and(|log| log == "hello\n")
    })
    .await;
    assert_eq!(kubectl(master, "get pod web -o jsonpath={..restartCount}").await?, "0");
    Ok(())
}

async fn survives_a_new_address_and_a_power_loss(flags: &str) -> Result<()> {
    let site = Site::new().await?;
    let [m1, m2, m3, laptop] = &machines(&site, [1, 1, 1, 2]).await?;
    let created =
        init(m1, &format!("--api-address {ADDRESS} --tls-san a.example.test {NODE_FLAGS} {flags}"))
            .await?;
    tokio::try_join!(join(m2, &created, "server"), join(m3, &created, "server"))?;
    let config = m1.run("trireme kubeconfig").await?;
    assert_eq!(config.matches("server: ").count(), 4);
    laptop.pipe("cat >/tmp/config", &config).await?;
    std::fs::copy(requirements::oracles().join("etcdctl"), laptop.dir.join("tmp/etcdctl"))?;
    for file in ["ca.crt", "client.crt", "client.key"] {
        std::fs::copy(m1.dir.join("state/pki/etcd").join(file), laptop.dir.join("tmp").join(file))?;
    }
    run_pod(m1, m3).await?;
    renumber(m3, "10.77.1.33/24").await?;
    until_followed(m1, m3, "10.77.1.33").await?;
    until_healthy(m3, 3).await;
    let by_name = "--server https://10.77.1.33:6443 --tls-server-name a.example.test";
    until_works(laptop, &format!("{KUBECTL} {by_name} get nodes")).await;

    let _watch = laptop
        .command(&format!("{ETCDCTL} watch --rev 1 /key >/tmp/events"))
        .kill_on_drop(true)
        .spawn()?;
    until_works(laptop, &format!("{ETCDCTL} put /key before; grep before /tmp/events")).await;
    let status: Value = serde_json::from_str(&m1.run("trireme status -o json").await?)?;
    let holder = [m1, m2, m3]
        .into_iter()
        .find(|one| status["api_address"]["holder"] == one.name)
        .context("a holder")?;
    holder.set_cable(false).await?;
    holder.kill()?;
    until_works(laptop, &format!("{ETCDCTL} put /key after; grep after /tmp/events")).await;
    // The string names no master but the first.
    join(laptop, &created, "node").await?;
    let masters = format!("{KUBECTL} get nodes -l node-role.kubernetes.io/control-plane -o name");
    assert_eq!(until_works(laptop, &masters).await, "node/m1\nnode/m2\nnode/m3\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_survive_a_new_address_and_a_power_loss() -> Result<()> {
    require!(Containers, MACHINES, Oracle("etcdctl"));
    survives_a_new_address_and_a_power_loss("").await
}

#[tokio::test(flavor = "multi_thread")]
async fn static_pods_survive_a_new_address_and_a_power_loss() -> Result<()> {
    require!(Containers, MACHINES, Oracle("etcdctl"));
    survives_a_new_address_and_a_power_loss("--static-pods").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_finds_its_only_master_through_an_address_that_was_added_later() -> Result<()> {
    require!(Containers, MACHINES, Program("nft"));
    let site = Site::new().await?;
    let [master, node] = &machines(&site, [1, 1]).await?;
    for (address, cause) in
        [("1.1", "own address"), ("1.2", "in use"), ("1.255", "reserved"), ("2.9", "no subnet")]
    {
        let error = master.fail(&format!("trireme init --api-address 10.77.{address}")).await?;
        assert!(error.contains(cause), "{error}");
    }
    let created = init(master, "--no-node").await?;
    master
        .run(&format!(
            "trireme settings set api-address={ADDRESS} control-plane-endpoint=api.example.test"
        ))
        .await?;
    node.run(&format!("echo {ADDRESS} api.example.test >>/etc/hosts")).await?;
    node.pipe("cat >/tmp/config", &master.run("trireme kubeconfig").await?).await?;
    master
        .run("nft list ruleset >/tmp/rules; nft --check -f /tmp/rules; nft flush ruleset")
        .await?;
    assert!(
        until_works(node, &format!("{KUBECTL} cluster-info"))
            .await
            .contains("api.example.test:6443")
    );
    join(node, &created, "node").await?;
    assert!(
        master
            .fail("trireme settings set api-address=10.77.1.2")
            .await?
            .contains("belongs to node m2")
    );
    run_pod(master, node).await?;

    renumber(master, "10.77.1.11/24").await?;
    until_healthy(master, 1).await;
    // The old address is outside this subnet, so the node waits for the command.
    renumber(node, "10.77.1.222/25").await?;
    assert!(node.fail("trireme status").await?.contains("trireme set-address"));
    node.run("trireme set-address").await?;
    until_followed(master, node, "10.77.1.222").await?;

    master.run("trireme settings unset api-address").await?;
    until_works(master, "! nft list table ip trireme-api-address").await;
    master
        .run(&format!("trireme settings set api-address={ADDRESS}; trireme uninstall --yes"))
        .await?;
    assert_eq!(master.run("nft list tables").await?, "");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn names_reach_all_masters_and_the_address_leaves_a_disconnected_one_with_its_connections()
-> Result<()> {
    require!(Root);
    let mut cluster = Cluster::start(Options::simulated(0)).await?;
    super::add_and_remove_names(&cluster).await?;
    let (holder, address) = until_some("a holder", || async {
        let status = &cluster.status().await.ok()?["api_address"];
        Some((
            status["holder"].as_str()?.to_owned(),
            status["address"].as_str()?.parse::<IpAddr>().ok()?,
        ))
    })
    .await;
    let mut config = client::kubeconfig::load(&cluster.dir().join("kubeconfig"))?;
    config.servers = vec![format!("https://{address}:6443").parse()?];
    let client = Client::remote(config)?;
    let reads = || async { client.get::<Namespace>("", "default").await.is_ok() };
    let mut idle = TcpStream::connect((address, 2379)).await?;
    until("a read at the address", reads).await;
    cluster.host("cut", &holder).await?;
    let end = tokio::time::timeout(harness::WAIT_TIMEOUT, idle.read_u8()).await;
    assert!(end.context("the idle connection is still open")?.is_err());
    until("a read at another master", reads).await;
    cluster.host("heal", &holder).await?;
    cluster.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn packet_sockets_of_a_master_are_released_after_its_tcp_sockets() -> Result<()> {
    require!(Root);
    let mut cluster = Cluster::start(Options::simulated(0)).await?;
    let process = std::path::PathBuf::from(format!("/proc/{}", cluster.pid("master-1").await?));
    let descriptors = |table: &str, inode_column: usize| -> Vec<u32> {
        let table = std::fs::read_to_string(process.join("net").join(table)).unwrap();
        let inodes = table.lines().filter_map(|line| line.split_whitespace().nth(inode_column));
        let sockets: Vec<_> = inodes.map(|inode| format!("socket:[{inode}]").into()).collect();
        let target = |number: &u32| process.join(format!("fd/{number}")).read_link();
        (0..1024).filter(|number| target(number).is_ok_and(|one| sockets.contains(&one))).collect()
    };
    until("the master announces", || async { descriptors("packet", 8).len() >= 3 }).await;
    assert!(descriptors("packet", 8).last() < descriptors("tcp", 9).first());
    cluster.stop().await
}
