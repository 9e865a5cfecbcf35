//! Snapshots in etcd's format: a bbolt database with etcd's buckets, written from the state and
//! imported into it.

mod auth;
pub(crate) mod bbolt_reader;
pub(crate) mod bbolt_writer;
pub(crate) mod import;

use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::Path,
};

use consensus::Status;
use prost::Message as _;
use proto::etcdserverpb::Member;

use crate::state::{Rev, State, schema::revision_key};
use bbolt_writer::Database;

/// etcd's version of this layout.
pub(crate) const STORAGE_VERSION: &str = "3.7.0";

/// etcd's record of a lease.
#[derive(Clone, PartialEq, prost::Message)]
struct LeaseRecord {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
    #[prost(int64, tag = "3")]
    remaining: i64,
}

pub(crate) struct ClusterInfo {
    pub(crate) status: Status,
    pub(crate) members: Vec<Member>,
}

/// Writes the state to a file, buckets in the order of their names; blocks.
pub(crate) fn write(state: &State, cluster: &ClusterInfo, path: &Path) -> io::Result<()> {
    write_with_progress(state, cluster, path, &mut |_| Ok(()))
}

/// Leases in the order of their keys in the file.
fn lease_records(state: &State) -> BTreeMap<[u8; 8], LeaseRecord> {
    let record = |(id, lease): (i64, &crate::state::leases::Lease)| {
        (
            id.to_be_bytes(),
            LeaseRecord { id, ttl: lease.ttl, remaining: lease.remaining.unwrap_or(0) },
        )
    };
    state.leases.read().iter().map(record).collect()
}

/// Calls `progress` with the size of each version before it is written.
pub(crate) fn write_with_progress(
    state: &State,
    cluster: &ClusterInfo,
    path: &Path,
    progress: &mut dyn FnMut(usize) -> io::Result<()>,
) -> io::Result<()> {
    let mut database = Database::create(path)?;
    let alarms = state.alarms.read().list(proto::etcdserverpb::AlarmType::None);
    let mut bucket = database.bucket("alarm")?;
    for alarm in alarms {
        bucket.put(&alarm.encode_to_vec(), b"")?;
    }
    bucket.finish()?;
    auth::write(&mut database, state)?;
    let mut bucket = database.bucket("cluster")?;
    bucket.put(b"clusterVersion", STORAGE_VERSION.as_bytes())?;
    bucket.finish()?;
    // Also before the keys: those of a lease that ends meanwhile would never expire after a restore.
    let mut leases = lease_records(state);
    let mut bucket = database.bucket("key")?;
    state.disk.visit(0, |_, _, key, value| {
        progress(key.len() + value.len())?;
        bucket.put(key, value).map(|()| true)
    })?;
    bucket.finish()?;
    leases.extend(lease_records(state));
    let mut bucket = database.bucket("lease")?;
    for (key, lease) in leases {
        bucket.put(&key, &lease.encode_to_vec())?;
    }
    bucket.finish()?;
    let mut members: Vec<_> =
        cluster.members.iter().map(|member| (format!("{:x}", member.id), member)).collect();
    members.sort_by(|a, b| a.0.cmp(&b.0));
    let mut bucket = database.bucket("members")?;
    for (key, member) in members {
        bucket.put(key.as_bytes(), member_json(member).as_bytes())?;
    }
    bucket.finish()?;
    database.bucket("members_removed")?.finish()?;
    write_meta(&mut database, state, cluster)?;
    database.finish()
}

fn write_meta(database: &mut Database, state: &State, cluster: &ClusterInfo) -> io::Result<()> {
    let voters: Vec<u64> = cluster.members.iter().filter(|m| !m.is_learner).map(|m| m.id).collect();
    let configuration = serde_json::json!({ "voters": voters, "auto_leave": false }).to_string();
    let mut bucket = database.bucket("meta")?;
    bucket.put(b"confState", configuration.as_bytes())?;
    bucket.put(b"consistent_index", &cluster.status.applied.to_be_bytes())?;
    let revision = |main: i64| revision_key(Rev { main, sub: 0 }, false);
    for (key, compacted) in [
        (&b"finishedCompactRev"[..], state.compacted_on_disk()),
        (b"scheduledCompactRev", state.compacted()),
    ] {
        if let Some(main) = compacted.filter(|main| *main > 0) {
            bucket.put(key, &revision(main))?;
        }
    }
    bucket.put(b"storageVersion", STORAGE_VERSION.as_bytes())?;
    bucket.put(b"term", &cluster.status.term.to_be_bytes())?;
    bucket.finish()
}

fn member_json(member: &Member) -> String {
    let mut value = serde_json::json!({
        "id": member.id,
        "peerURLs": member.peer_urls,
        "name": member.name,
        "clientURLs": member.client_urls,
    });
    if member.is_learner {
        value["isLearner"] = true.into();
    }
    value.to_string()
}

struct CountingWriter<W> {
    inner: W,
    bytes: u64,
}

impl<W: Write> CountingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.bytes += bytes.len() as u64;
        self.inner.write_all(bytes)
    }
}
