//! Maintenance of installed machines: the cluster's CA is rotated while everything works, a master starts whose
//! certificates expired while it was off, a snapshot of the store is restored, and a failed join is repeated.

use anyhow::{Context, Result, ensure};
use client::kubeconfig::{self, Contents};
use harness::site::{Machine, Site};
use requirements::require;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::csr::{self, Request, Usage};
use stdx::pki::{Authority, Certificate, Issued};
use suite::machines::{MACHINES, four_machines, install, kubectl, object, run_pod, until_healthy};
use suite::namespace::{DEMO_IMAGE, is_ready};
use suite::wait::until;

/// Directory of certificates on a machine.
const PKI: &str = "var/lib/trireme/pki";
/// Prints a line for each second in which the API server, the store and a Pod on the node respond.
const CHECK: &str = "export KUBECONFIG=/var/lib/trireme/admin.conf; while :; do \
    kubectl create configmap c --from-literal=a=b >/dev/null && kubectl delete configmap c >/dev/null && \
    kubectl logs web --tail=1 >/dev/null && echo good || echo bad; sleep 1; done";

/// Certificates of a machine, as `trireme certs check` lists them.
async fn listed(machine: &Machine) -> Result<Vec<Value>> {
    let output = machine.run("trireme certs check -o json").await?;
    serde_json::from_str::<Value>(&output)?.as_array().cloned().context("a list")
}

async fn until_node_is_ready(master: &Machine, name: &str) {
    until(&format!("{name} is ready"), || async {
        is_ready(&object(master, &format!("node {name}")).await.unwrap_or_default())
    })
    .await;
}

/// Runs a command that must fail with this text.
async fn assert_fails(machine: &Machine, line: &str, expected: &str) -> Result<()> {
    let output = machine.fail(line).await?;
    ensure!(output.contains(expected), "{line}: no {expected:?} in: {output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn authorities_are_rotated_on_a_running_cluster() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = four_machines(&site).await?;
    let [m1, m2, m3, node] = &machines;
    run_pod(m1, node).await?;
    let mut check = m2.command(&format!("({CHECK}) >/tmp/check.log 2>&1"));
    let _check = check.kill_on_drop(true).spawn()?;

    let old = Certificate::from_pem(&std::fs::read(m1.root().join(PKI).join("ca.crt"))?)?;
    for store in ["", " --store"] {
        let folder = if store.is_empty() { PKI.to_owned() } else { format!("{PKI}/etcd") };
        m1.run(&format!("trireme certs authority add{store}")).await?;
        for machine in [m2, m3] {
            for name in ["ca-next.crt", "ca-next.key"] {
                let from = m1.root().join(&folder).join(name);
                std::fs::copy(from, machine.root().join(&folder).join(name))?;
            }
            machine.run(&format!("trireme certs authority add{store}")).await?;
        }
        if store.is_empty() {
            until_trusted(m1, node, 2).await;
        }
        for step in ["switch", "remove"] {
            for machine in [m1, m2, m3] {
                machine.run(&format!("trireme certs authority {step}{store}")).await?;
            }
            if store.is_empty() && step == "switch" {
                until_renewed(node, &old.common_name).await;
            }
        }
    }
    until_trusted(m1, node, 1).await;
    for machine in &machines {
        for row in listed(machine).await? {
            assert_ne!(row["issuer"], old.common_name, "{}: {row}", machine.name);
        }
        until_node_is_ready(m1, &machine.name).await;
    }
    let results = || std::fs::read_to_string(m2.dir.join("tmp/check.log")).unwrap_or_default();
    let before = results().lines().count();
    until("the API works with the new CA", || async { results().lines().count() > before + 2 })
        .await;
    let results = results();
    assert!(results.lines().all(|line| line == "good"), "{results}");
    Ok(())
}

/// Waits until Pods and the node trust this number of CAs. `trireme certs rotate` makes the node look at once.
async fn until_trusted(master: &Machine, node: &Machine, count: usize) {
    let count_of = |pem: &str| pem.matches("BEGIN CERTIFICATE").count();
    until(&format!("Pods trust {count} authorities"), || async {
        let map = object(master, "configmap kube-root-ca.crt").await.unwrap_or_default();
        count_of(map["data"]["ca.crt"].as_str().unwrap_or_default()) == count
    })
    .await;
    until(&format!("the node trusts {count} authorities"), || async {
        let _ = node.run("trireme certs rotate").await;
        let path = node.root().join(PKI).join("ca.crt");
        count_of(&std::fs::read_to_string(path).unwrap_or_default()) == count
    })
    .await;
}

/// Waits until no certificate of a node is signed by the old CA.
async fn until_renewed(node: &Machine, old: &str) {
    until("the node has new certificates", || async {
        let _ = node.run("trireme certs rotate").await;
        let rows = listed(node).await.unwrap_or_default();
        let mut issued = rows.iter().filter(|row| row["isAuthority"] == false);
        !rows.is_empty() && issued.all(|row| row["issuer"] != old)
    })
    .await;
}

/// Issues a certificate with the same content that is valid for a second.
fn short_lived(authority: &Authority, pem: &[u8]) -> Result<Issued> {
    let spec = Certificate::from_pem(pem)?.spec();
    let (request, key_pem) = csr::create(&spec)?;
    let usages: Vec<Usage> = [(spec.server, Usage::ServerAuth), (spec.client, Usage::ClientAuth)]
        .into_iter()
        .filter_map(|(is_used, usage)| is_used.then_some(usage))
        .chain([Usage::DigitalSignature])
        .collect();
    let cert_pem = Request::parse(&request)?.sign(authority, &usages, Duration::from_secs(1))?;
    Ok(Issued { cert_pem, key_pem })
}

/// Files of a directory with this extension.
fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    let paths = entries.into_iter().map(|entry| entry.path());
    Ok(paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect())
}

/// Replaces all certificates of a machine by ones that expire in a second.
fn let_expire(machine: &Machine) -> Result<()> {
    let authority = |folder: &Path| -> Result<Authority> {
        let read = |name: &str| std::fs::read_to_string(folder.join(name));
        Ok(Authority::from_pem(&read("ca.crt")?, &read("ca.key")?)?)
    };
    let pki = machine.root().join(PKI);
    for folder in [pki.clone(), pki.join("etcd")] {
        let authority = authority(&folder)?;
        for cert in files(&folder, "crt")? {
            let key = cert.with_extension("key");
            if key.exists() && !cert.ends_with("ca.crt") {
                short_lived(&authority, &std::fs::read(&cert)?)?.write(&cert, &key)?;
            }
        }
    }
    let authority = authority(&pki)?;
    for path in files(&machine.root().join("var/lib/trireme"), "conf")? {
        let config = kubeconfig::load(&path)?;
        let Some((pem, _)) = config.tls.identity_pem()? else { continue };
        let issued = short_lived(&authority, &pem)?;
        let contents = Contents {
            cluster: "trireme".into(),
            servers: config.servers.clone(),
            user: Certificate::from_pem(&pem)?.common_name,
            ca_pem: String::from_utf8(config.tls.ca_pem()?)?,
            identity: Some((issued.cert_pem, issued.key_pem)),
            token: None,
        };
        contents.write(&path)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn master_starts_with_certificates_that_expired_while_it_was_off() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = four_machines(&site).await?;
    let [m1, m2, ..] = &machines;
    m2.run("trireme service stop").await?;
    until("the master is missed", || async {
        object(m1, "node m2").await.is_ok_and(|node| !is_ready(&node))
    })
    .await;
    let_expire(m2)?;
    until("all certificates have expired", || async {
        let rows = listed(m2).await.unwrap_or_default();
        let mut issued = rows.iter().filter(|row| row["isAuthority"] == false);
        !rows.is_empty() && issued.all(|row| row["daysLeft"].as_i64().is_some_and(|left| left < 0))
    })
    .await;
    m2.run("trireme service start").await?;
    until_node_is_ready(m1, "m2").await;
    until("its own API server accepts its kubeconfig", || async {
        kubectl(m2, "get --raw /readyz").await.is_ok()
    })
    .await;
    until("it is a member of the store again", || async {
        let status = m1.run("trireme status -o json").await.unwrap_or_default();
        let status: Value = serde_json::from_str(&status).unwrap_or_default();
        let members = status["members"].as_array().cloned().unwrap_or_default();
        let is_voter = |one: &Value| one["role"] == "follower" || one["role"] == "leader";
        members.iter().any(|one| one["name"] == "m2" && is_voter(one))
    })
    .await;
    for row in listed(m2).await? {
        assert!(row["daysLeft"].as_i64().is_some_and(|left| left > 300), "{row}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_snapshot_replaces_the_store_of_all_masters() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let machines = four_machines(&site).await?;
    let [m1, m2, m3, _] = &machines;
    kubectl(m1, "create configmap before --from-literal=a=b").await?;
    run_pod(m1, m2).await?;
    kubectl(m1, "label node m2 rack=2").await?;
    m1.run("trireme snapshot save /tmp/backup.db").await?;
    kubectl(m1, "create configmap after --from-literal=a=b").await?;
    let restore = "trireme snapshot restore /tmp/backup.db";
    let refused = m1.run(restore).await.expect_err("the master is running").to_string();
    assert!(refused.contains("trireme service stop"), "{refused}");

    for master in [m1, m2, m3] {
        master.run("trireme service stop").await?;
    }
    m1.run(&format!("{restore}; trireme service start")).await?;
    until("the restored object is there", || async {
        kubectl(m1, "get configmap before").await.is_ok()
    })
    .await;
    let error = kubectl(m1, "get configmap after").await.expect_err("newer than the snapshot");
    assert!(error.to_string().contains("NotFound"), "{error}");
    m3.run("trireme uninstall --yes --keep=volumes,images").await?;
    let rejoin = format!("trireme rejoin {}", m1.ip);
    let join = m1.run("trireme token create --print-master-join-command").await?;
    tokio::try_join!(m2.run(&rejoin), m3.run(join.trim()))?;
    for machine in &machines {
        until_node_is_ready(m3, &machine.name).await;
    }
    let status: Value = serde_json::from_str(&m2.run("trireme status -o json").await?)?;
    let members = status["members"].as_array().context("members")?;
    let voters = members.iter().filter(|one| one["role"] == "leader" || one["role"] == "follower");
    assert_eq!(voters.count(), 3, "{status}");
    assert_eq!(object(m1, "node m2").await?["metadata"]["labels"]["rack"], "2");
    kubectl(m1, "wait pod web --for=condition=Ready --timeout=60s").await?;
    assert_eq!(object(m1, "pod web").await?["status"]["containerStatuses"][0]["restartCount"], 0);
    assert_fails(m2, &rejoin, "this master works").await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_init_keeps_the_files_that_were_there() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let m1 = site.machine("m1", 1, 1).await?;
    install(&m1, None).await?;
    m1.run("cd /var/lib/trireme; mkdir -p pki/etcd /etc/trireme; echo x | tee pki/etcd/ca.key backup.db /etc/trireme/own").await?;
    let files = "find /var/lib/trireme /etc/trireme -type f -exec md5sum {} + | sort";
    let before = m1.run(files).await?;
    assert_fails(&m1, "trireme init --advertise-address 10.77.1.9", "doesn't have the address")
        .await?;
    assert_fails(&m1, "trireme init", "pki/etcd").await?;
    assert_eq!(m1.run(files).await?, before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn uninstall_stops_containers_gently_and_keeps_images_and_mounted_disks() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let m1 = site.machine("m1", 1, 1).await?;
    install(&m1, None).await?;
    let volumes = "/var/lib/trireme/node/volumes";
    m1.run(&format!("mkdir -p {volumes}; mount -t tmpfs disk {volumes}; touch {volumes}/data"))
        .await?;
    suite::machines::form_cluster(&m1, &[]).await?;
    run_pod(&m1, &m1).await?;
    let notes = m1.run("trireme uninstall --yes --keep=images 2>&1").await?;
    assert!(notes.contains(&format!("{volumes} is a mounted file system")), "{notes}");
    m1.run(&format!("ls /tmp/terminated {volumes}/data")).await?;
    assert!(m1.run("trireme image list").await?.contains(DEMO_IMAGE));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_majority_is_reported_and_recovered_from() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let [m1, m2, m3, node] = &four_machines(&site).await?;
    until_healthy(m1, 3).await;
    m1.run("trireme doctor; trireme service status").await?;
    node.run("trireme doctor; trireme status").await?;
    m3.run("trireme service stop").await?;
    assert_fails(m1, "trireme status", "degraded: 2 of 3 masters work, 0 may fail").await?;
    assert_fails(m3, "trireme doctor", "the server service is not running").await?;
    assert_fails(m1, "trireme forget --yes m2", "no quorum without m2").await?;
    assert_fails(m2, "trireme uninstall --yes", "no quorum without m2").await?;
    m2.run("trireme service stop").await?;
    let rejoin = format!("trireme rejoin {}", m1.ip);
    tokio::try_join!(
        assert_fails(m1, "trireme status", "no quorum: 1 of 3 masters respond"),
        assert_fails(m1, "trireme doctor", "no quorum"),
        assert_fails(m1, "trireme forget m2", "no quorum"),
        assert_fails(m2, &rejoin, "store is unchanged"),
        assert_fails(node, "trireme service status", "gets no state from the masters"),
    )?;
    m1.run("trireme snapshot save /tmp/backup.db").await?;
    m1.run("echo 'force-new-cluster: true' >>/etc/trireme/server.yaml; trireme service restart")
        .await?;
    m2.run(&rejoin).await?;
    m3.run(&rejoin).await?;
    until_healthy(m1, 3).await;
    kubectl(m3, "create configmap after").await?;
    // The flag is still in the file.
    m1.run("trireme service restart").await?;
    until_healthy(m1, 3).await;
    kubectl(m1, "get configmap after").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn master_without_its_store_refuses_to_start_and_rejoins() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let [m1, m2, ..] = &four_machines(&site).await?;
    for (wiped, other) in [(m2, m1), (m1, m2)] {
        wiped.run("trireme service stop; rm -r /var/lib/trireme/{raft,store}").await?;
        assert_fails(wiped, "trireme service start", "trireme rejoin").await?;
        wiped.run(&format!("trireme rejoin {}", other.ip)).await?;
        until_healthy(wiped, 3).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_dead_machine_is_forgotten_without_a_question() -> Result<()> {
    require!(Containers, MACHINES);
    let site = Site::new().await?;
    let [m1, _m2, m3, node] = &four_machines(&site).await?;
    run_pod(m1, node).await?;
    assert_fails(m1, "trireme forget m2", "m2 is still running").await?;
    assert_fails(m1, "trireme forget m4", "m4 is still running").await?;
    node.kill()?;
    m1.run("trireme forget m4").await?;
    let pods = object(m1, "pods").await?;
    assert!(!pods["items"].as_array().context("a list")?.iter().any(is_ready));
    m3.run("trireme uninstall --yes").await?;
    assert_eq!(kubectl(m1, "get nodes -o name").await?, "node/m1\nnode/m2\n");
    until_healthy(m1, 2).await;
    Ok(())
}

async fn member_count(master: &Machine) -> Result<usize> {
    let status: Value = serde_json::from_str(&master.run("trireme status -o json").await?)?;
    Ok(status["members"].as_array().context("members")?.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_or_interrupted_join_leaves_nothing_and_can_be_repeated() -> Result<()> {
    require!(Containers, MACHINES, Program("nft"));
    let site = Site::new().await?;
    let (m1, m2) = (site.machine("m1", 1, 1).await?, site.machine("m2", 1, 2).await?);
    install(&m1, None).await?;
    install(&m2, Some(&m1)).await?;
    let created: Value = serde_json::from_str(&m1.run("trireme init --no-node -o json").await?)?;
    let join = created["join"]["server"].as_str().context("a command")?;

    m2.run("busybox httpd -f -p 6443 -h /tmp >/dev/null 2>&1 & echo $! >/tmp/httpd.pid").await?;
    until("doctor finds a problem", || async { m2.run("trireme doctor").await.is_err() }).await;
    let refused = m2.run(join).await.expect_err("a port is taken").to_string();
    assert!(refused.contains("6443"), "{refused}");
    m2.run("kill $(cat /tmp/httpd.pid)").await?;
    until("doctor finds none", || async { m2.run("trireme doctor").await.is_ok() }).await;

    // The learner can't catch up, so that the join waits.
    let chain = "chain peers { type filter hook input priority 0; tcp dport 2380 drop; }";
    m2.pipe("nft -f -", &format!("table ip test {{\n{chain}\n}}\n")).await?;
    let interrupt = async {
        until("m2 is a learner", || async { matches!(member_count(&m1).await, Ok(2)) }).await;
        m2.run("kill -INT $(cat /tmp/join.pid)").await
    };
    let line = format!("echo $$ >/tmp/join.pid; exec {join}");
    let (joined, interrupted) = tokio::join!(m2.run(&line), interrupt);
    interrupted?;
    let error = joined.expect_err("interrupted").to_string();
    assert!(error.contains("interrupted"), "{error}");
    assert_eq!(member_count(&m1).await?, 1);
    assert_eq!(m2.run("find /var/lib/trireme /etc/trireme -type f 2>/dev/null || :").await?, "");

    m2.run(&format!("nft delete table ip test && {join}")).await?;
    assert_eq!(member_count(&m1).await?, 2);
    m2.pipe("cat >/tmp/kubeconfig", &m1.run("trireme kubeconfig").await?).await?;
    let nodes = m2.run("kubectl --kubeconfig /tmp/kubeconfig get nodes -o name").await?;
    assert_eq!(nodes, "node/m2\n", "m1 is no node");
    Ok(())
}
