//! Cluster DNS as programs in Pods query it, also while a master and a DNS Pod are killed.
//!
//! With `COREDNS=ARCHIVE`, the same tests run against an image of CoreDNS and upstream's manifest.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Kubectl, Options, repository_file};
use requirements::require;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use suite::namespace::{Namespace, is_ready, shell, with};
use suite::wait::{until, until_some};
use suite::{KUBECTL, SLEEP};
use tokio::sync::Mutex;

use crate::CLUSTER;

/// Address of every name that the test's upstream DNS server is asked for.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 80);
/// Path of the cluster's DNS Pods.
const DNS_PODS: &str = "/api/v1/namespaces/kube-system/pods?labelSelector=k8s-app%3Dkube-dns";

/// Three masters, two nodes and the DNS server under test.
pub(crate) fn options() -> Options {
    let mut options = Options::default().with_upstream_profile();
    if let Ok(archive) = std::env::var("COREDNS") {
        options.flags.push("--server-flag=--disable=dns".into());
        options.flags.push(format!("--import={archive}"));
    }
    options
}

/// Port of the upstream DNS server on a cluster's gateway. Tests don't query servers of the outside world.
const UPSTREAM_PORT: u16 = 15353;
/// Held while a test configures the cluster's DNS: the others use what it leaves.
static CONFIGURING: Mutex<()> = Mutex::const_new(());

/// Starts the upstream DNS server on a thread that lives as long as this process, unless it runs.
fn serve_upstream(address: &str) -> Result<()> {
    let socket = match UdpSocket::bind(address) {
        Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => return Ok(()),
        bound => bound?,
    };
    std::thread::spawn(move || {
        let mut bytes = [0; 1500];
        while let Ok((length, client)) = socket.recv_from(&mut bytes) {
            if let Some(response) = respond(&bytes[..length]) {
                let _ = socket.send_to(&response, client);
            }
        }
    });
    Ok(())
}

/// Response to a query: [`OUTSIDE`] for type A, no records for other types.
fn respond(query: &[u8]) -> Option<Vec<u8>> {
    let name = query.get(12..)?.iter().position(|byte| *byte == 0)?;
    let end = 12 + name + 5;
    let is_address = query.get(end - 4..end - 2)? == [0, 1];
    let mut response = query[..2].to_vec();
    response.extend([0x81, 0x80, 0, 1, 0, u8::from(is_address), 0, 0, 0, 0]);
    response.extend(query.get(12..end)?);
    if is_address {
        // Pointer to the name of the query, A, IN, 60 s, 4 bytes.
        response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4]);
        response.extend(OUTSIDE.octets());
    }
    Some(response)
}

/// Makes the cluster's DNS forward external names to this process, unless an earlier test did.
async fn forward_to_upstream(cluster: &Cluster) -> Result<()> {
    let _configuring = CONFIGURING.lock().await;
    let upstream = format!("{}:{UPSTREAM_PORT}", cluster.gateway()?);
    serve_upstream(&upstream)?;
    let kubectl = Kubectl { namespace: Some("kube-system".into()), ..cluster.kubectl() };
    if std::env::var_os("COREDNS").is_some() {
        let manifest = repository_file("tests/clients/coredns/coredns.yaml");
        let manifest = std::fs::read_to_string(manifest)?.replace("UPSTREAM", &upstream);
        let applied = kubectl.pipe(&["apply", "-f", "-"], manifest.as_bytes()).await?;
        ensure!(applied.ok, "{}", applied.stderr);
    } else {
        let get = ["get", "configmap", "coredns", "-o", "json"];
        let config =
            until_some("the addon has its ConfigMap", || async { kubectl.stdout(&get).await.ok() });
        let config = config.await;
        let default = "forward . /etc/resolv.conf";
        if config.contains(default) {
            let config = config.replace(default, &format!("forward . {upstream}"));
            let replaced = kubectl.pipe(&["replace", "-f", "-"], config.as_bytes()).await?;
            ensure!(replaced.ok, "{}", replaced.stderr);
            kubectl.stdout(&["rollout", "restart", "deployment", "coredns"]).await?;
        }
    }
    kubectl.stdout(&["rollout", "status", "deployment", "coredns"]).await.map(drop)
}

/// Starts the Pod `client`, from which a test queries.
async fn start_client(ns: &Namespace) -> Result<()> {
    ns.run("client", SLEEP).await?;
    ns.until_ready("client").await;
    Ok(())
}

/// Addresses that the Pod `client` gets for a name.
async fn resolve(ns: &Namespace, name: &str) -> Result<BTreeSet<String>> {
    // busybox queries all search domains at once, and fails when one of them lacks the name.
    let output = ns.exec("client", &format!("nslookup -type=a {name} || true")).await?;
    let answers = output.split_once("\n\n").map_or("", |(_, answers)| answers);
    let found = answers.lines().filter_map(|line| line.strip_prefix("Address: "));
    Ok(found.map(|address| address.trim().to_owned()).collect())
}

/// Creates a Service, with fields of `spec` added or replaced; returns its cluster IP.
async fn service(ns: &Namespace, name: &str, fields: Value) -> Result<String> {
    let ports = json!([{"name": "http", "port": 80}]);
    let spec = with(json!({"selector": {"app": name}, "ports": ports}), fields);
    let body = json!({"metadata": {"name": name}, "spec": spec});
    let created = ns.post("v1/services", body).await?;
    Ok(created["spec"]["clusterIP"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn service_name_resolves_in_all_search_domains() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    forward_to_upstream(&cluster).await?;
    let ns = cluster.namespace("shop").await?;
    let ip = service(&ns, "web", json!({})).await?;
    start_client(&ns).await?;
    let expected = BTreeSet::from([ip.clone()]);
    until("the name resolves", || async {
        resolve(&ns, "web.shop.svc.cluster.local").await.is_ok_and(|found| found == expected)
    })
    .await;
    for name in ["web", "web.shop.svc.cluster.local."] {
        assert_eq!(resolve(&ns, name).await?, expected, "{name}");
    }
    // Through the libc resolver, which tries the search domains in turn.
    for name in ["web", "web.shop", "web.shop.svc"] {
        let output = ns.exec("client", &format!("ping -c 1 -W 1 {name} || true")).await?;
        assert!(output.contains(&format!("({ip})")), "{name}: {output}");
    }
    let pointer = ns.exec("client", &format!("nslookup {ip}")).await?;
    assert!(pointer.contains("web.shop.svc.cluster.local"), "{pointer}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn headless_service_resolves_to_its_pods() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    forward_to_upstream(&cluster).await?;
    let ns = cluster.namespace("headless").await?;
    service(&ns, "db", json!({"clusterIP": "None"})).await?;
    start_client(&ns).await?;
    let server = shell("hostname > /www/index.html; exec httpd -f -p 80 -h /www");
    for name in ["db-0", "db-1"] {
        let meta = json!({"name": name, "labels": {"app": "db"}});
        let spec = json!({"hostname": name, "subdomain": "db",
            "terminationGracePeriodSeconds": 0, "containers": [server.clone()]});
        ns.post("v1/pods", json!({"metadata": meta, "spec": spec})).await?;
    }
    let mut addresses = BTreeSet::new();
    for name in ["db-0", "db-1"] {
        let pod = ns.until_ready(name).await;
        addresses.extend(pod["status"]["podIP"].as_str().map(str::to_owned));
    }
    until("both Pods are found", || async {
        let found = resolve(&ns, "db.headless.svc.cluster.local").await;
        found.is_ok_and(|found| found == addresses)
    })
    .await;
    let body = ns.exec("client", "wget -q -O - http://db-1.db").await?;
    assert_eq!(body.trim(), "db-1", "a Pod is found by host name and subdomain");
    let query = "nslookup -type=srv _http._tcp.db.headless.svc.cluster.local";
    let records = ns.exec("client", query).await?;
    assert!(records.contains("db-0.db.headless.svc.cluster.local"), "{records}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn external_names_are_forwarded() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    forward_to_upstream(&cluster).await?;
    let ns = cluster.namespace("external").await?;
    let alias = json!({"type": "ExternalName", "externalName": "www.example.test"});
    let body = json!({"metadata": {"name": "alias"}, "spec": alias});
    ns.post("v1/services", body).await?;
    start_client(&ns).await?;
    let expected = BTreeSet::from([OUTSIDE.to_string()]);
    assert_eq!(resolve(&ns, "www.example.test").await?, expected);
    until("the ExternalName Service resolves", || async {
        let found = resolve(&ns, "alias.external.svc.cluster.local").await;
        found.is_ok_and(|found| found == expected)
    })
    .await;
    cluster.release().await
}

#[tokio::test]
async fn no_query_fails_while_a_master_and_a_dns_pod_are_killed() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(options()).await?;
    forward_to_upstream(&cluster).await?;
    let ns = Namespace::create(&cluster, "killed").await?;
    service(&ns, "web", json!({})).await?;
    let query = "nslookup -type=a web.killed.svc.cluster.local >/dev/null";
    let script = format!(
        "until {query}; do sleep 0.1; done; \
        while :; do {query} && echo good || echo bad; sleep 0.05; done"
    );
    ns.run("asking", &script).await?;
    ns.until_ready("asking").await;
    let count = async |result: &str| {
        let log = ns.logs("asking", &[]).await.unwrap_or_default();
        log.lines().filter(|line| *line == result).count()
    };
    until("queries succeed", || async { count("good").await > 5 }).await;
    let leader = cluster.leader().await?;
    cluster.host("kill", &leader).await?;
    let pods =
        async || ns.client.request(http::Method::GET, DNS_PODS, None).await.unwrap_or_default();
    let victim = pods().await["items"][0]["metadata"]["name"].clone();
    let victim = victim.as_str().context("a DNS Pod")?;
    let kubectl = cluster.kubectl();
    let delete = ["-n", "kube-system", "delete", "pod", victim, "--grace-period=0", "--force"];
    kubectl.stdout(&delete).await?;
    let before = count("good").await;
    until("more queries succeed", || async { count("good").await > before + 20 }).await;
    until("two DNS Pods are ready", || async {
        let pods = pods().await;
        let all: Vec<&Value> = pods["items"].as_array().into_iter().flatten().collect();
        all.len() == 2 && all.iter().all(|pod| is_ready(pod) && pod["metadata"]["name"] != victim)
    })
    .await;
    assert_eq!(count("bad").await, 0, "{} queries succeeded", count("good").await);
    cluster.stop().await
}

#[tokio::test]
async fn no_lookup_fails_when_another_node_dies() -> Result<()> {
    require!(Containers, KUBECTL);
    let mut cluster = Cluster::isolated(Options { masters: 1, ..Options::default() }).await?;
    let ns = Namespace::create(&cluster, "alive").await?;
    until("each node has a DNS Pod", || async {
        let pods = ns.client.request(http::Method::GET, DNS_PODS, None).await.unwrap_or_default();
        let pods = pods["items"].as_array().into_iter().flatten().filter(|pod| is_ready(pod));
        let nodes: BTreeSet<_> = pods.map(|pod| pod["spec"]["nodeName"].to_string()).collect();
        nodes.len() == 2
    })
    .await;
    service(&ns, "asking", json!({"clusterIP": "None"})).await?;
    // ping resolves names with libc, which here fails as soon as one query is lost.
    let once = json!({"options": [{"name": "attempts", "value": "1"}]});
    let query = "ping -c 1 -W 1 asking >/dev/null";
    let script = format!(
        "until {query}; do sleep 0.1; done; \
        while :; do {query} && echo good || echo bad; sleep 0.05; done"
    );
    let spec = json!({"nodeName": "node-1", "dnsConfig": once, "containers": [shell(&script)]});
    ns.pod("asking", spec).await?;
    let count = async |result: &str| {
        let log = ns.logs("asking", &[]).await.unwrap_or_default();
        log.lines().filter(|line| *line == result).count()
    };
    until("lookups succeed", || async { count("good").await > 5 }).await;
    cluster.host("cut", "node-2").await?;
    until("the other node is lost", || async {
        let node = ns.client.request(http::Method::GET, "/api/v1/nodes/node-2", None).await;
        node.is_ok_and(|node| !is_ready(&node))
    })
    .await;
    let before = count("good").await;
    until("more lookups succeed", || async { count("good").await > before + 5 }).await;
    assert_eq!(count("bad").await, 0, "{} lookups succeeded", count("good").await);
    cluster.stop().await
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn custom_files_take_effect_and_an_invalid_one_stops_no_lookup() -> Result<()> {
        require!(Containers, KUBECTL);
        let options = Options { masters: 1, nodes: 1, ..Options::default() };
        let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
        let ns = Namespace::create(&cluster, "custom").await?;
        let web = BTreeSet::from([service(&ns, "web", json!({})).await?]);
        start_client(&ns).await?;
        let system = Namespace::existing(&cluster, "kube-system")?;
        let kubectl =
            async |line: &str| system.kubectl.stdout(&line.split(' ').collect::<Vec<_>>()).await;
        let configure = async |text: &str| {
            kubectl("delete configmap coredns-custom --ignore-not-found").await?;
            let body =
                json!({"metadata": {"name": "coredns-custom"}, "data": {"a.override": text}});
            system.post("v1/configmaps", body).await
        };
        let resolves = async |name: &str| {
            until(name, || async { resolve(&ns, name).await.is_ok_and(|found| found == web) })
                .await;
        };
        configure("rewrite name").await?;
        kubectl("delete pods -l k8s-app=kube-dns").await?;
        resolves("web.custom.svc.cluster.local.").await;
        until("the log names the line", || async {
            let log = kubectl("logs -l k8s-app=kube-dns").await;
            log.is_ok_and(|log| log.contains("a.override, line 1: rewrite"))
        })
        .await;
        configure("rewrite name shop.test web.custom.svc.cluster.local").await?;
        resolves("shop.test.").await;
        kubectl("rollout status deployment coredns").await?;
        cluster.stop().await
    }

    #[tokio::test]
    async fn dns_answers_and_stays_ready_without_masters() -> Result<()> {
        require!(Containers, KUBECTL);
        let mut cluster =
            Cluster::isolated(Options { masters: 1, nodes: 1, ..Options::default() }).await?;
        let ns = Namespace::create(&cluster, "away").await?;
        let web = service(&ns, "web", json!({})).await?;
        let replicas = until_some("both DNS Pods are ready", || async {
            let pods = ns.client.request(http::Method::GET, DNS_PODS, None).await.ok()?;
            let ready = pods["items"].as_array()?.iter().filter(|pod| is_ready(pod));
            let ips: Vec<&str> = ready.filter_map(|pod| pod["status"]["podIP"].as_str()).collect();
            (ips.len() == 2).then(|| ips.join(" "))
        })
        .await;
        let script = format!(
            "check() {{ for ip in {replicas}; do wget -qO- http://$ip:8181/ready || return; done; \
            nslookup -type=a web.away.svc.cluster.local | grep -wF {web}; }}; \
            until check; do sleep 0.1; done; \
            while :; do check >&2 && echo good || echo bad; sleep 0.2; done >/out/log"
        );
        // Without a master, only a file shows the results.
        let out = cluster.dir().join("lookups");
        let container =
            with(shell(&script), json!({"volumeMounts": [{"name": "out", "mountPath": "/out"}]}));
        let volume = json!({"name": "out", "hostPath": {"path": out, "type": "DirectoryOrCreate"}});
        ns.pod("asking", json!({"containers": [container], "volumes": [volume]})).await?;
        let count = |result: &str| {
            std::fs::read_to_string(out.join("log")).unwrap_or_default().matches(result).count()
        };
        until("lookups succeed", || async { count("good") > 0 }).await;
        cluster.host("kill", "master-1").await?;
        // Enough rounds to outlast the informers' longest retry delay and the node's Lease.
        for round in (count("good")..).take(75) {
            until("another lookup succeeds", || async { count("good") > round }).await;
        }
        assert_eq!(count("bad"), 0);
        cluster.stop().await
    }
}
