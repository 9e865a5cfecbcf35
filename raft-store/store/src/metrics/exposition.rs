//! The text of `/metrics`, collected from all components of a member.

use std::sync::atomic::{AtomicU64, Ordering};

use stdx::metrics::{Exposition, Kind, process};

use crate::{Handle, VERSION, member::Components};

#[allow(clippy::cast_precision_loss, reason = "samples are floating point")]
fn number(value: u64) -> f64 {
    value as f64
}

fn signed(value: i64) -> f64 {
    number(u64::try_from(value).unwrap_or(0))
}

pub(crate) fn text(inner: &Components) -> String {
    let mut text = Exposition::default();
    server(inner, &mut text);
    database(inner, &mut text);
    process::collect(&mut text);
    if let Some(open) = process::open_descriptors() {
        text.gauge("os_fd_used", "Open file descriptors.", number(open));
    }
    if let Some(limit) = process::descriptor_limit() {
        text.gauge("os_fd_limit", "Limit of open file descriptors.", number(limit));
    }
    let (major, _) = VERSION.rsplit_once('.').unwrap_or((VERSION, ""));
    let id = format!("{:x}", inner.consensus.id());
    for (name, help, label, value) in [
        ("etcd_server_version", "Version of this member.", "server_version", VERSION),
        ("etcd_cluster_version", "Version of the cluster.", "cluster_version", major),
        ("etcd_server_id", "This member's id in hexadecimal.", "server_id", &id),
    ] {
        text.family(name, Kind::Gauge, help);
        text.sample(&[&[(label, value)]], 1.0, None);
    }
    known_peers(inner, &mut text);
    fsyncs(&inner.consensus.fsyncs(), &mut text);
    inner.machine.lessor.counts.collect(&mut text);
    inner.metrics.grpc.collect(&mut text);
    text.finish() + inner.metrics.extra.get().map(|encode| encode()).unwrap_or_default().as_str()
}

/// Has a member's `/metrics` include further ones. Only the first call counts.
pub fn set_extra_metrics(member: &Handle, encode: fn() -> String) {
    member.inner.metrics.extra.get_or_init(|| encode);
}

fn known_peers(inner: &Components, text: &mut Exposition) {
    text.family("etcd_network_known_peers", Kind::Gauge, "Known peers of this member.");
    let here = inner.consensus.id();
    for member in inner.consensus.status().members.iter().filter(|member| member.id != here) {
        let (local, remote) = (format!("{here:x}"), format!("{:x}", member.id));
        text.sample(&[&[("Local", &*local), ("Remote", &*remote)]], 1.0, None);
    }
}

fn fsyncs(fsyncs: &consensus::Fsyncs, text: &mut Exposition) {
    let name = "etcd_disk_wal_fsync_duration_seconds";
    text.family(name, Kind::Histogram, "Duration of the log's fsyncs.");
    let bounds = (0..).map(|at| 2_f64.powi(at) / 1000.0);
    text.buckets(bounds.zip(fsyncs.counts), fsyncs.slower, fsyncs.total.as_secs_f64());
}

fn server(inner: &Components, text: &mut Exposition) {
    let status = inner.consensus.status();
    let is = |holds: bool| if holds { 1.0 } else { 0.0 };
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let has_leader = is(inner.has_leader());
    let is_leader = is(status.role == consensus::Role::Leader);
    let is_learner = is(inner.membership.is_learner());
    let pending = inner.machine.pending.len() as f64;
    let changes = count(&inner.metrics.leader_changes);
    let failed = inner.proposer.failures();
    let reads_failed = inner.read_barrier.failures();
    let promoted = inner.membership.promotions();
    let committed = number(status.committed);
    let applied = number(status.applied);
    let quota = signed(inner.config.quota().unwrap_or(0));
    text.gauge("etcd_server_has_leader", "Whether a leader is known.", has_leader);
    text.gauge("etcd_server_is_leader", "Whether this member leads.", is_leader);
    text.gauge("etcd_server_is_learner", "Whether this member is a learner.", is_learner);
    text.counter("etcd_server_leader_changes_seen_total", "Changes of leader.", changes);
    text.gauge(
        "etcd_server_proposals_committed_total",
        "Index of the last committed log entry.",
        committed,
    );
    text.gauge(
        "etcd_server_proposals_applied_total",
        "Index of the last applied log entry.",
        applied,
    );
    text.gauge("etcd_server_proposals_pending", "Proposals in flight.", pending);
    text.gauge("etcd_server_quota_backend_bytes", "Database quota in bytes.", quota);
    text.counter("etcd_server_proposals_failed_total", "Failed proposals.", failed);
    text.counter("etcd_server_read_indexes_failed_total", "Failed ReadIndex rounds.", reads_failed);
    text.counter(
        "etcd_server_learner_promote_successes",
        "Learners promoted by this member.",
        promoted,
    );
    text.counter(
        "etcd_server_health_success",
        "Successful health checks.",
        count(&inner.metrics.healthy),
    );
    text.counter(
        "etcd_server_health_failures",
        "Failed health checks.",
        count(&inner.metrics.unhealthy),
    );
}

fn database(inner: &Components, text: &mut Exposition) {
    let state = inner.state();
    let hub = &inner.machine.hub;
    let (puts, deletes) = hub.counts();
    let put_bytes = number(hub.put_bytes());
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let (reads, txns) = (load(&state.counts.ranges), load(&state.counts.txns));
    let compacted_versions = load(&state.counts.compacted_versions);
    let last = number(load(&state.counts.compacted_at));
    let keys = state.index.live_keys() as f64;
    let streams = number(load(&inner.metrics.watch_streams));
    let total = signed(inner.space.total_bytes());
    let in_use = signed(inner.space.in_use_bytes());
    let revision = signed(state.revision());
    let compacted = signed(state.compacted().unwrap_or(0));
    let auth = number(state.auth.read().revision());
    let watchers = hub.watchers() as f64;
    let ranges = hub.groups() as f64;
    let responses = inner.read_memory.used_bytes() as f64;
    let waited = inner.read_memory.waits();
    text.gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the database in bytes.", total);
    text.gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Bytes of live data in the database.",
        in_use,
    );
    text.counter("etcd_mvcc_put_total", "Keys put since the start of the process.", puts);
    text.counter("etcd_mvcc_delete_total", "Keys deleted since the start of the process.", deletes);
    text.counter("etcd_mvcc_range_total", "Ranges read since the start of the process.", reads);
    text.counter("etcd_mvcc_txn_total", "Transactions of several operations.", txns);
    text.gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Bytes of keys and values put since the start of the process.",
        put_bytes,
    );
    text.gauge("etcd_debugging_mvcc_keys_total", "Keys.", keys);
    text.counter(
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Versions removed by compactions.",
        compacted_versions,
    );
    text.gauge("etcd_debugging_mvcc_db_compaction_last", "Unix time of the last compaction.", last);
    text.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", streams);
    text.counter(
        "etcd_debugging_mvcc_events_total",
        "Events published to watches.",
        puts + deletes,
    );
    text.gauge("etcd_debugging_mvcc_current_revision", "The newest revision.", revision);
    text.gauge("etcd_debugging_mvcc_compact_revision", "The compacted revision.", compacted);
    text.gauge("etcd_debugging_mvcc_watcher_total", "Watches.", watchers);
    text.gauge("etcd_debugging_auth_revision", "Revision of users and roles.", auth);
    text.gauge("trireme_store_watched_ranges", "Distinct ranges with watches.", ranges);
    text.gauge("trireme_store_range_bytes", "Memory of large responses in flight.", responses);
    text.counter("trireme_store_ranges_waited_total", "Reads that waited for memory.", waited);
}
