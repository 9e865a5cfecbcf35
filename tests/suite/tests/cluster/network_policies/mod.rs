//! Network policies, with real packets.

mod packets;
mod slow;

use anyhow::{Context, Result};
use client::{Client, Patch};
use harness::repository_file;
use http::Method;
use requirements::require;
use serde_json::{Value, json};
use suite::KUBECTL;
use suite::namespace::{Namespace, shell, with};
use suite::wait::until;

use self::packets::{Netns, Server, address};
use crate::CLUSTER;

const POLICIES: &str = "networking.k8s.io/v1/networkpolicies";

/// Creates or replaces a policy.
async fn apply(ns: &Namespace, name: &str, spec: Value) -> Result<()> {
    let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": {"name": name}, "spec": spec});
    let patch = Patch::Apply { manager: "test".into(), force: true, object };
    ns.client.patch_path(&format!("{}/{name}", ns.path(POLICIES)), &patch).await?;
    Ok(())
}

async fn label(ns: &Namespace, path: &str, labels: Value) -> Result<()> {
    ns.client.patch_path(path, &Patch::Merge(json!({"metadata": {"labels": labels}}))).await?;
    Ok(())
}

/// Creates a Service with all ports of a [`Server`], each plus 1000; returns its addresses.
async fn expose(ns: &Namespace, app: &str) -> Result<Vec<std::net::IpAddr>> {
    let ports = packets::PORTS.into_iter().flat_map(|port| {
        ["TCP", "UDP"].map(|protocol| {
            let name = format!("{protocol}{port}").to_lowercase();
            json!({"name": name, "protocol": protocol, "port": port + 1000, "targetPort": port})
        })
    });
    let spec = json!({"selector": {"app": app}, "ipFamilyPolicy": "PreferDualStack", "ports": Vec::from_iter(ports)});
    let service = ns.post("v1/services", json!({"metadata": {"name": app}, "spec": spec})).await?;
    Ok(service["spec"]["clusterIPs"].as_array().context("addresses")?.iter().map(address).collect())
}

/// Sends a datagram from a foreign address, then from the Pod's own; only the second may arrive.
async fn assert_source_is_checked(from: &Server, to: &Server) -> Result<()> {
    for (&own, &target) in from.addresses.iter().zip(&to.addresses) {
        let (foreign, flags) =
            if own.is_ipv4() { ("10.244.255.9", "") } else { ("fd00:10:244:ff::9", "nodad") };
        from.netns.sh(&format!("ip address add {foreign} dev lo {flags}")).await?;
        let receiver = to.netns.udp((target, 0).into()).await;
        for source in [foreign.parse()?, own] {
            from.netns.udp((source, 0).into()).await.send_to(b"x", receiver.local_addr()?).await?;
        }
        let (_, first) =
            tokio::time::timeout(harness::WAIT_TIMEOUT, receiver.recv_from(&mut [0])).await??;
        assert_eq!(first.ip(), own);
        from.netns
            .sh(&format!(
                "ip address delete {} dev lo",
                ipnet::IpNet::from(foreign.parse::<std::net::IpAddr>()?)
            ))
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_admits_labeled_clients_as_why_explains() -> Result<()> {
    require!(Containers, KUBECTL, Program("nft"));
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("policy").await?;
    let example = repository_file("examples/network-policy.yaml").display().to_string();
    ns.kubectl.stdout(&["apply", "-f", &example]).await?;
    let (web, client) = tokio::try_join!(
        Server::start(&ns, "web", "node-1", 80),
        Server::start(&ns, "client", "node-2", 80)
    )?;
    assert_eq!(tokio::join!(client.reaches(&web, 80), web.reaches(&client, 80)), (false, false));
    let question = ["why", "-n", "policy", "--from", "client", "--to", "policy/web:http"];
    let answer = cluster.trireme(&question).await?;
    assert!(
        answer.starts_with("denied") && answer.contains("no rule matches in policy/web"),
        "{answer}"
    );

    let (service, node) =
        (expose(&ns, "web").await?[0], Netns::of_process(cluster.pid("node-1").await?)?);
    until("the node reaches its Pod", || node.reaches("TCP", web.addresses[0], 81)).await;
    until("the Pod reaches itself", || web.netns.reaches("TCP", service, 1081)).await;
    until("DNS responds", || async {
        ns.exec("web", "nslookup -type=a web.policy.svc.cluster.local").await.is_ok()
    })
    .await;
    label(&ns, &(ns.path("v1/pods") + "/client"), json!({"role": "frontend"})).await?;
    until("the client reaches the Service", || client.netns.reaches("TCP", service, 1080)).await;
    assert!(!client.netns.reaches("TCP", service, 1081).await);
    let answer = cluster.trireme(&question).await?;
    assert!(
        answer.starts_with("allowed") && answer.contains("by policy/web (spec.ingress[0])"),
        "{answer}"
    );
    assert!(node.sh("nft list ruleset").await?.contains("chain ingress/policy/web"));

    ns.delete(POLICIES, "web").await?;
    until("the Pod is open", || client.reaches(&web, 81)).await;
    assert_source_is_checked(&client, &web).await?;
    cluster.release().await
}

#[tokio::test]
async fn a_node_reads_only_the_labels_and_ports_of_other_pods() -> Result<()> {
    require!(suite::DEV);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("policy-views").await?;
    let container =
        with(shell("confidential"), json!({"ports": [{"name": "http", "containerPort": 8123}]}));
    let created = ns
        .pod("gated", json!({"schedulingGates": [{"name": "test"}], "containers": [container]}))
        .await?;
    let before =
        created["metadata"]["resourceVersion"].as_str().context("a version")?.parse::<u64>()? - 1;
    let node = Client::from_kubeconfig(cluster.dir().join("node-1/kubelet.conf"))?;
    let (whole, view) = (ns.path("v1/pods"), ns.path("policy.trireme.dev/v1/pods"));
    let watch = "?watch=1&timeoutSeconds=1";
    for query in [String::new(), watch.into(), format!("{watch}&resourceVersion={before}")] {
        let paths = [&whole, &view].map(|path| format!("{path}{query}"));
        // Both at once, because watches share encoded events.
        until("both show the Pod", || async {
            let (whole, view) = tokio::join!(ns.client.text(&paths[0]), node.text(&paths[1]));
            let view = view.expect("the view");
            assert!(!view.contains("confidential"), "{view}");
            whole.is_ok_and(|text| text.contains("confidential")) && view.contains("8123")
        })
        .await;
    }
    for (method, path) in [
        (Method::GET, whole),
        (Method::GET, format!("{view}/gated")),
        (Method::DELETE, view.clone()),
    ] {
        assert!(
            node.request(method, &path, None).await.is_err_and(|error| error.is_forbidden()),
            "{path}"
        );
    }
    assert!(
        ns.client.acting_as("alice").text(&view).await.is_err_and(|error| error.is_forbidden())
    );
    cluster.release().await
}
