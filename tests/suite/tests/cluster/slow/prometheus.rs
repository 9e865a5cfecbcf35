//! Prometheus on a machine of its own watches three masters, with the files of `packaging/prometheus`. Only their
//! intervals are shortened.

use anyhow::{Context, Result};
use harness::repository_file;
use harness::site::{Machine, Site};
use requirements::require;
use serde_json::{Value, json};
use suite::machines::{MACHINES, form_cluster, install, kubectl, run_pod, until_healthy};
use suite::namespace::DEMO_IMAGE;
use suite::wait::until;

const APPLY: &str = "kubectl --kubeconfig /var/lib/trireme/admin.conf apply -f -";

fn packaged(name: &str) -> Result<String> {
    Ok(std::fs::read_to_string(repository_file(&format!("packaging/prometheus/{name}")))?)
}

async fn start_prometheus(monitor: &Machine, master: &Machine) -> Result<()> {
    master.pipe(APPLY, &packaged("access.yaml")?).await?;
    for (file, key) in [("token", "token"), ("ca.crt", r"ca\.crt")] {
        let get = format!(
            "-n kube-system get secret trireme-prometheus -o 'jsonpath={{.data.{key}}}' | base64 -d | grep ."
        );
        until("the Secret is filled", || async { kubectl(master, &get).await.is_ok() }).await;
        std::fs::write(monitor.dir.join("tmp").join(file), kubectl(master, &get).await?)?;
    }
    let config = packaged("prometheus.yaml")?.replace("192.0.2.", "10.77.1.").replace("30s", "4s");
    monitor.pipe("cat >/tmp/prometheus.yaml", &config).await?;
    monitor
        .pipe(
            "sed 's/ for: .*/ for: 1s/' >/tmp/trireme.rules.yaml",
            &packaged("trireme.rules.yaml")?,
        )
        .await?;
    let start = "prometheus --config.file=/tmp/prometheus.yaml --storage.tsdb.path=/tmp/series >/tmp/log 2>&1 &";
    monitor.run(start).await.map(drop)
}

/// Waits until a query has a result.
async fn until_found(monitor: &Machine, query: &str) {
    let request =
        format!("curl -sS http://127.0.0.1:9090/api/v1/query --data-urlencode 'query={query}'");
    until(query, || async {
        let text = monitor.run(&request).await.unwrap_or_default();
        serde_json::from_str(&text).is_ok_and(|found: Value| found["data"]["result"][0].is_object())
    })
    .await;
}

async fn until_firing(monitor: &Machine, alerts: &[&str]) {
    for alert in alerts {
        until_found(
            monitor,
            &format!(r#"ALERTS{{alertname="Trireme{alert}",alertstate="firing"}}"#),
        )
        .await;
    }
}

async fn run_pod_with_limit_and_claim(master: &Machine) -> Result<()> {
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "limited"},
        "spec": {"nodeSelector": {"kubernetes.io/hostname": master.name},
            "containers": [{"name": "limited", "image": DEMO_IMAGE, "imagePullPolicy": "Never",
                "command": ["sleep", "10000"], "resources": {"limits": {"cpu": "100m"}},
                "volumeMounts": [{"name": "data", "mountPath": "/data"}]}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}});
    master.pipe(APPLY, &format!("{claim}{pod}")).await?;
    kubectl(master, "wait pod limited --for=condition=Ready --timeout=60s").await.map(drop)
}

/// Causes the events without which some series don't exist, and looks for all series.
async fn check_upstream_series(monitor: &Machine, master: &Machine) -> Result<()> {
    run_pod(master, master).await?;
    run_pod_with_limit_and_claim(master).await?;
    kubectl(master, "get nodes,pods").await?;
    let hasty = "get --raw '/api/v1/namespaces/default/pods/web/log?timeout=1ns'";
    until("a request times out", || async { kubectl(master, hasty).await.is_err() }).await;
    let absent = json!({"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService",
        "metadata": {"name": "v1.example.test"},
        "spec": {"group": "example.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
            "service": {"namespace": "default", "name": "absent"}}});
    master.pipe(APPLY, &absent.to_string()).await?;
    for line in include_str!("prometheus.series").lines().filter(|line| !line.starts_with('#')) {
        until_found(monitor, line.split_once(' ').context("a name and a query")?.1).await;
    }
    kubectl(master, "delete apiservice v1.example.test").await?;
    until_found(monitor, "absent(aggregator_unavailable_apiservice)").await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn upstream_alerts_find_their_series_and_the_shipped_ones_fire() -> Result<()> {
    require!(Containers, MACHINES, Program("prometheus"), Program("curl"), Program("openssl"));
    let site = Site::new().await?;
    let (m1, m2, m3) = (
        site.machine("m1", 1, 1).await?,
        site.machine("m2", 1, 2).await?,
        site.machine("m3", 1, 3).await?,
    );
    let monitor = site.machine("monitor", 1, 9).await?;
    for (machine, first) in [(&m1, None), (&m2, Some(&m1)), (&m3, Some(&m1))] {
        install(machine, first).await?;
    }
    form_cluster(&m1, &[(&m2, "server"), (&m3, "server")]).await?;
    for master in [&m1, &m2, &m3] {
        let flag = format!("listen-metrics-urls: http://{}:2381", master.ip);
        master
            .run(&format!("echo '{flag}' >>/etc/trireme/server.yaml; trireme service restart"))
            .await?;
        until_healthy(master, 3).await;
        master.run("trireme backup create").await?;
    }
    start_prometheus(&monitor, &m1).await?;
    until_found(&monitor, "sum(up) == 18").await;
    check_upstream_series(&monitor, &m1).await?;
    until_found(&monitor, "absent(ALERTS)").await;

    // Certificates of another authority, which nothing renews.
    for (name, is_authority) in [("kubelet", "FALSE"), ("ca-other", "TRUE")] {
        let names = format!(
            "-subj /CN=soon -addext basicConstraints=CA:{is_authority} -addext subjectAltName=IP:{}",
            m2.ip
        );
        let files = format!("-keyout {name}.key -out {name}.crt");
        m2.run(&format!("cd /var/lib/trireme/pki; openssl req -x509 -config /dev/null -newkey ed25519 -nodes -days 2 {names} {files}")).await?;
    }
    let trusted = m2.run("cat /var/lib/trireme/pki/kubelet.crt").await?;
    monitor.pipe("cat >>/tmp/ca.crt", &trusted).await?;
    until_firing(
        &monitor,
        &["CertificateExpiring", "AuthorityExpiring", "NodeCertificateExpiring"],
    )
    .await;

    m1.run("mount -t tmpfs -o ro none /var/lib/trireme/backups; trireme settings set backup-interval=10s").await?;
    until_firing(&monitor, &["BackupFailed", "BackupOverdue"]).await;

    lose_quorum(&monitor, [&m1, &m2, &m3]).await
}

/// Kills two masters, and leaves a follower.
async fn lose_quorum(monitor: &Machine, [m1, m2, m3]: [&Machine; 3]) -> Result<()> {
    m3.kill()?;
    until_firing(monitor, &["MasterDown", "QuorumAtRisk"]).await;
    until_found(monitor, r#"absent(ALERTS{alertname="TriremeQuorumLost"})"#).await;
    let metrics = monitor.run(&format!("curl -sS http://{}:2381/metrics", m1.ip)).await?;
    let leader = if metrics.contains("etcd_server_is_leader 1") { m1 } else { m2 };
    leader.kill()?;
    until_firing(monitor, &["QuorumLost"]).await;
    until_found(monitor, "max(etcd_server_has_leader) == 0").await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn components_work_while_their_ports_are_taken_and_serve_them_afterwards() -> Result<()> {
    require!(Containers, MACHINES, Program("curl"));
    let site = Site::new().await?;
    let master = site.machine("m1", 1, 1).await?;
    install(&master, None).await?;
    master.run("for port in 10248 10257 10259; do busybox httpd -f -h /srv -p $port &>/dev/null & echo $! >>/tmp/pids; done").await?;
    form_cluster(&master, &[]).await?;
    master
        .run("grep 'scheduler on 0.0.0.0:10259' /var/log/trireme/server.log; kill $(cat /tmp/pids)")
        .await?;
    let alone = "export KUBECONFIG=/var/lib/trireme/admin.conf; trireme scheduler --secure-port=20259 &>/dev/null & \
        trireme controllers --root-ca-file=/var/lib/trireme/pki/ca.crt --secure-port=20257 &>/dev/null &";
    master.run(alone).await?;
    master.pipe(APPLY, &packaged("access.yaml")?).await?;
    let token = kubectl(&master, "-n kube-system create token trireme-prometheus").await?;
    for (url, expected) in [
        ("http://127.0.0.1:10248/healthz", "ok"),
        ("http://127.0.0.1:10249/metrics", "rest_client_requests_total"),
        ("https://127.0.0.1:10257/metrics", r#"{name="kube-controller-manager"} 1"#),
        ("https://127.0.0.1:10259/metrics", r#"{name="kube-scheduler"} 1"#),
        ("https://127.0.0.1:20257/metrics", r#"{name="kube-controller-manager"} 0"#),
        ("https://127.0.0.1:20259/metrics", r#"{name="kube-scheduler"} 0"#),
    ] {
        let get = format!("curl -fksS --oauth2-bearer {} {url}", token.trim());
        until(url, || async { master.run(&get).await.is_ok_and(|text| text.contains(expected)) })
            .await;
    }
    Ok(())
}
