//! At most one instance of a StatefulSet's Pod runs at any time, also when its node is lost. Each instance writes its
//! UID into a file that all nodes see, as databases on shared storage write their data.

#![allow(clippy::print_stdout, reason = "it prints figures")]

use anyhow::{Context, Result};
use harness::{Cluster, Options};
use requirements::require;
use serde_json::{Value, json};
use std::path::PathBuf;
use suite::KUBECTL;
use suite::namespace::{Namespace, container_status, is_ready, shell, with};
use suite::wait::{until, until_some};

/// Name of the Pod.
const POD: &str = "db-0";
/// Number of new lines after which an instance counts as running.
const LINES: usize = 20;
/// Appends UID, node and seconds since boot every 30 ms; ignores `SIGTERM`.
const SCRIPT: &str = "while :; do read now rest < /proc/uptime; \
                      echo \"$POD_UID $NODE $now\" >> /shared/log; sleep 0.03; done";

/// A StatefulSet of one Pod, and the file that it writes.
struct Database {
    ns: Namespace,
    log: PathBuf,
}

/// Consecutive lines of one instance.
#[derive(Debug)]
struct Run {
    uid: String,
    node: String,
    from: f64,
    to: f64,
    lines: usize,
}

impl Database {
    async fn start(cluster: &Cluster) -> Result<Self> {
        let ns = Namespace::create(cluster, "database").await?;
        let shared = cluster.dir().join("shared");
        let field = |name: &str, path: &str| json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}});
        let more = json!({
            "env": [field("POD_UID", "metadata.uid"), field("NODE", "spec.nodeName")],
            "lifecycle": {"preStop": {"exec": {"command": ["touch", "/shared/pre-stop"]}}},
            "volumeMounts": [{"name": "shared", "mountPath": "/shared"}],
        });
        let volume =
            json!({"name": "shared", "hostPath": {"path": shared, "type": "DirectoryOrCreate"}});
        let set = json!({"metadata": {"name": "db"}, "spec": {
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "db"}},
            "template": {"metadata": {"labels": {"app": "db"}},
                "spec": {"containers": [with(shell(SCRIPT), more)], "volumes": [volume]}},
        }});
        ns.post("apps/v1/statefulsets", set).await?;
        let database = Self { ns, log: shared.join("log") };
        let uid = text(&database.ns.until_ready(POD).await, "/metadata/uid");
        database.until_writes(&uid).await;
        Ok(database)
    }

    /// Runs in the order of the file.
    fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for line in std::fs::read_to_string(&self.log).unwrap_or_default().lines() {
            let mut words = line.split(' ');
            let (Some(uid), Some(node), Some(at)) = (words.next(), words.next(), words.next())
            else {
                continue;
            };
            let at: f64 = at.parse().expect("seconds since boot");
            match runs.last_mut().filter(|run| run.uid == uid && run.node == node) {
                Some(run) => (run.to, run.lines) = (at, run.lines + 1),
                None => {
                    let (uid, node) = (uid.to_owned(), node.to_owned());
                    runs.push(Run { uid, node, from: at, to: at, lines: 1 });
                }
            }
        }
        runs
    }

    /// Waits until an instance has written [`LINES`] more lines.
    async fn until_writes(&self, uid: &str) {
        let lines =
            || self.runs().iter().filter(|run| run.uid == uid).map(|run| run.lines).sum::<usize>();
        let before = lines();
        until("the instance writes", || async { lines() >= before + LINES }).await;
    }

    /// Waits for a replacement on another node; returns its UID.
    async fn until_replaced(&self, old: &Value) -> String {
        let node = text(old, "/spec/nodeName");
        let new = self.ns.until(POD, "runs on another node", |pod| {
            is_ready(pod) && text(pod, "/spec/nodeName") != node
        });
        text(&new.await, "/metadata/uid")
    }

    /// Fails if the instances have overlapped; prints the time between them.
    fn assert_no_overlap(&self, event: &str) {
        let runs = self.runs();
        assert_eq!(runs.len(), 2, "two instances at once: {runs:#?}");
        println!(
            "{event}: the old instance wrote for {:.2} s, the new one started {:.2} s after its end",
            runs[0].to - runs[0].from,
            runs[1].from - runs[0].to
        );
    }
}

/// String at a JSON pointer; empty if absent.
fn text(object: &Value, pointer: &str) -> String {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// Waits until all nodes are ready.
async fn until_nodes_ready(cluster: &Cluster) {
    until("all nodes are ready", || async {
        let status = cluster.status().await.unwrap_or_default();
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        !nodes.is_empty() && nodes.iter().all(|node| node["ready"] == true)
    })
    .await;
}

#[tokio::test]
async fn unreachable_node_stops_its_instance_before_the_replacement_starts() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options::default()).await?;
    let database = Database::start(&cluster).await?;
    let old = database.ns.get_pod(POD).await?;
    let node = text(&old, "/spec/nodeName");
    cluster.host("cut", &node).await?;
    let new = database.until_replaced(&old).await;
    database.until_writes(&new).await;
    cluster.host("heal", &node).await?;
    until_nodes_ready(&cluster).await;
    database.until_writes(&new).await;
    database.assert_no_overlap("node cut off");
    cluster.stop().await
}

mod slow {
    use super::*;
    use std::os::fd::AsRawFd;

    /// Runs the Pod `local-0` of a StatefulSet with a local volume, as the web server of the Service `local`.
    async fn start_on_local_volume(ns: &Namespace) -> Result<Value> {
        let mounts = json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]});
        let server = with(shell("echo served > /data/index.html; exec httpd -f -h /data"), mounts);
        let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "1Mi"}}}});
        let labels = json!({"app": "local"});
        let service = json!({"selector": labels, "ports": [{"port": 80}]});
        ns.post("v1/services", json!({"metadata": {"name": "local"}, "spec": service})).await?;
        let set = json!({"selector": {"matchLabels": labels}, "volumeClaimTemplates": [claim],
            "template": {"metadata": {"labels": labels}, "spec": {"containers": [server]}}});
        ns.post("apps/v1/statefulsets", json!({"metadata": {"name": "local"}, "spec": set}))
            .await?;
        let pod = ns.until_ready("local-0").await;
        let request = || ns.exec("local-0", "wget -q -O- http://local");
        until("the Service responds", || async { request().await.is_ok() }).await;
        Ok(pod)
    }

    #[tokio::test]
    async fn local_database_services_and_static_pods_outlive_masters_agent_and_firewall()
    -> Result<()> {
        require!(Containers, KUBECTL, Program("nft"), Program("nsenter"));
        let mut cluster = Cluster::isolated(Options { nodes: 1, ..Options::default() }).await?;
        let fenced = Database::start(&cluster).await?;
        let before = start_on_local_volume(&fenced.ns).await?;
        let netns = std::fs::File::open(format!("/proc/{}/ns/net", cluster.pid("node-1").await?))?;
        let netns = format!("/proc/{}/fd/{}", std::process::id(), netns.as_raw_fd());
        assert_ne!(std::fs::read_link(&netns)?, std::fs::read_link("/proc/self/ns/net")?);
        for master in cluster.masters() {
            cluster.host("kill", &master).await?;
        }
        let file = |name: &str| fenced.log.with_file_name(name);
        until("the other Pod is fenced", || async { file("pre-stop").exists() }).await;
        cluster.host("kill", "node-1").await?;
        let script = "while :; do timeout 2 wget -q -O- http://local && touch /shared/reached; sleep 0.1; done";
        let mounts = json!({"volumeMounts": [{"name": "shared", "mountPath": "/shared"}]});
        let client = json!({"metadata": {"name": "client", "namespace": before["metadata"]["namespace"]},
            "spec": {"containers": [with(shell(script), mounts)],
                "volumes": [{"name": "shared", "hostPath": {"path": fenced.log.parent()}}]}});
        std::fs::write(cluster.dir().join("node-1/data/manifests/client"), client.to_string())?;
        cluster.host("start", "node-1").await?;
        let reached = || {
            until("the static Pod reaches the Service", || async {
                std::fs::remove_file(file("reached")).is_ok()
            })
        };
        reached().await;
        let flush = "nft flush ruleset && ip route flush proto 84";
        let args = [&format!("--net={netns}"), "sh", "-c", flush];
        assert!(std::process::Command::new("nsenter").args(args).status()?.success());
        // The first two responses may be older than the flush.
        for _ in 0..3 {
            reached().await;
        }
        for master in cluster.masters() {
            cluster.host("start", &master).await?;
        }
        fenced.ns.until_ready("client-node-1").await;
        let after = fenced.ns.until_ready("local-0").await;
        assert_eq!(container_status(&after, "c")["state"], container_status(&before, "c")["state"]);
        cluster.stop().await
    }

    #[tokio::test]
    async fn instance_of_a_dead_agent_stops_before_the_replacement_starts() -> Result<()> {
        require!(Containers, KUBECTL);
        let mut cluster = Cluster::isolated(Options::default()).await?;
        let database = Database::start(&cluster).await?;
        let old = database.ns.get_pod(POD).await?;
        let node = text(&old, "/spec/nodeName");
        cluster.host("kill", &node).await?;
        cluster.host("cut", &node).await?;
        let new = database.until_replaced(&old).await;
        database.until_writes(&new).await;
        cluster.host("heal", &node).await?;
        cluster.host("start", &node).await?;
        until_nodes_ready(&cluster).await;
        database.until_writes(&new).await;
        database.assert_no_overlap("agent killed, node cut off");
        cluster.stop().await
    }

    #[tokio::test]
    async fn instance_stopped_without_masters_restarts_with_reason_node_lease_expired() -> Result<()>
    {
        require!(Containers, KUBECTL);
        let mut cluster = Cluster::isolated(Options { nodes: 1, ..Options::default() }).await?;
        let database = Database::start(&cluster).await?;
        let uid = text(&database.ns.get_pod(POD).await?, "/metadata/uid");
        for master in cluster.masters() {
            cluster.host("kill", &master).await?;
        }
        let containers = cluster.dir().join("node-1/data/runtime/containers");
        until_some("the node has stopped the Pod", || async {
            let all = std::fs::read_dir(&containers).ok()?.flatten();
            let mut exits =
                all.filter_map(|one| std::fs::read_to_string(one.path().join("exit.json")).ok());
            exits.find(|exit| exit.contains("\"lease_lost\":true"))
        })
        .await;
        for master in cluster.masters() {
            cluster.host("start", &master).await?;
        }
        let again = |pod: &Value| {
            is_ready(pod) && container_status(pod, "c")["restartCount"].as_u64() > Some(0)
        };
        let pod = database.ns.until(POD, "has a restarted container", again).await;
        assert_eq!(text(&pod, "/metadata/uid"), uid, "the Pod is the same");
        let last = container_status(&pod, "c")
            .pointer("/lastState/terminated")
            .context("its last state")?;
        assert_eq!(last["reason"], "NodeLeaseExpired", "{last}");
        assert!(database.log.with_file_name("pre-stop").exists(), "the hook has run");
        database.ns.until_event(POD, "NodeLeaseExpired", "Self-fencing").await;
        database.until_writes(&uid).await;
        cluster.stop().await
    }
}
