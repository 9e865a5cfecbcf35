//! Backups of a dev cluster, and recoveries of installed ones.

use anyhow::{Context, Result};
use requirements::require;
use serde_json::Value;
use suite::DEV;

/// Configuration that encrypts Secrets.
pub(crate) const ENCRYPTION: &str = "{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: [{\
    resources: [secrets], providers: [{aescbc: {keys: [{name: a, secret: AAAAAAAAAAAAAAAAAAAAAA==}]}}, {identity: {}}]}]}";

#[tokio::test]
async fn a_backup_is_taken_listed_verified_and_shown_in_the_status() -> Result<()> {
    require!(DEV);
    let cluster = crate::CLUSTER.acquire().await?;
    let json = async |args: &[&str]| -> Result<Value> {
        Ok(serde_json::from_str(&cluster.trireme(&[args, &["-o", "json"]].concat()).await?)?)
    };
    let taken = json(&["backup", "create"]).await?;
    let path = taken["path"].as_str().context("a path")?;
    for name in ["pki/ca.key", "pki/etcd/ca.key", "pki/sa.key", "server.yaml"] {
        assert!(taken["files"].to_string().contains(name), "{name}: {taken}");
    }
    assert!(cluster.trireme(&["backup", "list"]).await?.contains(path));
    assert!(cluster.trireme(&["backup", "verify", path]).await?.starts_with("ok "));
    let status = suite::wait::until_some("the status has the master's metrics", || async {
        Some(json(&["status"]).await.ok()?["members"][0]["backup"].take()).filter(Value::is_object)
    })
    .await;
    assert!(
        status["interval_seconds"] == 3600 && status["local"]["age_seconds"].is_u64(),
        "{status}"
    );
    cluster.release().await
}

mod slow {
    use anyhow::{Context, Result, ensure};
    use harness::site::{Machine, Site};
    use requirements::require;
    use serde_json::Value;
    use suite::machines::{
        LOWER_EVICTION_THRESHOLD, MACHINES, install, kubectl, object, run_pod, until_healthy,
    };
    use suite::wait::until;

    use super::ENCRYPTION;

    /// Forms a cluster with these flags of `init`. All machines but the first have this role.
    async fn cluster<const N: usize>(site: &Site, flags: &str, role: &str) -> Result<[Machine; N]> {
        let (mut machines, mut created) = (Vec::new(), Value::Null);
        for number in 1..=u8::try_from(N)? {
            let machine = site.machine(&format!("m{number}"), 1, number).await?;
            install(&machine, machines.first()).await?;
            match created["join"][role].as_str() {
                Some(join) => drop(machine.run(join).await?),
                None => {
                    created = serde_json::from_str(
                        &machine.run(&format!("trireme init -o json {flags}")).await?,
                    )?
                }
            }
            machine.run(LOWER_EVICTION_THRESHOLD).await?;
            machines.push(machine);
        }
        machines.try_into().ok().context("all machines")
    }

    async fn assert_fails(machine: &Machine, line: &str, expected: &str) -> Result<()> {
        let output = machine.fail(line).await?;
        ensure!(output.contains(expected), "{line}: no {expected:?} in: {output}");
        Ok(())
    }

    #[allow(clippy::print_stdout, reason = "it prints figures")]
    async fn recover(machine: &Machine, flags: &str) -> Result<()> {
        let output = machine
            .run(&format!("timeout 120 trireme recover --yes {flags} 2>&1 | tee /dev/stderr"))
            .await?;
        println!("{output}");
        ensure!(output.contains("will be lost") && output.contains("recovered in"), "{output}");
        Ok(())
    }

    /// Creates a Secret and returns its revision.
    async fn write(master: &Machine, name: &str) -> Result<i64> {
        let create = format!(
            "create secret generic {name} --from-literal=a=b -o jsonpath='{{.metadata.resourceVersion}}'"
        );
        Ok(kubectl(master, &create).await?.parse()?)
    }

    /// Checks that the Pod `web` has never stopped, and that its node follows the master: it carries out a deletion.
    async fn assert_pod_untouched(master: &Machine, node: &Machine) -> Result<()> {
        until("the Pod responds", || async { kubectl(master, "exec web -- true").await.is_ok() })
            .await;
        assert_eq!(
            object(master, "pod web").await?["status"]["containerStatuses"][0]["restartCount"],
            0
        );
        node.run("test ! -e /tmp/terminated").await?;
        kubectl(master, "delete pod web --timeout=90s").await?;
        node.run("rm /tmp/terminated").await.map(drop)
    }

    async fn lose_majority_and_recover(flags: &str) -> Result<()> {
        let site = Site::new().await?;
        let [m1, m2, m3] = &cluster(&site, flags, "server").await?;
        run_pod(m1, m1).await?;
        until_healthy(m1, 3).await;
        assert_fails(m1, "trireme recover --yes", "has a quorum").await?;
        let seen = write(m1, "before").await?;
        tokio::try_join!(m2.set_cable(false), m3.set_cable(false))?;
        assert_fails(m1, "trireme recover", "confirm with --yes").await?;
        m1.run("trireme backup create").await?;
        recover(m1, "").await?;
        assert!(write(m1, "after").await? > seen);
        let watch = kubectl(
            m1,
            &format!(
                "get --raw '/api/v1/secrets?watch=1&timeoutSeconds=30&resourceVersion={seen}'"
            ),
        )
        .await;
        assert!(format!("{watch:?}").contains("too old resource version"), "{watch:?}");
        assert_fails(m1, "trireme recover --yes", "has a quorum").await?;
        m1.run("test -d /var/lib/trireme/replaced-*/raft").await?;

        tokio::try_join!(m2.set_cable(true), m3.set_cable(true))?;
        for old in [m2, m3] {
            until("the old master has stopped", || async {
                assert_fails(old, "trireme service status", "trireme rejoin").await.is_ok()
            })
            .await;
        }
        assert_fails(m2, "trireme recover --yes", "m1 has a quorum").await?;
        for old in [m2, m3] {
            old.run(&format!("trireme rejoin {}", m1.ip)).await?;
        }
        m1.run("trireme service restart").await?;
        until_healthy(m3, 3).await;
        kubectl(m3, "get secret before after").await?;
        assert_pod_untouched(m3, m1).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_survivor_recovers_once_and_the_old_masters_stop_and_rejoin() -> Result<()> {
        require!(Containers, MACHINES);
        Box::pin(lose_majority_and_recover("")).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_survivor_with_static_pods_recovers() -> Result<()> {
        require!(Containers, MACHINES);
        Box::pin(lose_majority_and_recover("--static-pods")).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_quorum_of_masters_that_joined_after_the_backup_is_left_alone() -> Result<()> {
        require!(Containers, MACHINES);
        let site = Site::new().await?;
        let [m1] = cluster(&site, "", "server").await?;
        m1.run("cp $(trireme backup create) /tmp/backup; trireme snapshot save /tmp/snapshot")
            .await?;
        let backup = std::fs::read(m1.dir.join("tmp/backup"))?;
        let join = m1.run("trireme token create --print-master-join-command").await?;
        let [m2, m3] = [site.machine("m2", 1, 2).await?, site.machine("m3", 1, 3).await?];
        for master in [&m2, &m3] {
            install(master, Some(&m1)).await?;
            master.run(join.trim()).await?;
        }
        m1.run("trireme service stop").await?;
        write(&m2, "newer").await?;
        assert_fails(&m1, "trireme snapshot restore /tmp/snapshot", "has a quorum").await?;

        let bare = site.wipe(m1).await?;
        install(&bare, Some(&m2)).await?;
        std::fs::write(bare.dir.join("tmp/backup"), backup)?;
        assert_fails(&bare, "trireme recover --yes --from /tmp/backup", "has a quorum").await?;
        kubectl(&m3, "get secret newer").await.map(drop)
    }

    #[tokio::test]
    async fn a_dev_cluster_recovers_from_a_survivor_and_from_a_backup() -> Result<()> {
        require!(suite::DEV, suite::KUBECTL);
        let mut cluster = harness::Cluster::start(harness::Options::simulated(1)).await?;
        let kubectl = cluster.kubectl();
        let create = async |name: &str| -> Result<i64> {
            let revision = "-ojsonpath={.metadata.resourceVersion}";
            Ok(kubectl.stdout(&["create", "configmap", name, revision]).await?.parse()?)
        };
        let first = create("before").await?;
        let backup = cluster.trireme(&["backup", "create"]).await?;
        for lost in ["master-2", "master-3"] {
            cluster.host("kill", lost).await?;
            std::fs::remove_dir_all(cluster.dir().join(lost).join("data"))?;
        }
        cluster.trireme(&["recover", "--yes"]).await?;
        let refused = cluster.trireme(&["recover", "--yes"]).await.unwrap_err().to_string();
        assert!(refused.contains("has a quorum"), "{refused}");
        kubectl.stdout(&["get", "configmap", "before"]).await?;
        let second = create("after").await?;

        cluster.stop().await?;
        cluster.trireme(&["recover", "--yes", "--from", backup.trim()]).await?;
        cluster.boot().await?;
        kubectl.stdout(&["get", "configmap", "before"]).await?;
        assert!(first < second && second < create("after").await?);
        cluster.stop().await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn bare_machines_recover_from_a_backup_at_the_old_address_and_at_another() -> Result<()> {
        require!(Containers, MACHINES);
        let site = Site::new().await?;
        let [m1, node] = cluster(&site, "", "node").await?;
        m1.pipe("cat >/srv/keys.yaml", ENCRYPTION).await?;
        m1.run("echo 'encryption-provider-config: /srv/keys.yaml' >>/etc/trireme/server.yaml; trireme service restart").await?;
        until_healthy(&m1, 1).await;
        run_pod(&m1, &node).await?;
        write(&m1, "before").await?;
        m1.run("cp $(trireme backup create) /tmp/backup").await?;
        let (backup, seen) = (std::fs::read(m1.dir.join("tmp/backup"))?, write(&m1, "lost").await?);
        let [m1, other] = [site.wipe(m1).await?, site.machine("other", 1, 9).await?];
        for bare in [&m1, &other] {
            install(bare, Some(&node)).await?;
            std::fs::write(bare.dir.join("tmp/backup"), &backup)?;
        }
        assert_fails(
            &m1,
            "head -c -9 /tmp/backup >/tmp/cut; trireme recover --yes --from /tmp/cut",
            "/tmp/cut",
        )
        .await?;
        m1.run("test ! -e /etc/trireme").await?;
        m1.run("trireme recover --yes --from /tmp/backup & until [ -e /var/lib/trireme/pki -o ! -e /proc/$! ]; do :; done; \
            kill -9 $!; wait; trireme service stop").await?;
        recover(&m1, "--from /tmp/backup").await?;
        assert_eq!(object(&m1, "secret before").await?["data"]["a"], "Yg==");
        let again = write(&m1, "lost").await?;
        assert!(again > seen);

        let moved = format!("--from /tmp/backup --advertise-address {}", other.ip);
        assert_fails(&other, "trireme recover --yes --from /tmp/backup", "--advertise-address")
            .await?;
        assert_fails(&other, &format!("trireme recover --yes {moved}"), "m1 has a quorum").await?;
        other.run("test ! -e /etc/trireme").await?;
        assert_pod_untouched(&m1, &node).await?;
        m1.kill()?;
        recover(&other, &moved).await?;
        assert!(write(&other, "lost").await? > again);
        node.run(&format!(
            "sed -i 's|//{}:|//{}:|' /var/lib/trireme/*.conf; trireme service restart",
            m1.ip, other.ip
        ))
        .await?;
        until("the node reaches the master", || async {
            node.run("trireme service status").await.is_ok()
        })
        .await;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn backups_are_on_by_default_spare_the_disk_and_outlive_uninstall() -> Result<()> {
        require!(Containers, MACHINES);
        let site = Site::new().await?;
        let m1 = site.machine("m1", 1, 1).await?;
        install(&m1, None).await?;
        m1.run(
            "mount -t tmpfs -o size=400m,mode=700 disk /var/lib/trireme; trireme init --no-node",
        )
        .await?;
        until("the status shows a backup", || async {
            m1.run("trireme status | grep 'last backup of m1: .* ago'").await.is_ok()
        })
        .await;
        let list = "ls -A /var/lib/trireme/backups";
        let first = m1.run(list).await?;
        m1.run("cd /var/lib/trireme; fallocate -l $(($(df -m --output=avail . | tail -1) - 90))M filler").await?;
        assert_fails(&m1, "trireme backup create", "100 MiB of the disk must stay free").await?;
        assert_eq!(m1.run(list).await?, first);
        write(&m1, "later").await?;

        m1.run("rm /var/lib/trireme/filler; trireme service stop").await?;
        assert_fails(&m1, "trireme recover --yes", "trireme service start").await?;
        recover(&m1, &format!("--from {}", first.trim())).await?;
        write(&m1, "later").await?;
        m1.run(
            "trireme settings set backup-interval=2s backup-retention=2 backup-retention-days=0",
        )
        .await?;
        until("the first backup is pruned", || async {
            m1.run(list).await.is_ok_and(|all| !all.contains(&first))
        })
        .await;
        m1.run("trireme uninstall --yes; trireme backup verify; trireme uninstall --yes --delete-backups").await?;
        assert_eq!(m1.run("ls -A /var/lib/trireme").await?, "");
        Ok(())
    }
}
