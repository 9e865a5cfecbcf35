//! The contents of `examples/`, used as their head comments say. `web.rs` has more tests of `web.yaml`.

use anyhow::{Result, ensure};
use harness::{Cluster, Load, Options, Slot, repository_file};
use requirements::require;
use std::collections::BTreeSet;
use suite::namespace::Namespace;
use suite::wait::until_some;
use suite::{DEV, KUBECTL};
use tokio::process::Command;

use crate::CLUSTER;

/// Manifests in the order of their use, each with the arguments of a kubectl that succeeds once it works.
const MANIFESTS: &[(&str, &str)] = &[
    ("web.yaml", "rollout status deployment/web"),
    ("network-policy.yaml", "get networkpolicy web"),
    // Before Traefik: without root there is no pool, and only one Service gets port 80.
    (
        "load-balancer.yaml",
        "wait service/web-public --for=condition=trireme.dev/LoadBalancer --timeout=2m",
    ),
    ("ingress/traefik.yaml", "rollout status deployment/traefik --namespace=traefik"),
    ("ingress/web.yaml", "get ingress web"),
    ("postgres.yaml", "rollout status statefulset/postgres"),
    ("shop.yaml", "rollout status statefulset/orders-db --namespace=shop"),
    (
        "custom-resource/definition.yaml",
        "wait crd/backups.example.com --for=condition=Established --timeout=2m",
    ),
    ("custom-resource/backup.yaml", "get backup nightly"),
    ("devices.yaml", "get pod trainer"),
    (
        "scheduling/gang.yaml",
        "wait podgroup/training --for=condition=PodGroupInitiallyScheduled --timeout=2m",
    ),
    ("scheduling/deadline.yaml", "get job report"),
    ("docker-build/job.yaml", "get job hello"),
    ("scheduling/configuration.yaml", "get configmap trireme-scheduler --namespace=kube-system"),
    ("scheduling/locality.yaml", "wait pod/reader --for=condition=Ready --timeout=2m"),
    ("scheduling/interference.yaml", "wait pod/server --for=condition=Ready --timeout=2m"),
    ("drill/role.yaml", "get clusterrole trireme-drill-faults"),
    ("scheduling/too-large.yaml", "get pod too-large"),
];
const DOCKERFILE: &str = "docker-build/Dockerfile";
/// Read by the tests of the crate `drill`.
const DRILL_FILES: [&str; 2] = ["drill/scenario.yaml", "drill/commands.yaml"];
/// Programs, each with its output in the environment of `trireme env`.
const PROGRAMS: &[(&str, &str)] = &[(
    "etcd-client.py",
    "colour is blue\nalice leads: True\nbob leads: False\nwatch: PUT alice\nwatch: DELETE\nbob leads: True\n",
)];

fn path(example: &str) -> String {
    repository_file("examples").join(example).display().to_string()
}

async fn kubectl(ns: &Namespace, line: &str) -> Result<String> {
    ns.kubectl.stdout(&line.split(' ').collect::<Vec<_>>()).await
}

/// Applies the manifests with this prefix, and waits until they work.
async fn apply(ns: &Namespace, prefix: &str) -> Result<()> {
    for (manifest, check) in MANIFESTS.iter().filter(|(name, _)| name.starts_with(prefix)) {
        let mut applying = ns.kubectl.clone();
        if std::fs::read_to_string(path(manifest))?
            .lines()
            .any(|line| matches!(line, "kind: Namespace" | "  namespace: kube-system"))
        {
            applying.namespace = None;
        }
        let applied = applying.run(&["apply", "-f", &path(manifest)]).await?;
        ensure!(applied.ok && applied.stderr.is_empty(), "{manifest}: {}", applied.stderr);
        kubectl(ns, check).await?;
    }
    Ok(())
}

async fn create_password(ns: &Namespace) -> Result<String> {
    kubectl(ns, "create secret generic postgres --from-literal=password=of-a-test").await
}

#[test]
fn every_example_is_covered() -> Result<()> {
    let (mut open, mut found) = (vec![repository_file("examples")], BTreeSet::new());
    while let Some(next) = open.pop() {
        if next.is_dir() {
            open.extend(std::fs::read_dir(next)?.flatten().map(|entry| entry.path()));
        } else {
            found.insert(next.display().to_string());
        }
    }
    let covered: BTreeSet<String> = MANIFESTS
        .iter()
        .chain(PROGRAMS)
        .map(|(name, _)| path(name))
        .chain([path(DOCKERFILE)])
        .chain(DRILL_FILES.map(path))
        .collect();
    assert_eq!(found, covered, "each file needs a row in MANIFESTS or PROGRAMS");
    Ok(())
}

/// On a simulated node, which pulls no images.
#[tokio::test]
async fn all_manifests_apply_without_warnings_and_become_ready() -> Result<()> {
    require!(DEV, KUBECTL);
    let options = Options { masters: 1, ..Options::simulated(1) };
    let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
    let ns = Namespace::create(&cluster, "examples").await?;
    create_password(&ns).await?;
    apply(&ns, "").await?;
    cluster.stop().await
}

#[tokio::test]
async fn all_programs_print_their_output_each_time() -> Result<()> {
    require!(DEV, Program("python3"));
    let cluster = CLUSTER.acquire().await?;
    let script = format!("{}\nexec \"$0\"", cluster.trireme(&["env"]).await?);
    for (program, expected) in PROGRAMS.repeat(2) {
        let output = Command::new("sh").args(["-c", &script, &path(program)]).output().await?;
        assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
        assert_eq!(String::from_utf8(output.stdout)?, expected, "{program}");
    }
    cluster.release().await
}

#[tokio::test]
async fn custom_resource_has_its_default_columns_and_rule() -> Result<()> {
    require!(DEV, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("backups").await?;
    apply(&ns, "custom-resource/").await?;
    let table = kubectl(&ns, "get backups --no-headers").await?;
    let columns: Vec<&str> = table.split_whitespace().take(4).collect();
    assert_eq!(columns, ["nightly", "postgres", "Daily", "7"]);
    let patch = r#"patch backup nightly --type=merge -p {"spec":{"database":"other"}}"#;
    let error = kubectl(&ns, patch).await.expect_err("a rule").to_string();
    assert!(error.contains("database is immutable"), "{error}");
    cluster.release().await
}

mod slow {
    use super::*;

    /// Stand-in for the entry point of the image `postgres`, which tests can't pull. It starts Debian's PostgreSQL.
    const ENTRY_POINT: &str = r#"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  echo "${POSTGRES_PASSWORD:?}" >/tmp/password
  initdb --username=postgres --pwfile=/tmp/password
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
chmod 0700 "$PGDATA"
exec postgres -c listen_addresses='*' -c unix_socket_directories=/tmp
"#;

    #[tokio::test]
    async fn an_image_from_docker_build_runs_without_a_push() -> Result<()> {
        require!(Containers, KUBECTL, Program("dockerd"), Program("docker"));
        let options = Options { masters: 1, nodes: 1, runtime: "docker", ..Options::default() };
        let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
        let host = format!("--host=unix://{}/node-1/engine.sock", cluster.dir().display());
        let build =
            [&host, "build", "--tag=hello:1", "--file", &path(DOCKERFILE), &path("docker-build")];
        let built =
            Command::new("docker").env("DOCKER_CONFIG", cluster.dir()).args(build).output().await?;
        ensure!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        // The image outlives the cluster's processes.
        cluster.stop().await?;
        cluster.boot().await?;
        let ns = Namespace::create(&cluster, "examples").await?;
        apply(&ns, "docker-build/").await?;
        kubectl(&ns, "wait job/hello --for=condition=Complete --timeout=2m").await?;
        assert_eq!(kubectl(&ns, "logs job/hello").await?, "Built here, never pushed.\n");
        cluster.stop().await
    }

    #[tokio::test]
    async fn postgres_keeps_its_rows_when_its_pod_is_deleted() -> Result<()> {
        require!(Containers, KUBECTL, Program("apt-get"));
        let dir = tempfile::tempdir()?;
        let (files, archive) = (dir.path().join("files"), dir.path().join("postgres.tar"));
        let slot = Slot::take(Load::Heavy).await?;
        let image = harness::registry::debian(&files, &["postgresql"], ENTRY_POINT).await?;
        std::fs::write(&archive, image.to_archive("postgres:15")?)?;
        drop(slot);
        let flags = vec![format!("--import={}", archive.display())];
        let options = Options { masters: 1, nodes: 1, flags, ..Options::default() };
        let mut cluster = Cluster::isolated(options.with_upstream_profile()).await?;
        let ns = Namespace::create(&cluster, "examples").await?;
        create_password(&ns).await?;
        apply(&ns, "postgres.yaml").await?;
        ns.exec("postgres-0", "psql -h localhost -c 'create table t as select 42'").await?;
        kubectl(&ns, "delete pod postgres-0").await?;
        ns.until_ready("postgres-0").await;
        let select = "PGPASSWORD=of-a-test psql -h postgres -Atc 'select * from t'";
        let rows = until_some("the Service leads to the database", || async {
            ns.exec("postgres-0", select).await.ok()
        });
        assert_eq!(rows.await, "42\n");
        cluster.stop().await
    }
}
