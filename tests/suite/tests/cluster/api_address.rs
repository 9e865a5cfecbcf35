//! The virtual address and the names of the masters.

mod slow;

use anyhow::Result;
use harness::{Cluster, Options};
use stdx::pki::Certificate;
use suite::wait::until;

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

async fn add_and_remove_names(cluster: &Cluster) -> Result<()> {
    cluster.trireme(&["settings", "set", "tls-san=a.example.test,localhost"]).await?;
    until_named(cluster, "a.example.test", true).await;
    cluster.trireme(&["settings", "unset", "tls-san"]).await?;
    until_named(cluster, "a.example.test", false).await;
    until_named(cluster, "localhost", true).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_follow_the_settings_without_a_restart() -> Result<()> {
    let mut cluster = Cluster::start(Options { masters: 1, ..Options::simulated(0) }).await?;
    add_and_remove_names(&cluster).await?;
    cluster.stop().await
}
