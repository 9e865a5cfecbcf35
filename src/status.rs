//! `trireme status`: state of members, nodes and leaders, as reported by each member.

pub(crate) mod api;
mod backups;
pub(crate) mod masters;
mod verdict;

use anyhow::{Context, Result, ensure};
use client::Client;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{MemberListRequest, StatusRequest, StatusResponse};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::tls::ClientTls;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity};

use self::verdict::{Health, Verdict};
use crate::machine::health::{self, Problem, in_time};
use crate::machine::{files, setup::is_ready, store_members::is_unanswered};
use crate::target_cluster::{self, Master, Process, TargetCluster};
use crate::terminal;

/// Timeout for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Leases of the components whose leaders are shown.
const LEADER_LEASES: [&str; 2] = ["kube-scheduler", "kube-controller-manager"];

/// Show the health, members, nodes and leaders of a cluster; on a node, the health of that node.
///
/// Exits with 1 unless the cluster is healthy. With `-o json` it does so only without a quorum: read `health`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Data directory of a dev cluster [default: the cluster of this master].
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// table or json.
    #[arg(long, short, default_value = "table")]
    output: Output,
}

/// Output formats.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Output {
    Table,
    Json,
}

/// Everything that is shown; also the schema of the JSON output.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    #[serde(flatten)]
    verdict: Verdict,
    members: Vec<MemberRow>,
    nodes: Vec<NodeRow>,
    /// Component → identity of its leader; `null` without a leader or if no API server responds.
    leaders: BTreeMap<&'static str, Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    api_address: Option<crate::api_address::Status>,
}

/// A member of the store.
#[derive(Debug, Default, Serialize)]
struct MemberRow {
    name: String,
    /// Member ID, hexadecimal as in etcdctl; empty if the member does not respond.
    id: String,
    pid: Option<i32>,
    /// leader, follower or learner; `no-quorum` without a leader, `down` without a process, `unreachable` without a response.
    role: &'static str,
    #[serde(skip)]
    is_learner: bool,
    /// Whether a linearizable read succeeded there, which proves a quorum.
    #[serde(skip)]
    has_quorum: bool,
    /// Reason why its API server is not ready.
    #[serde(skip)]
    api_error: Option<String>,
    applied_index: Option<u64>,
    raft_term: Option<u64>,
    cut: bool,
    api_url: String,
    client_url: String,
    #[serde(flatten)]
    store: StoreRow,
    backup: Option<backups::BackupRow>,
}

/// State of a member's database; `null` values if it does not respond.
#[derive(Debug, Default, PartialEq, Serialize)]
struct StoreRow {
    /// Size on disk and part of it in use, in bytes.
    db_size: Option<i64>,
    db_size_in_use: Option<i64>,
    /// Size above which writes are rejected, in bytes; 0 is unlimited.
    db_size_quota: Option<i64>,
    /// Last compacted revision; `null` before the first compaction.
    compacted_revision: Option<i64>,
    /// Time of the last compaction; `null` if there was none since the member started.
    last_compaction: Option<String>,
    /// Alarms and other errors, as in `etcdctl endpoint status`.
    errors: Vec<String>,
}

impl StoreRow {
    /// Combines a member's status with its `/metrics`.
    fn new(status: &StatusResponse, metrics: &str) -> Self {
        let metric = |name: &str| {
            let value = metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            value?.parse::<i64>().ok().filter(|value| *value > 0)
        };
        let last = metric("etcd_debugging_mvcc_db_compaction_last");
        Self {
            db_size: Some(status.db_size),
            db_size_in_use: Some(status.db_size_in_use),
            db_size_quota: Some(status.db_size_quota),
            compacted_revision: metric("etcd_debugging_mvcc_compact_revision"),
            last_compaction: last
                .and_then(|seconds| Timestamp::from_second(seconds).ok())
                .map(|time| time.to_string()),
            errors: status.errors.iter().map(|error| error.trim().to_owned()).collect(),
        }
    }
}

#[derive(Debug, Serialize)]
struct NodeRow {
    name: String,
    pid: Option<i32>,
    ready: bool,
    cut: bool,
}

/// Collects and prints the status.
pub(crate) async fn run(args: Args) -> Result<()> {
    let is_installed =
        args.data_dir.is_none() && files::is_member() && nix::unistd::geteuid().is_root();
    let report = match target_cluster::open(args.data_dir.as_deref()).await {
        Ok(target) => {
            let mut report = report(&target).await?;
            if is_installed {
                // The cluster notices a stopped agent only after a grace period, and never learns the cause.
                report.verdict.add_local(health::stopped_services());
            }
            report
        }
        Err(error) if is_installed => {
            let error = files::config("server.yaml").exists().then_some(error);
            Report {
                verdict: Verdict::of_machine(health::of_machine().await, error),
                ..Report::default()
            }
        }
        Err(error) => return Err(error),
    };
    let Verdict { health, summary, problems, .. } = &report.verdict;
    match args.output {
        Output::Json => terminal::line(serde_json::to_string_pretty(&report)?),
        Output::Table => {
            terminal::line(summary);
            problems.iter().for_each(terminal::line);
            table(&report);
        }
    }
    // Programs poll the JSON during a failover, and take an exit code for a missing answer.
    let is_answer = matches!(args.output, Output::Json)
        && *health == Health::Degraded
        && !report.members.is_empty();
    ensure!(*health == Health::Healthy || is_answer, "{summary}");
    Ok(())
}

impl Report {
    /// Summary of a healthy cluster, or else its first problem.
    pub(crate) fn health(&self) -> Result<&str, Problem> {
        let Verdict { summary, problems, .. } = &self.verdict;
        match problems.first() {
            Some(first) => Err(Problem::new(format!("{summary}: {}", first.cause), &first.remedy)),
            None => Ok(summary),
        }
    }

    /// Whether a master's member of the store responds.
    pub(crate) fn responds(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name && !member.id.is_empty())
    }

    pub(crate) fn ensure_quorum(&self) -> Result<()> {
        ensure!(
            self.verdict.health != Health::NoQuorum,
            "{}; see: trireme status",
            self.verdict.summary
        );
        Ok(())
    }

    /// Fails if the other masters would lose their quorum with the removal of this one.
    pub(crate) fn ensure_dispensable(&self, name: &str) -> Result<()> {
        ensure!(
            verdict::is_dispensable(&self.members, name),
            "the cluster would have no quorum without {name}: first start the masters that are down, or remove them \
             with `trireme forget`; see: trireme status"
        );
        Ok(())
    }
}

/// Asks all masters for their state.
async fn members(target: &TargetCluster) -> Result<Vec<MemberRow>> {
    let tls = &tls(&target.store_pki)?;
    let asked = target.masters.iter().map(|master| async move {
        let Some((status, has_quorum)) = ask(master, tls).await else {
            return member(master, None);
        };
        let ready = async {
            if has_quorum {
                health::api_server(&target.kubeconfig, &master.api_url).await
            } else {
                Ok(())
            }
        };
        let (metrics, ready) = tokio::join!(metrics(&target.store_pki, master), ready);
        let row = member(master, Some((status, metrics.unwrap_or_default())));
        let role = if has_quorum || row.is_learner { row.role } else { "no-quorum" };
        MemberRow {
            role,
            has_quorum,
            api_error: ready.err().map(|error| format!("{error:#}")),
            ..row
        }
    });
    Ok(futures::future::join_all(asked).await)
}

/// Holders of the roles that have a Lease.
#[derive(Default)]
struct Holders {
    leaders: BTreeMap<&'static str, Option<String>>,
    /// Components whose Lease has no holder. One that was turned off has no Lease.
    vacant: Vec<&'static str>,
    api_address: Option<crate::api_address::Status>,
}

impl Holders {
    async fn read(client: &Client) -> Self {
        let leaders = futures::future::join_all(LEADER_LEASES.map(|name| async move {
            let lease = in_time(client.get::<Lease>("kube-system", name)).await.ok();
            (
                name,
                lease.map(|lease| lease.spec?.holder_identity.filter(|holder| !holder.is_empty())),
            )
        }));
        let address = tokio::time::timeout(health::TIMEOUT, crate::api_address::status(client));
        let (leaders, address) = tokio::join!(leaders, address);
        let vacant = leaders.iter().filter(|(_, lease)| *lease == Some(None));
        Self {
            vacant: vacant.map(|(name, _)| *name).collect(),
            leaders: leaders.into_iter().map(|(name, lease)| (name, lease.flatten())).collect(),
            api_address: address.ok().and_then(Result::ok).flatten(),
        }
    }
}

/// Collects the state of masters, nodes and leaders.
pub(crate) async fn report(target: &TargetCluster) -> Result<Report> {
    let members = members(target).await?;
    let client = &Client::from_kubeconfig(&target.kubeconfig)?;
    let options = client::ListOptions::default();
    let (list, Holders { leaders, vacant, api_address }) =
        tokio::join!(in_time(client.list::<Node>("", &options)), Holders::read(client));
    let list_error = list.as_ref().err().map(|error| stdx::chain(error));
    let found: BTreeMap<String, bool> = list
        .into_iter()
        .flat_map(|list| list.items)
        .filter_map(|node| Some((node.metadata.name.clone()?, is_ready(&node))))
        .collect();
    let nodes = match &target.nodes {
        Some(nodes) => nodes.clone(),
        None => found.keys().map(|name| (name.clone(), Process::default())).collect(),
    };
    let nodes = nodes.into_iter().map(|(name, Process { pid, cut })| {
        let ready = found.get(&name).copied().unwrap_or_default();
        NodeRow { name, pid, ready, cut }
    });
    let nodes: Vec<NodeRow> = nodes.collect();
    let verdict = Verdict::of_cluster(
        &members,
        list_error.map_or(Ok(&nodes[..]), Err),
        &vacant,
        target.nodes.is_some(),
    );
    Ok(Report { verdict, members, nodes, api_address, leaders })
}

fn member(master: &Master, response: Option<(StatusResponse, String)>) -> MemberRow {
    let store = response.as_ref().map(|(status, metrics)| StoreRow::new(status, metrics));
    let backup = response.as_ref().and_then(|(_, metrics)| backups::BackupRow::of(metrics));
    let response = response.map(|(status, _)| status);
    let process = master.process.unwrap_or_default();
    let header = response.as_ref().and_then(|response| response.header.as_ref());
    let id = header.map(|header| header.member_id);
    let role = match &response {
        Some(response) if response.is_learner => "learner",
        Some(response) if Some(response.leader) == id => "leader",
        Some(_) => "follower",
        None if master.process.is_some() && process.pid.is_none() => "down",
        None => "unreachable",
    };
    MemberRow {
        name: master.name.clone(),
        id: id.map(|id| format!("{id:x}")).unwrap_or_default(),
        pid: process.pid,
        role,
        is_learner: master.is_learner || role == "learner",
        has_quorum: false,
        api_error: None,
        applied_index: response.as_ref().map(|response| response.raft_applied_index),
        raft_term: response.as_ref().map(|response| response.raft_term),
        cut: process.cut,
        api_url: master.api_url.clone(),
        client_url: master.client_url.clone(),
        store: store.unwrap_or_default(),
        backup,
    }
}

/// Client certificate for the store.
fn tls(pki: &Path) -> Result<ClientTlsConfig> {
    let read = |name: &str| {
        let path = pki.join(name);
        std::fs::read(&path).with_context(|| format!("reading {}", path.display()))
    };
    Ok(ClientTlsConfig::new()
        .ca_certificate(Certificate::from_pem(read("ca.crt")?))
        .identity(Identity::from_pem(read("client.crt")?, read("client.key")?)))
}

/// Status of a member, and whether it has a quorum; `None` if it does not respond in time.
async fn ask(master: &Master, tls: &ClientTlsConfig) -> Option<(StatusResponse, bool)> {
    let endpoint = Endpoint::from_shared(master.client_url.clone()).ok()?;
    let endpoint = crate::machine::store_members::with_tls(endpoint, tls.clone())
        .ok()?
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(health::TIMEOUT);
    let channel = tokio::time::timeout(health::TIMEOUT, endpoint.connect()).await.ok()?.ok()?;
    let read = ClusterClient::new(channel.clone())
        .member_list(MemberListRequest { linearizable: true })
        .await;
    let status = MaintenanceClient::new(channel).status(StatusRequest {}).await.ok()?.into_inner();
    // With authentication the read may be refused; then the member's own view counts.
    let has_quorum =
        read.map_or_else(|error| !is_unanswered(&error) && status.leader != 0, |_| true);
    Some((status, has_quorum))
}

/// Metrics of a member; `None` if it does not respond in time.
async fn metrics(pki: &Path, master: &Master) -> Option<String> {
    let file = |name: &str| Some(pki.join(name));
    let tls = ClientTls {
        ca: file("ca.crt"),
        cert: file("client.crt"),
        key: file("client.key"),
        ..ClientTls::default()
    };
    let servers = vec![master.client_url.parse().ok()?];
    let tls = client::Tls::Files(tls);
    let config = client::Config { servers, tls, ..client::Config::default() };
    let client = Client::remote(config).ok()?;
    in_time(client.text("/metrics")).await.ok()
}

/// Formats a size in MiB.
fn mebibytes(bytes: i64) -> String {
    format!("{}.{} MiB", bytes >> 20, (bytes % (1 << 20) * 10) >> 20)
}

fn stores(report: &Report) {
    terminal::line(format!(
        "{:<10} {:>12} {:>12} {:>12}  {:<20}  {}",
        "STORE", "SIZE", "IN USE", "QUOTA", "LAST COMPACTION", "ERRORS"
    ));
    for MemberRow { name, store, .. } in &report.members {
        let last = match (&store.last_compaction, store.compacted_revision) {
            (Some(time), _) => time.clone(),
            (None, Some(revision)) => format!("revision {revision}"),
            (None, None) => "-".to_owned(),
        };
        let text = |bytes: Option<i64>| bytes.map_or_else(|| "-".to_owned(), mebibytes);
        let (size, in_use) = (text(store.db_size), text(store.db_size_in_use));
        let quota = match store.db_size_quota {
            Some(0) => "none".to_owned(),
            quota => text(quota),
        };
        let errors = store.errors.join(", ");
        terminal::line(format!(
            "{name:<10} {size:>12} {in_use:>12} {quota:>12}  {last:<20}  {errors}"
        ));
    }
}

fn table(report: &Report) {
    if report.members.is_empty() {
        return;
    }
    terminal::line("");
    let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |n| n.to_string());
    let pid = |pid: Option<i32>| pid.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
    let cut = |cut: bool| if cut { "disconnected" } else { "" };
    terminal::line(format!(
        "{:<10} {:<17} {:>8} {:<12} {:>8}  {:<27} {:<27} {}",
        "MEMBER", "ID", "PID", "ROLE", "APPLIED", "API", "CLIENT", ""
    ));
    for row in &report.members {
        terminal::line(format!(
            "{:<10} {:<17} {:>8} {:<12} {:>8}  {:<27} {:<27} {}",
            row.name,
            row.id,
            pid(row.pid),
            row.role,
            number(row.applied_index),
            row.api_url,
            row.client_url,
            cut(row.cut)
        ));
    }
    terminal::line("");
    stores(report);
    terminal::line("");
    terminal::line(format!("{:<10} {:>8} {:<6}", "NODE", "PID", "READY"));
    for row in &report.nodes {
        let ready = if row.ready { "yes" } else { "no" };
        terminal::line(format!(
            "{:<10} {:>8} {:<6} {}",
            row.name,
            pid(row.pid),
            ready,
            cut(row.cut)
        ));
    }
    terminal::line("");
    report.api_address.iter().for_each(terminal::line);
    for row in &report.members {
        row.backup.iter().for_each(|backup| backup.print(&row.name));
    }
    for (name, holder) in &report.leaders {
        terminal::line(format!("leader of {name}: {}", holder.as_deref().unwrap_or("none")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_shows_its_size_quota_and_last_compaction() {
        let status = StatusResponse {
            db_size: 3 << 20,
            db_size_in_use: 3 << 19,
            db_size_quota: 2 << 30,
            errors: vec!["memberID:7 alarm:NOSPACE ".to_owned()],
            ..StatusResponse::default()
        };
        let metrics = "# TYPE etcd_debugging_mvcc_compact_revision gauge\n\
                       etcd_debugging_mvcc_compact_revision 42\n\
                       etcd_debugging_mvcc_db_compaction_last 1766174400\n";
        let row = serde_json::to_value(StoreRow::new(&status, metrics)).expect("JSON");
        let requested = serde_json::json!({
            "db_size": 3 << 20,
            "db_size_in_use": 3 << 19,
            "db_size_quota": 2_i64 << 30,
            "compacted_revision": 42,
            "last_compaction": "2025-12-19T20:00:00Z",
            "errors": ["memberID:7 alarm:NOSPACE"],
        });
        assert_eq!(row, requested);
        let never = metrics.replace("42", "-1").replace("1766174400", "0");
        let row = StoreRow::new(&status, &never);
        assert_eq!((row.compacted_revision, row.last_compaction), (None, None));
        assert_eq!(mebibytes(3 << 19), "1.5 MiB");
    }
}
