//! Load balancers of the provider `metal`, with the host of a dev cluster as their client.

use anyhow::Result;
use harness::repository_file;
use requirements::require;
use serde_json::{Value, json};
use std::{net::IpAddr, time::Duration};
use suite::KUBECTL;
use suite::namespace::{Namespace, shell, with};
use suite::wait::{until, until_some};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::CLUSTER;

const AGENT_PORT: u16 = 10250;

async fn kubectl(ns: &Namespace, line: &str) -> Result<String> {
    ns.kubectl.stdout(&line.split(' ').collect::<Vec<_>>()).await
}

/// Starts a Pod with the label `app=web` that serves the name of its node.
async fn serve(ns: &Namespace, node: &str) -> Result<()> {
    let script =
        format!("mkdir -p /www; echo {node} > /www/index.html; exec httpd -f -p 8080 -h /www");
    let container =
        with(shell(&script), json!({"ports": [{"name": "http", "containerPort": 8080}]}));
    let spec =
        json!({"nodeName": node, "terminationGracePeriodSeconds": 0, "containers": [container]});
    ns.post("v1/pods", json!({"metadata": {"name": node, "labels": {"app": "web"}}, "spec": spec}))
        .await?;
    ns.until_ready(node).await;
    Ok(())
}

async fn create(ns: &Namespace, name: &str, fields: Value) -> Result<Value> {
    let spec = json!({"type": "LoadBalancer", "selector": {"app": "web"},
        "ports": [{"name": "http", "port": 80, "targetPort": 8080}]});
    ns.post("v1/services", json!({"metadata": {"name": name}, "spec": with(spec, fields)})).await
}

async fn addresses(ns: &Namespace, name: &str) -> Option<Vec<IpAddr>> {
    let path = format!("{}/{name}", ns.path("v1/services"));
    let service = ns.client.request(http::Method::GET, &path, None).await.ok()?;
    let ingress = service["status"]["loadBalancer"]["ingress"].as_array()?;
    ingress.iter().map(|one| one["ip"].as_str()?.parse().ok()).collect()
}

async fn until_assigned(ns: &Namespace, name: &str) -> Vec<IpAddr> {
    until_some(&format!("{name} has an address"), || addresses(ns, name)).await
}

async fn connect(address: IpAddr, port: u16) -> Option<TcpStream> {
    tokio::time::timeout(Duration::from_millis(500), TcpStream::connect((address, port)))
        .await
        .ok()?
        .ok()
}

/// Name of the node whose Pod responds.
async fn get(mut stream: TcpStream) -> Option<String> {
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await.ok()?;
    let mut response = String::new();
    tokio::time::timeout(Duration::from_secs(10), stream.read_to_string(&mut response))
        .await
        .ok()?
        .ok()?;
    response.lines().last().map(str::to_owned)
}

async fn until_served(address: IpAddr, node: &str) {
    until_some(&format!("{node} serves {address}"), || async {
        get(connect(address, 80).await?).await.filter(|name| name == node)
    })
    .await;
}

#[tokio::test]
async fn the_example_is_reachable_from_the_host_and_exposes_no_port_of_a_node() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = Namespace::create(&cluster, "load-balancer").await?;
    create(&ns, "foreign", json!({"loadBalancerClass": "example.com/other"})).await?;
    let example = repository_file("examples/load-balancer.yaml");
    ns.kubectl.stdout(&["apply", "-f", &example.to_string_lossy()]).await?;
    serve(&ns, "node-1").await?;
    let address = until_assigned(&ns, "web-public").await[0];
    until_served(address, "node-1").await;
    let from_pod = format!("timeout 5 wget -qO- http://{address}");
    until("a Pod reaches the address", || async { ns.exec("node-1", &from_pod).await.is_ok() })
        .await;
    ns.until_event("web-public", "Announcing", &address.to_string()).await;
    let node_port =
        kubectl(&ns, "get service web-public -o jsonpath={.spec.ports[0].nodePort}").await?;
    for port in [AGENT_PORT, node_port.parse()?] {
        assert!(connect(address, port).await.is_none(), "{port}");
    }
    assert_eq!(addresses(&ns, "foreign").await, None);
    ns.delete("v1/services", "web-public").await?;
    until("the address is gone", || async { connect(address, 80).await.is_none() }).await;
    Ok(())
}

mod slow {
    use super::*;
    use harness::{Cluster, Options};
    use std::collections::BTreeSet;

    const SETTINGS: &str = "configmap trireme-load-balancer -n kube-system";

    async fn start(options: Options) -> Result<(Cluster, Namespace)> {
        let cluster =
            Cluster::isolated(Options { masters: 1, ..options }.with_upstream_profile()).await?;
        let ns = Namespace::create(&cluster, "load-balancer").await?;
        Ok((cluster, ns))
    }

    async fn set_pool(ns: &Namespace, pool: &str) -> Result<String> {
        kubectl(ns, &format!("patch {SETTINGS} -p {}", json!({"data": {"pool": pool}}))).await
    }

    #[tokio::test]
    async fn addresses_of_both_families_move_while_all_masters_are_down() -> Result<()> {
        require!(Containers, KUBECTL);
        let (mut cluster, ns) =
            start(Options { flags: vec!["--ip-family=dual".into()], ..Options::default() }).await?;
        // With Local, the responding Pod is on the holder.
        create(
            &ns,
            "web",
            json!({"externalTrafficPolicy": "Local", "ipFamilyPolicy": "RequireDualStack"}),
        )
        .await?;
        let both = until_assigned(&ns, "web").await;
        let until_held = async |node: &str| {
            tokio::join!(until_served(both[0], node), until_served(both[1], node))
        };
        serve(&ns, "node-2").await?;
        until_held("node-2").await;
        serve(&ns, "node-1").await?;
        ns.delete("v1/pods", "node-2").await?;
        until_held("node-1").await;
        serve(&ns, "node-2").await?;
        cluster.host("cut", "node-1").await?;
        until_held("node-2").await;
        cluster.host("kill", "master-1").await?;
        // A stop saves the proxy's rules.
        cluster.host("stop", "node-1").await?;
        cluster.host("heal", "node-1").await?;
        cluster.host("start", "node-1").await?;
        cluster.host("kill", "node-2").await?;
        until_held("node-1").await;
        cluster.stop().await
    }

    #[tokio::test]
    async fn no_address_is_given_twice_or_lost_through_changes_of_the_pool_and_a_restart()
    -> Result<()> {
        require!(Root, KUBECTL);
        let (mut cluster, ns) = start(Options::simulated(1)).await?;
        set_pool(&ns, "192.0.2.8/29").await?;
        let names: Vec<String> = (0..8).map(|number| format!("s{number}")).collect();
        futures::future::try_join_all(names.iter().map(|name| create(&ns, name, json!({}))))
            .await?;
        let all = || futures::future::join_all(names.iter().map(|name| until_assigned(&ns, name)));
        let given = all().await;
        assert_eq!(BTreeSet::from_iter(&given).len(), 8);
        cluster.host("kill", "master-1").await?;
        cluster.host("start", "master-1").await?;
        all().await;
        create(&ns, "late", json!({})).await?;
        ns.until_event("late", "SyncLoadBalancerFailed", "no free IPv4 address").await;
        set_pool(&ns, "typo").await?;
        ns.until_event("late", "SyncLoadBalancerFailed", "\"typo\" is not an address").await;
        set_pool(&ns, "192.0.2.8/29,192.0.2.99").await?;
        assert_eq!(until_assigned(&ns, "late").await[0].to_string(), "192.0.2.99");
        assert_eq!(all().await, given);
        create(&ns, "heir", json!({"loadBalancerIP": given[0][0]})).await?;
        ns.until_event("heir", "SyncLoadBalancerFailed", "is used by Service load-balancer/s0")
            .await;
        ns.delete("v1/services", "s0").await?;
        assert_eq!(until_assigned(&ns, "heir").await, given[0]);
        cluster.stop().await
    }

    #[tokio::test]
    async fn without_a_pool_a_service_gets_only_free_ports_of_the_nodes() -> Result<()> {
        require!(Containers, KUBECTL);
        let (mut cluster, ns) = start(Options::default()).await?;
        kubectl(&ns, &format!("delete {SETTINGS}")).await?;
        create(&ns, "first", json!({})).await?;
        serve(&ns, "node-1").await?;
        let nodes = until_assigned(&ns, "first").await;
        tokio::join!(until_served(nodes[0], "node-1"), until_served(nodes[1], "node-1"));
        let ports = [AGENT_PORT, 81]
            .map(|port| json!({"name": format!("p{port}"), "port": port, "targetPort": 8080}));
        kubectl(&ns, &format!("patch service first -p {}", json!({"spec": {"ports": ports}})))
            .await?;
        ns.until_event("first", "SyncLoadBalancerFailed", "10250/TCP of the nodes is reserved")
            .await;
        until_some("port 81 is served", || connect(nodes[0], 81)).await;
        let agent = until_some("the agent's port is open", || connect(nodes[0], AGENT_PORT)).await;
        assert_ne!(get(agent).await.as_deref(), Some("node-1"));
        create(&ns, "second", json!({"externalTrafficPolicy": "Local"})).await?;
        ns.until_event("second", "SyncLoadBalancerFailed", "used by Service load-balancer/first")
            .await;
        ns.delete("v1/services", "first").await?;
        let local = until_some("one address", || async {
            addresses(&ns, "second").await.filter(|all| all.len() == 1)
        });
        until_served(local.await[0], "node-1").await;
        cluster.stop().await
    }
}
