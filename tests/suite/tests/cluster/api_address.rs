//! The virtual address and the names of the masters.

mod slow;

use anyhow::{Context, Result};
use client::Client;
use harness::{Cluster, Options};
use k8s_openapi::api::core::v1::Namespace;
use requirements::require;
use std::net::IpAddr;
use stdx::pki::Certificate;
use suite::wait::{until, until_some};
use tokio::{io::AsyncReadExt, net::TcpStream};

/// Waits until the certificates of all masters have a name, or none has.
async fn until_named(cluster: &Cluster, name: &str, expected: bool) {
    for master in cluster.masters() {
        for file in ["pki/apiserver.crt", "pki/etcd/server.crt"] {
            until(file, || async {
                let pem = std::fs::read(cluster.dir().join(&master).join(file)).unwrap_or_default();
                Certificate::from_pem(&pem)
                    .is_ok_and(|one| one.dns_names.iter().any(|one| one == name) == expected)
            })
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_reach_all_masters_and_the_address_leaves_a_disconnected_one_with_its_connections()
-> Result<()> {
    require!(Root);
    let mut cluster = Cluster::start(Options::simulated(0)).await?;
    cluster.trireme(&["settings", "set", "tls-san=a.example.test,localhost"]).await?;
    until_named(&cluster, "a.example.test", true).await;
    cluster.trireme(&["settings", "unset", "tls-san"]).await?;
    until_named(&cluster, "a.example.test", false).await;
    until_named(&cluster, "localhost", true).await;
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
