//! Policies in clusters of their own: short Jobs, outages, and generated policies.

use anyhow::{Context, Result};
use futures::future::join_all;
use futures::{TryStreamExt, stream};
use harness::{Cluster, Options};
use http::Method;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use requirements::require;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::time::Instant;
use suite::namespace::{Namespace, shell};
use suite::wait::{until, until_some};

use super::packets::{Netns, PORTS, Server, address, echoes};
use super::{POLICIES, apply, assert_source_is_checked, expose, label};

const NODES: [&str; 2] = ["node-1", "node-2"];

async fn start(runtime: &'static str, flags: &[&str]) -> Result<Cluster> {
    let flags = flags.iter().map(ToString::to_string).collect();
    Cluster::isolated(
        Options { masters: 1, nodes: 2, runtime, flags, ..Options::default() }
            .with_upstream_profile(),
    )
    .await
}

fn labeled(key: &str, value: &str) -> Value {
    json!({"matchLabels": {key: value}})
}

#[tokio::test]
async fn short_jobs_neither_leak_nor_lose_a_connection() -> Result<()> {
    require!(Containers);
    short_jobs("oci", 200).await
}

#[tokio::test]
async fn rules_precede_containers_on_containerd() -> Result<()> {
    require!(Containers, Program("containerd"));
    short_jobs("cri", 8).await
}

#[tokio::test]
async fn rules_precede_containers_on_docker() -> Result<()> {
    require!(Containers, Program("dockerd"));
    short_jobs("docker", 8).await
}

/// Each Job may use port 80. Port 81 is for trusted Jobs, whose addresses the others soon get: a node has only 14.
/// Port 82 is closed by a policy that is created just before its Job.
async fn short_jobs(runtime: &'static str, count: usize) -> Result<()> {
    let mut cluster = start(runtime, &["--server-flag=--node-cidr-mask-size=28"]).await?;
    let ns = &Namespace::create(&cluster, "jobs").await?;
    let ingress = json!([{"from": [{"podSelector": {}}], "ports": [{"port": 80}, {"port": 82}]},
        {"from": [{"podSelector": labeled("trusted", "true")}]}]);
    apply(ns, "server", json!({"podSelector": labeled("app", "server"), "ingress": ingress}))
        .await?;
    let server = Server::start(ns, "server", "node-1", 80).await?;
    let ip = server.addresses[0];
    let job = |number: usize| async move {
        let (name, is_trusted) = (format!("job-{number}"), number.is_multiple_of(3));
        let egress = json!([{"to": [{"podSelector": labeled("app", "server")}], "ports": [{"port": 80, "endPort": 81}]}]);
        apply(ns, &name, json!({"podSelector": labeled("job-name", &name), "egress": egress}))
            .await?;
        let script =
            format!("nc -w 1 {ip} 82 & {is_trusted} || nc -w 1 {ip} 81 & nc -w 60 {ip} 80 && wait");
        let template = json!({"metadata": {"labels": {"trusted": is_trusted.to_string()}},
            "spec": {"nodeName": NODES[number % 2], "restartPolicy": "Never", "containers": [shell(&script)]}});
        ns.post(
            "batch/v1/jobs",
            json!({"metadata": {"name": name}, "spec": {"backoffLimit": 0, "template": template}}),
        )
        .await?;
        let path = format!("{}/{name}", ns.path("batch/v1/jobs"));
        let status = until_some("the Job ends", || async {
            let job = ns.client.request(Method::GET, &path, None).await.ok()?;
            Some(job["status"].clone())
                .filter(|status| status["succeeded"] == 1 || status["failed"] == 1)
        });
        assert_eq!(status.await["succeeded"], 1, "{name} has lost its connection");
        ns.delete(POLICIES, &name).await
    };
    stream::iter((0..count).map(Ok)).try_for_each_concurrent(10, job).await?;
    assert_eq!(server.accepted(), [count, 0, 0]);
    drop(server);
    cluster.stop().await
}

#[tokio::test]
async fn rules_outlast_agents_masters_and_firewall_reloads() -> Result<()> {
    require!(Containers, Program("nft"));
    let mut cluster = start("oci", &[]).await?;
    let ns = Namespace::create(&cluster, "outages").await?;
    let (server, client) = tokio::try_join!(
        Server::start(&ns, "server", "node-1", 80),
        Server::start(&ns, "client", "node-2", 80)
    )?;
    let (flow, to) =
        (client.netns.udp("0.0.0.0:0".parse()?).await, (server.addresses[0], 81).into());
    let egress = json!([{"ports": [{"port": 80}]}]);
    apply(&ns, "static", json!({"podSelector": labeled("app", "static"), "egress": egress}))
        .await?;
    until("a flow is established", || echoes(&flow, to)).await;
    let ingress =
        json!([{"from": [{"podSelector": labeled("app", "client")}], "ports": [{"port": 80}]}]);
    apply(&ns, "server", json!({"podSelector": labeled("app", "server"), "ingress": ingress}))
        .await?;
    until("the flow is cut", || async { !echoes(&flow, to).await }).await;
    let is_filtered =
        || async { client.reaches(&server, 80).await && !client.reaches(&server, 81).await };
    let file = cluster.dir().join("node-1/data/network-policies.json");
    let is_saved = || std::fs::read_to_string(&file).is_ok_and(|text| text.contains("\"from\""));
    until("the rules are saved", || async { is_saved() && is_filtered().await }).await;

    let node = Netns::of_process(cluster.pid("node-1").await?)?;
    let leaked = server.accepted()[1];
    for (action, host) in [
        ("kill", "node-1"),
        ("start", "node-1"),
        ("kill", "master-1"),
        ("kill", "node-1"),
        ("start", "node-1"),
    ] {
        cluster.host(action, host).await?;
        until("the allowed port is open", is_filtered).await;
        assert_eq!(server.accepted()[1], leaked, "after {action} {host}");
    }
    for reload in ["nft flush ruleset", "nft flush table inet trireme-policy"] {
        node.sh(reload).await?;
        until("the rules are back after a reload", is_filtered).await;
    }
    cluster.host("kill", "node-1").await?;
    node.sh("nft flush ruleset").await?;
    until("the kernel has no rules, as after a reboot", || client.reaches(&server, 81)).await;
    cluster.host("start", "node-1").await?;
    until("the rules are back from the file", is_filtered).await;
    assert_static_pod_is_filtered(&cluster, &client).await?;

    cluster.host("start", "master-1").await?;
    let all = ns.path(POLICIES);
    until("the policies are deleted", || async {
        ns.client.request(Method::DELETE, &all, None).await.is_ok()
    })
    .await;
    until("rules and file are gone", || async {
        !file.exists() && client.reaches(&server, 81).await
    })
    .await;
    drop((server, client, node));
    cluster.stop().await
}

async fn assert_static_pod_is_filtered(cluster: &Cluster, target: &Server) -> Result<()> {
    let ip = target.addresses[0];
    let script = format!("nc -w 1 {ip} 82; nc {ip} 80; {}", suite::SLEEP);
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [shell(&script)]},
        "metadata": {"namespace": "outages", "name": "static", "labels": {"app": "static"}}});
    std::fs::write(cluster.dir().join("node-1/data/manifests/static.json"), pod.to_string())?;
    until("the static Pod connects", || async { target.accepted()[0] > 0 }).await;
    assert_eq!(target.accepted(), [1, 0, 0]);
    Ok(())
}

#[tokio::test]
async fn a_node_that_enforces_no_policies_removes_their_table() -> Result<()> {
    require!(Containers, Program("nft"));
    let mut cluster = start("oci", &["--node-flag=--network-policy=false"]).await?;
    let node = Netns::of_process(cluster.pid("node-1").await?)?;
    cluster.host("kill", "node-1").await?;
    node.sh("nft add table inet trireme-policy").await?;
    cluster.host("start", "node-1").await?;
    let ns = Namespace::create(&cluster, "open").await?;
    apply(&ns, "all", json!({"podSelector": {}})).await?;
    let (a, b) = tokio::try_join!(
        Server::start(&ns, "a", "node-1", 80),
        Server::start(&ns, "b", "node-2", 80)
    )?;
    until("the policy has no effect", || b.reaches(&a, 80)).await;
    assert!(!node.sh("nft list tables").await?.contains("trireme-policy"));
    drop((a, b, node));
    cluster.stop().await
}

/// Source of policies and labels.
struct Generator {
    random: StdRng,
    addresses: Vec<IpAddr>,
}

impl Generator {
    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.random.random_range(0..all.len())].clone()
    }

    fn several(&mut self, most: usize, mut one: impl FnMut(&mut Self) -> Value) -> Value {
        (0..self.random.random_range(0..=most)).map(|_| one(self)).collect()
    }

    fn labels(&mut self) -> Value {
        json!({"tier": self.pick(&[Some("a"), Some("b"), None])})
    }

    fn selector(&mut self) -> Value {
        let value = self.pick(&["a", "b"]);
        let term = |operator: &str, values: &[&str]| json!({"matchExpressions": [{"key": "tier", "operator": operator, "values": values}]});
        self.pick(&[
            json!({}),
            labeled("tier", value),
            term("NotIn", &[value]),
            term("Exists", &[]),
            term("DoesNotExist", &[]),
        ])
    }

    fn peer(&mut self) -> Value {
        let host = ipnet::IpNet::from(self.pick(&self.addresses.clone()));
        let length = self.pick(&[0, host.prefix_len() - 8, host.prefix_len() - 1]);
        let range = ipnet::IpNet::new_assert(host.addr(), length).trunc().to_string();
        match self.random.random_range(0..5) {
            0 => json!({"podSelector": self.selector()}),
            1 => json!({"namespaceSelector": self.selector()}),
            2 => json!({"namespaceSelector": self.selector(), "podSelector": self.selector()}),
            3 => json!({"ipBlock": {"cidr": self.pick(&[range, host.to_string()])}}),
            _ => json!({"ipBlock": {"cidr": range, "except": [host.to_string()]}}),
        }
    }

    fn port(&mut self) -> Value {
        let (number, name) = (self.pick(&PORTS), self.pick(&["http", "echo"]));
        let mut port = self.pick(&[
            json!({}),
            json!({"port": number}),
            json!({"port": name}),
            json!({"port": number, "endPort": number + 1}),
        ]);
        port["protocol"] = self.pick(&["TCP", "TCP", "UDP", "UDP", "SCTP"]).into();
        port
    }

    fn policy(&mut self) -> Value {
        let [ingress, egress] = ["from", "to"].map(|key| {
            self.several(3, |this| json!({key: this.several(3, Self::peer), "ports": this.several(3, Self::port)}))
        });
        let types =
            self.pick(&[json!(["Ingress"]), json!(["Egress"]), json!(["Ingress", "Egress"])]);
        json!({"podSelector": self.selector(), "policyTypes": types, "ingress": ingress, "egress": egress})
    }

    /// Changes or deletes some policies and labels of a namespace.
    async fn change(&mut self, ns: &Namespace) -> Result<()> {
        for name in ["first", "2nd.policy", &"long".repeat(60)] {
            match self.random.random_range(0..5) {
                0 => ns.delete(POLICIES, name).await?,
                1 | 2 => apply(ns, name, self.policy()).await?,
                _ => {}
            }
        }
        label(ns, &format!("/api/v1/namespaces/{}", ns.name), self.labels()).await?;
        for port in PORTS {
            label(ns, &format!("{}/p{port}", ns.path("v1/pods")), self.labels()).await?;
        }
        Ok(())
    }
}

/// Asks `trireme why`, and waits until packets to the Pod and to its Service agree. Returns the answers.
async fn compare(
    cluster: &Cluster,
    from: &Server,
    (to, service): &(Server, Vec<IpAddr>),
    protocol: &str,
    port: u16,
) -> Result<Vec<bool>> {
    let target = format!("{}:{port}", to.name);
    let answer = cluster
        .trireme(&["why", "-ojson", "--from", &from.name, "--to", &target, "--protocol", protocol])
        .await?;
    let (answer, started) = (answer.parse::<Value>()?, Instant::now());
    let connections = answer["connections"].as_array().context("connections")?;
    assert_eq!((connections.len(), service.len()), (2, 2), "both families");
    for (one, service) in connections.iter().zip(service) {
        for (ip, port) in [(address(&one["to"]), port), (*service, port + 1000)] {
            while one["allowed"] != from.netns.reaches(protocol, ip, port).await {
                assert!(
                    started.elapsed() < harness::WAIT_TIMEOUT,
                    "packets to {ip} contradict {one:#}"
                );
                suite::wait::pause(started).await;
            }
        }
    }
    Ok(connections.iter().map(|one| one["allowed"] == true).collect())
}

/// With both IP families and through the tunnel. `SEED` selects other policies.
#[tokio::test]
async fn why_agrees_with_packets_for_generated_policies() -> Result<()> {
    require!(Containers, Program("nft"));
    let mut cluster =
        start("oci", &["--ip-family=dual", "--node-flag=--pod-routes=tunnel"]).await?;
    let namespaces =
        [Namespace::create(&cluster, "x").await?, Namespace::create(&cluster, "y").await?];
    let mut pods = Vec::new();
    for (ns, port) in namespaces.iter().flat_map(|ns| PORTS.map(|port| (ns, port))) {
        let name = format!("p{port}");
        pods.push((
            Server::start(ns, &name, NODES[pods.len() % 2], port).await?,
            expose(ns, &name).await?,
        ));
    }
    assert_eq!(compare(&cluster, &pods[0].0, &pods[1], "UDP", 80).await?, [true, true]);
    assert_source_is_checked(&pods[0].0, &pods[1].0).await?;
    let node = Netns::of_process(cluster.pid("node-1").await?)?;
    assert!(node.sh(&format!("ip route get {}", pods[1].0.addresses[0])).await?.contains("vxlan"));

    let random = StdRng::seed_from_u64(std::env::var("SEED").map_or(Ok(1), |seed| seed.parse())?);
    let mut generator = Generator {
        random,
        addresses: pods.iter().flat_map(|pod| pod.0.addresses.clone()).collect(),
    };
    let (choices, mut answers) = (Vec::from_iter(&pods), Vec::new());
    for _ in 0..20 {
        for ns in &namespaces {
            generator.change(ns).await?;
        }
        let comparisons = (0..20).map(|_| {
            let (from, to) = (generator.pick(&choices), generator.pick(&choices));
            compare(&cluster, &from.0, to, generator.pick(&["TCP", "UDP"]), generator.pick(&PORTS))
        });
        for found in join_all(comparisons).await {
            answers.extend(found?);
        }
        node.sh(
            "rules=$(nft list table inet trireme-policy); echo \"$rules\" | unshare --net nft -f -",
        )
        .await?;
    }
    let allowed = answers.iter().filter(|allowed| **allowed).count();
    assert!(
        allowed.min(answers.len() - allowed) > answers.len() / 10,
        "{allowed} of {} allowed",
        answers.len()
    );
    for node in NODES {
        let log = std::fs::read_to_string(cluster.dir().join(format!("logs/{node}.log")))?;
        assert!(!log.contains("rules of network policies"), "a transaction has failed: {log}");
    }
    drop((pods, node));
    cluster.stop().await
}
