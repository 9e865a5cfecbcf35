//! The text of `/metrics`, collected from all components of a member.

use std::{
    fmt::Write,
    sync::atomic::{AtomicU64, Ordering},
};

use super::Sample;
use super::process;
use super::push;
use crate::{VERSION, member::Components};

fn gauge(name: &'static str, help: &'static str, value: f64) -> Sample {
    Sample { name, kind: "gauge", help, value }
}

fn counter(name: &'static str, help: &'static str, value: u64) -> Sample {
    Sample { name, kind: "counter", help, value: number(value) }
}

#[allow(clippy::cast_precision_loss, reason = "samples are floating point")]
fn number(value: u64) -> f64 {
    value as f64
}

fn signed(value: i64) -> f64 {
    number(u64::try_from(value).unwrap_or(0))
}

pub(crate) fn text(inner: &Components) -> String {
    let mut text = String::new();
    let samples = server(inner).into_iter().chain(database(inner)).chain(process::samples());
    for Sample { name, kind, help, value } in samples {
        push(&mut text, name, kind, help, &format!("{name} {value}\n"));
    }
    let (major, _) = VERSION.rsplit_once('.').unwrap_or((VERSION, ""));
    let id = format!("{:x}", inner.consensus.id());
    for (name, help, label, value) in [
        ("etcd_server_version", "Version of this member.", "server_version", VERSION),
        ("etcd_cluster_version", "Version of the cluster.", "cluster_version", major),
        ("etcd_server_id", "This member's id in hexadecimal.", "server_id", &id),
    ] {
        let written = writeln!(
            text,
            "# HELP {name} {help}\n# TYPE {name} gauge\n{name}{{{label}=\"{value}\"}} 1"
        );
        written.expect("writing to a String cannot fail");
    }
    known_peers(inner, &mut text);
    fsyncs(&inner.consensus.fsyncs(), &mut text);
    inner.machine.lessor.counts.write(&mut text);
    inner.metrics.grpc.write(&mut text);
    text
}

fn known_peers(inner: &Components, text: &mut String) {
    let (name, here) = ("etcd_network_known_peers", inner.consensus.id());
    let members = inner.consensus.status().members.into_iter().map(|member| member.id);
    let line = |id| format!("{name}{{Local=\"{here:x}\",Remote=\"{id:x}\"}} 1\n");
    let lines: String = members.filter(|id| *id != here).map(line).collect();
    push(text, name, "gauge", "Known peers of this member.", &lines);
}

/// Duration of the log's fsyncs, as a histogram.
fn fsyncs(fsyncs: &consensus::Fsyncs, text: &mut String) {
    let name = "etcd_disk_wal_fsync_duration_seconds";
    let mut below = 0;
    let mut lines = String::new();
    let mut line = |args: std::fmt::Arguments<'_>| {
        lines.write_fmt(args).expect("writing to a String cannot fail");
    };
    for (at, count) in fsyncs.counts.iter().enumerate() {
        below += count;
        let bound = f64::from(1_u32 << at) / 1000.0;
        line(format_args!("{name}_bucket{{le=\"{bound}\"}} {below}\n"));
    }
    let all = below + fsyncs.slower;
    line(format_args!("{name}_bucket{{le=\"+Inf\"}} {all}\n"));
    line(format_args!("{name}_sum {}\n{name}_count {all}\n", fsyncs.total.as_secs_f64()));
    push(text, name, "histogram", "Duration of the log's fsyncs.", &lines);
}

fn server(inner: &Components) -> Vec<Sample> {
    let status = inner.consensus.status();
    let is = |holds: bool| if holds { 1.0 } else { 0.0 };
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let has_leader = is(inner.has_leader());
    let is_leader = is(status.role == consensus::Role::Leader);
    let is_learner = is(inner.membership.is_learner());
    let pending = process::count(inner.machine.pending.len());
    let changes = count(&inner.metrics.leader_changes);
    let failed = inner.proposer.failures();
    let reads_failed = inner.read_barrier.failures();
    let promoted = inner.membership.promotions();
    let committed = number(status.committed);
    let applied = number(status.applied);
    let quota = signed(inner.config.quota().unwrap_or(0));
    vec![
        gauge("etcd_server_has_leader", "Whether a leader is known.", has_leader),
        gauge("etcd_server_is_leader", "Whether this member leads.", is_leader),
        gauge("etcd_server_is_learner", "Whether this member is a learner.", is_learner),
        counter("etcd_server_leader_changes_seen_total", "Changes of leader.", changes),
        gauge(
            "etcd_server_proposals_committed_total",
            "Index of the last committed log entry.",
            committed,
        ),
        gauge(
            "etcd_server_proposals_applied_total",
            "Index of the last applied log entry.",
            applied,
        ),
        gauge("etcd_server_proposals_pending", "Proposals in flight.", pending),
        gauge("etcd_server_quota_backend_bytes", "Database quota in bytes.", quota),
        counter("etcd_server_proposals_failed_total", "Failed proposals.", failed),
        counter("etcd_server_read_indexes_failed_total", "Failed ReadIndex rounds.", reads_failed),
        counter(
            "etcd_server_learner_promote_successes",
            "Learners promoted by this member.",
            promoted,
        ),
        counter(
            "etcd_server_health_success",
            "Successful health checks.",
            count(&inner.metrics.healthy),
        ),
        counter(
            "etcd_server_health_failures",
            "Failed health checks.",
            count(&inner.metrics.unhealthy),
        ),
    ]
}

fn database(inner: &Components) -> Vec<Sample> {
    let state = inner.state();
    let hub = &inner.machine.hub;
    let (puts, deletes) = hub.counts();
    let put_bytes = number(hub.put_bytes());
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let (reads, txns) = (load(&state.counts.ranges), load(&state.counts.txns));
    let compacted_versions = load(&state.counts.compacted_versions);
    let last = number(load(&state.counts.compacted_at));
    let keys = process::count(state.index.live_keys());
    let streams = number(load(&inner.metrics.watch_streams));
    let total = signed(inner.space.total_bytes());
    let in_use = signed(inner.space.in_use_bytes());
    let revision = signed(state.revision());
    let compacted = signed(state.compacted().unwrap_or(0));
    let auth = number(state.auth.read().revision());
    let watchers = process::count(hub.watchers());
    let ranges = process::count(hub.groups());
    let responses = process::count(inner.read_memory.used_bytes());
    let waited = inner.read_memory.waits();
    vec![
        gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the database in bytes.", total),
        gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Bytes of live data in the database.",
            in_use,
        ),
        counter("etcd_mvcc_put_total", "Keys put since the start of the process.", puts),
        counter("etcd_mvcc_delete_total", "Keys deleted since the start of the process.", deletes),
        counter("etcd_mvcc_range_total", "Ranges read since the start of the process.", reads),
        counter("etcd_mvcc_txn_total", "Transactions of several operations.", txns),
        gauge(
            "etcd_debugging_mvcc_total_put_size_in_bytes",
            "Bytes of keys and values put since the start of the process.",
            put_bytes,
        ),
        gauge("etcd_debugging_mvcc_keys_total", "Keys.", keys),
        counter(
            "etcd_debugging_mvcc_db_compaction_keys_total",
            "Versions removed by compactions.",
            compacted_versions,
        ),
        gauge("etcd_debugging_mvcc_db_compaction_last", "Unix time of the last compaction.", last),
        gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", streams),
        counter("etcd_debugging_mvcc_events_total", "Events published to watches.", puts + deletes),
        gauge("etcd_debugging_mvcc_current_revision", "The newest revision.", revision),
        gauge("etcd_debugging_mvcc_compact_revision", "The compacted revision.", compacted),
        gauge("etcd_debugging_mvcc_watcher_total", "Watches.", watchers),
        gauge("etcd_debugging_auth_revision", "Revision of users and roles.", auth),
        gauge("trireme_store_watched_ranges", "Distinct ranges with watches.", ranges),
        gauge("trireme_store_range_bytes", "Memory of large responses in flight.", responses),
        counter("trireme_store_ranges_waited_total", "Reads that waited for memory.", waited),
    ]
}
