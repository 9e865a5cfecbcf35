//! Bootstrap tokens, and the certificates of a node: issued on joining, renewed before they expire, and recovered
//! afterwards.

use anyhow::{Context, Result};
use api::bootstrap_token::Token;
use client::kubeconfig::{self, Contents};
use client::{Client, Config, Tls};
use harness::{Cluster, Options, WAIT_TIMEOUT, binary};
use http::Method;
use requirements::require;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use stdx::pki::Certificate;
use suite::namespace::{Namespace, is_ready, shell};
use suite::wait::{until, until_some};
use suite::{DEV, KUBECTL};
use tokio::process::{Child, Command};

/// Name of the joining node.
const NODE: &str = "node-2";
/// Short lifetime for the certificates that the cluster signs.
const LIFETIME: &str = "--server-flag=--cluster-signing-duration=20s";

/// Creates a bootstrap token with `trireme token create`.
async fn create_token(cluster: &Cluster) -> Result<Token> {
    let output = Command::new(binary())
        .args(["token", "create", "--ttl=1h", "--description=for a test", "--kubeconfig"])
        .arg(cluster.dir().join("kubeconfig"))
        .output()
        .await?;
    anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().parse()?)
}

/// Discovers masters and CA as kubeadm does: anonymously, from `cluster-info` with the token's signature.
async fn discover(cluster: &Cluster, token: &Token) -> Result<Config> {
    let known = kubeconfig::load(&cluster.dir().join("kubeconfig"))?;
    let tls = Tls::Pem { ca: known.tls.ca_pem()?, identity: None };
    let anonymous = Client::remote(Config { tls, servers: known.servers, ..Config::default() })?;
    let path = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
    let text = until_some("cluster-info is signed and lists all masters", || async {
        let info = anonymous.request(Method::GET, path, None).await.ok()?;
        let text = info["data"]["kubeconfig"].as_str()?.to_owned();
        let signature = info["data"][format!("jws-kubeconfig-{}", token.id)].as_str()?.to_owned();
        let servers = kubeconfig::read(&text, Path::new("/")).ok()?.servers.len();
        (token.has_signed(&text, &signature) && servers == cluster.masters().len()).then_some(text)
    })
    .await;
    Ok(kubeconfig::read(&text, Path::new("/"))?)
}

/// Starts a node on a host whose node was killed, with the arguments of the old one but no credentials except a
/// bootstrap kubeconfig.
fn start_node(args: &[String], home: &Path, bootstrap: &Path) -> Result<Child> {
    let credentials = ["--kubeconfig", "--cert-dir", "--die-with"];
    let args = args.iter().filter(|arg| !credentials.iter().any(|name| arg.starts_with(name)));
    let log = std::fs::OpenOptions::new().create(true).append(true).open(home.join("node.log"))?;
    let child = Command::new(binary())
        .args(args)
        .arg(format!("--kubeconfig={}", home.join("kubelet.conf").display()))
        .arg(format!("--cert-dir={}", home.join("pki").display()))
        .arg(format!("--bootstrap-kubeconfig={}", bootstrap.display()))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true)
        .spawn();
    child.context("starting a node")
}

/// Client certificate, server certificate and service proxy's client certificate of a node.
fn certificates(home: &Path) -> Result<Vec<Certificate>> {
    let client = |name: &str| -> Result<Certificate> {
        let identity = kubeconfig::load(&home.join(name))?.tls.identity_pem()?;
        Ok(Certificate::from_pem(&identity.context("an identity")?.0)?)
    };
    let server = Certificate::from_pem(&std::fs::read(home.join("pki/kubelet.crt"))?)?;
    Ok(vec![client("kubelet.conf")?, server, client("proxy.conf")?])
}

async fn is_node_ready(client: &Client) -> bool {
    let path = format!("/api/v1/nodes/{NODE}");
    let node = client.request(Method::GET, &path, None).await.unwrap_or_default();
    is_ready(&node)
}

/// Waits until every master has published the names in its serving certificate.
async fn until_names_are_reserved(client: &Client, masters: usize) {
    until("the names of all masters are reserved", || async {
        let path = "/api/v1/namespaces/kube-public/configmaps/apiserver-names";
        let names =
            client.request(Method::GET, path, None).await.unwrap_or_default()["data"].to_string();
        (1..=masters).all(|number| names.contains(&format!("master-{number}")))
    })
    .await;
}

/// Kills a node and waits until its certificates have expired.
async fn kill_until_expired(mut node: Child, home: &Path) -> Result<()> {
    node.kill().await?;
    let last = certificates(home)?;
    until("the certificates have expired", || async {
        let now = k8s_openapi::jiff::Timestamp::now();
        last.iter().all(|one| one.not_after < now)
    })
    .await;
    Ok(())
}

/// Checks that a node whose Node object was deleted can't recover, and reports that it needs a token.
async fn check_revocation(client: &Client, args: &[String], home: &Path) -> Result<()> {
    client.request(Method::DELETE, &format!("/api/v1/nodes/{NODE}"), None).await?;
    let mut node = start_node(args, home, &home.join("bootstrap.conf"))?;
    assert!(!tokio::time::timeout(WAIT_TIMEOUT, node.wait()).await??.success());
    let log = std::fs::read_to_string(home.join("node.log"))?;
    assert!(log.contains("Node node-2 was deleted, which revoked its recovery"), "{log}");
    assert!(log.contains("create a new one with trireme token create"), "{log}");
    Ok(())
}

#[tokio::test]
async fn tokens_are_created_listed_and_revoked() -> Result<()> {
    require!(DEV);
    let mut cluster = Cluster::isolated(Options { masters: 1, ..Options::simulated(1) }).await?;
    let config = cluster.dir().join("kubeconfig");
    let run = async |args: &[&str]| -> Result<Value> {
        let mut command = Command::new(binary());
        command.args(["token", "-o", "json", "--kubeconfig"]).arg(&config).args(args);
        let output = command.output().await?;
        anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
    };
    let made = run(&["create", "--description", "two words"]).await?;
    let token = made["token"].as_str().context("a token")?.to_owned();
    let listed = run(&["list"]).await?;
    assert_eq!(listed[0]["token"], token, "{listed}");
    assert_eq!(listed[0]["description"], "two words");
    assert!(run(&["create", &token]).await.is_err(), "the token exists");
    run(&["revoke", &token]).await?;
    assert_eq!(run(&["list"]).await?, serde_json::json!([]));
    assert!(run(&["revoke", &token]).await.is_err(), "the token is revoked");
    cluster.stop().await
}

/// Arguments with which the dev cluster has started the node.
async fn node_arguments(cluster: &Cluster) -> Result<Vec<String>> {
    let line = std::fs::read_to_string(format!("/proc/{}/cmdline", cluster.pid(NODE).await?))?;
    Ok(line.split_terminator('\0').skip(1).map(str::to_owned).collect())
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn node_joins_with_a_token_and_renews_its_certificates() -> Result<()> {
        require!(Containers, KUBECTL);
        let flags = vec![LIFETIME.to_owned()];
        let mut cluster = Cluster::isolated(Options { flags, ..Options::default() }).await?;
        let client = cluster.client()?;
        let args = node_arguments(&cluster).await?;
        cluster.host("kill", NODE).await?;
        client.request(Method::DELETE, &format!("/api/v1/nodes/{NODE}"), None).await?;

        until_names_are_reserved(&client, cluster.masters().len()).await;
        let token = create_token(&cluster).await?;
        let found = discover(&cluster, &token).await?;
        let home: PathBuf = cluster.dir().join("joined");
        let bootstrap = home.join("bootstrap.conf");
        let contents = Contents {
            cluster: "trireme".into(),
            servers: found.servers.clone(),
            user: "joining".into(),
            ca_pem: String::from_utf8(found.tls.ca_pem()?)?,
            token: Some(token.to_string()),
            ..Contents::default()
        };
        contents.write(&bootstrap)?;
        let started = std::time::Instant::now();
        let node = start_node(&args, &home, &bootstrap)?;
        until("the node is ready", || is_node_ready(&client)).await;
        println!("node ready {:?} after its start with a bootstrap kubeconfig", started.elapsed());

        let ns = Namespace::create(&cluster, "certificates").await?;
        // The toleration keeps the Pod while its node is down.
        let spec = serde_json::json!({"nodeName": NODE, "tolerations": [{"operator": "Exists"}],
            "containers": [shell("echo hello; sleep 600")]});
        ns.pod("hello", spec).await?;
        ns.until_ready("hello").await;
        let logs_work = || async { ns.logs("hello", &[]).await.is_ok_and(|log| log == "hello\n") };
        until("the API server reads logs from the node", logs_work).await;

        let first = certificates(&home)?;
        let names: Vec<&str> = first.iter().map(|one| &*one.common_name).collect();
        assert_eq!(names, ["system:node:node-2", "system:node:node-2", "system:kube-proxy"]);
        until("the first certificates have expired and are replaced", || async {
            let now = k8s_openapi::jiff::Timestamp::now();
            let new = certificates(&home).unwrap_or_default();
            first.iter().all(|one| one.not_after < now)
                && new.len() == first.len()
                && new.iter().all(|one| one.not_after > now)
        })
        .await;
        assert!(is_node_ready(&client).await, "the node is ready with renewed certificates");
        until("the API server reads logs again", logs_work).await;

        // Down until its certificates expire, the node recovers without the token.
        until("the node has a recovery certificate", || async {
            home.join("recovery.conf").exists()
        })
        .await;
        let path = format!("/api/v1/namespaces/kube-system/secrets/bootstrap-token-{}", token.id);
        client.request(Method::DELETE, &path, None).await?;
        kill_until_expired(node, &home).await?;
        let expired = std::fs::read(home.join("kubelet.conf"))?;
        let mut node = start_node(&args, &home, &bootstrap)?;
        until("the node is ready with new certificates", || async {
            let now = k8s_openapi::jiff::Timestamp::now();
            let new = certificates(&home).unwrap_or_default();
            !new.is_empty()
                && new.iter().all(|one| one.not_after > now)
                && is_node_ready(&client).await
        })
        .await;
        until("the API server reads logs again", logs_work).await;
        ns.delete("v1/pods", "hello").await?;
        until("the pod is gone", || async { ns.get_pod("hello").await.is_err() }).await;
        node.kill().await?;
        std::fs::write(home.join("kubelet.conf"), expired)?;
        check_revocation(&client, &args, &home).await?;
        cluster.stop().await
    }
}
