//! Snapshots of etcd restored by this store, and snapshots of this store; recovery from one member.
//!
//! `fixtures/etcd-3.7.1.snapshot.db` was saved by etcd 3.7.1: revisions 2 to 14 with deletions (one
//! in a transaction with two puts), compacted at 8, a lease on one key, the users root, alice and
//! bob, one role, and auth enabled. The hashes are those that this etcd returned.

use std::{
    fs,
    path::{Path, PathBuf},
};

use proto::etcdserverpb::{
    CompactionRequest, RangeRequest, SnapshotRequest, maintenance_client::MaintenanceClient,
};
use tempfile::TempDir;
use tonic::transport::Channel;

use super::cluster::{Cluster, hash_kv, keys, put, put_key, range, wait_until};
use crate::{
    Error, Handle,
    snapshot::{Restore, contents, restore},
    snapshot_file::{self, ClusterInfo},
    state::schema::{AUTH_ENABLED, KeyKind},
};

const FIXTURE_REVISION: i64 = 14;
/// HashKV of the fixture at its newest revision.
const FIXTURE_HASH: u32 = 1_621_553_910;
const FIXTURE_COMPACTED: i64 = 8;

/// Path for a file or directory that is deleted after the test.
pub(super) struct Scratch {
    pub(super) path: PathBuf,
    _dir: TempDir,
}

impl Scratch {
    pub(super) fn new(name: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { path: dir.path().join(name), _dir: dir }
    }
}

fn fixture() -> PathBuf {
    // The test may run in another checkout than the one it was built in.
    let here = std::env::var("CARGO_MANIFEST_DIR");
    let here = here.unwrap_or_else(|_| env!("CARGO_MANIFEST_DIR").to_owned());
    Path::new(&here).join("src/tests/fixtures/etcd-3.7.1.snapshot.db")
}

fn plan(file: PathBuf, data_dir: PathBuf) -> Restore {
    let peer_urls = vec!["http://127.0.0.1:2380".to_owned()];
    Restore {
        file,
        data_dir,
        name: "default".to_owned(),
        initial: vec![("default".to_owned(), peer_urls.clone())],
        peer_urls,
        token: "etcd-cluster".to_owned(),
        skip_hash_check: false,
        bump_revision: 0,
        mark_compacted: false,
    }
}

/// Starts a cluster whose members are restored from the fixture.
pub(super) async fn restored(size: usize, change: impl Fn(&mut Restore)) -> Cluster {
    let mut cluster = Cluster::prepared(size, |_| {});
    for config in cluster.configs() {
        let mut plan = plan(fixture(), config.data_dir.clone());
        plan.name.clone_from(&config.name);
        plan.peer_urls.clone_from(&config.peer_urls);
        plan.initial.clone_from(&config.initial);
        change(&mut plan);
        restore(plan).await.unwrap();
    }
    for at in 0..size {
        cluster.start_member(at).await;
    }
    cluster
}

/// Keys, values, and the revisions at which they were created and modified.
async fn records(handle: &Handle) -> Vec<(String, String, i64, i64)> {
    let response = handle.range(range("\0", "\0")).await.unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let pair = |kv: proto::mvccpb::KeyValue| {
        (text(&kv.key), text(&kv.value), kv.create_revision, kv.mod_revision)
    };
    response.kvs.into_iter().map(pair).collect()
}

/// Saves a snapshot of a member as `etcdctl snapshot save` does.
pub(super) async fn save(channel: Channel, file: &Path) {
    let mut client = MaintenanceClient::new(channel);
    let mut stream = client.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    let mut bytes = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        bytes.extend_from_slice(&message.blob);
    }
    fs::write(file, bytes).unwrap();
}

#[test]
fn snapshot_status_is_that_of_etcdutl() {
    let found = contents(&fixture()).unwrap();
    assert_eq!(found.hash, 4_174_974_808);
    assert_eq!((found.revision, found.total_key, found.total_size), (14, 6, 20_480));
    assert_eq!(found.version, "3.7.0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_has_the_history_of_the_etcd_snapshot() {
    let cluster = restored(3, |_| {}).await;
    let leader = cluster.leader().await;
    for at in 0..3 {
        let handle = cluster.handle(at);
        handle.barrier().await.unwrap();
        assert_eq!(
            (handle.revision(), handle.compacted()),
            (FIXTURE_REVISION, Some(FIXTURE_COMPACTED))
        );
        for (revision, hash) in [
            (0, FIXTURE_HASH),
            (9, 3_682_261_134),
            (10, 2_221_925_664),
            (11, 1_448_720_380),
            (12, 2_684_423_245),
            (13, 2_569_943_273),
        ] {
            let expected = (hash, FIXTURE_COMPACTED);
            assert_eq!(hash_kv(handle, revision), expected, "revision {revision}");
        }
    }
    let expected = [
        ("after", "y", 12, 12),
        ("k1", "again", 2, 7),
        ("k5", "v5", 6, 6),
        ("leased", "x", 10, 10),
        ("t1", "back", 14, 14),
        ("t2", "two", 9, 9),
    ];
    let expected = expected
        .map(|(key, value, create, modified)| (key.to_owned(), value.to_owned(), create, modified));
    assert_eq!(records(cluster.handle(leader)).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_member_has_the_leases_users_and_roles_of_the_etcd_snapshot() {
    const LEASE: i64 = 0x6037_a214_b47f_1c0b;
    let cluster = restored(1, |_| {}).await;
    let handle = cluster.handle(cluster.leader().await);
    assert_eq!(handle.lease_leases(), [LEASE]);
    let lease = handle.lease_time_to_live(LEASE, true).await.unwrap();
    assert_eq!((lease.granted_ttl, &lease.keys[0][..]), (5000, &b"leased"[..]));
    let names = |kind| {
        let all = handle.inner.state().disk.all(kind).unwrap().into_iter();
        all.map(|(key, _)| String::from_utf8(key).unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(names(KeyKind::User), ["alice", "bob", "root"]);
    assert_eq!(names(KeyKind::Role), ["reader"]);
    let is_enabled = handle.inner.state().disk.meta(AUTH_ENABLED).unwrap();
    assert_eq!(is_enabled.as_deref(), Some(&[1][..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_takes_writes_restarts_and_new_members() {
    let mut cluster = restored(3, |_| {}).await;
    let revision = put_key(cluster.handle(cluster.leader().await), "new").await.unwrap();
    assert_eq!(revision, FIXTURE_REVISION + 1);
    for at in 0..3 {
        cluster.restart(at).await;
    }
    let joined = cluster.join().await;
    let handle = cluster.handle(joined);
    handle.barrier().await.unwrap();
    assert_eq!(hash_kv(handle, 0), hash_kv(cluster.handle(0), 0));
    assert_eq!(hash_kv(handle, FIXTURE_REVISION), (FIXTURE_HASH, FIXTURE_COMPACTED));
}

/// The hashes are those of an etcd restored by `etcdutl` with the same flags.
#[tokio::test(flavor = "multi_thread")]
async fn a_bumped_revision_is_compacted_and_hashed_as_by_etcdutl() {
    let change = |plan: &mut Restore| (plan.bump_revision, plan.mark_compacted) = (1000, true);
    let cluster = restored(1, change).await;
    let handle = cluster.handle(cluster.leader().await);
    assert_eq!((handle.revision(), handle.compacted()), (1014, Some(1014)));
    assert_eq!(hash_kv(handle, 0), (404_340_652, 1014));
    let past = RangeRequest { revision: 14, ..range("t1", "") };
    assert_eq!(handle.range(past).await, Err(Error::Compacted));
    assert_eq!(keys(handle).await.len(), 6);
    assert_eq!(handle.put(put("x", "y")).await.unwrap().header.unwrap().revision, 1015);
    assert_eq!(hash_kv(handle, 0), (3_968_573_762, 1014));
    let request = CompactionRequest { revision: 1015, physical: true };
    handle.compact(request).await.unwrap();
    assert_eq!(hash_kv(handle, 0), (3_968_573_762, 1015));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_this_store_restores_to_the_same_data() {
    let source = restored(1, |_| {}).await;
    let source = source.handle(source.leader().await);
    let file = Scratch::new("saved");
    let cluster = ClusterInfo { status: source.status(), members: source.inner.membership.list() };
    snapshot_file::write(&source.inner.state(), &cluster, &file.path).unwrap();
    let status = contents(&file.path).unwrap();
    assert_eq!((status.revision, status.total_key, &*status.version), (14, 6, "3.7.0"));
    let path = file.path.clone();
    let copy = restored(1, move |plan| {
        (plan.file, plan.skip_hash_check) = (path.clone(), true);
    })
    .await;
    let copy = copy.handle(copy.leader().await);
    assert_eq!(hash_kv(copy, 0), hash_kv(source, 0));
    assert_eq!(copy.lease_leases(), source.lease_leases());
    let users = |handle: &Handle| handle.inner.state().disk.all(KeyKind::User).unwrap();
    assert_eq!(users(copy), users(source));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_impossible_restore_fails_with_the_messages_of_etcdutl() {
    let file = Scratch::new("file");
    let dir = Scratch::new("dir");
    let whole = fs::read(fixture()).unwrap();
    let error = async |change: &dyn Fn(&mut Restore)| {
        let mut plan = plan(file.path.clone(), dir.path.clone());
        change(&mut plan);
        restore(plan).await.unwrap_err().to_string()
    };
    fs::write(&file.path, &whole[..whole.len() - 32]).unwrap();
    let text = "snapshot missing hash but --skip-hash-check=false";
    assert_eq!(error(&|_| {}).await, text);
    let mut damaged = whole.clone();
    damaged[9000] ^= 1;
    fs::write(&file.path, &damaged).unwrap();
    assert!(error(&|_| {}).await.starts_with("expected sha256 ["));
    fs::write(&file.path, &whole).unwrap();
    let text = "couldn't find local name \"x\" in the initial cluster configuration";
    assert_eq!(error(&|plan| plan.name = "x".to_owned()).await, text);
    let text = "--initial-cluster has default=http://127.0.0.1:2380 but missing from \
                --initial-advertise-peer-urls=http://a:1";
    assert_eq!(error(&|plan| plan.peer_urls = vec!["http://a:1".to_owned()]).await, text);
    let text = "--mark-compacted required if --revision-bump > 0";
    assert_eq!(error(&|plan| plan.bump_revision = 1).await, text);
    assert!(!dir.path.exists(), "a failed restore leaves no files");
    fs::create_dir_all(dir.path.join("x")).unwrap();
    let text = format!("data-dir \"{}\" not empty or could not be read", dir.path.display());
    assert_eq!(error(&|_| {}).await, text);
    assert!(dir.path.join("x").exists(), "existing files stay");
}

#[tokio::test(flavor = "multi_thread")]
async fn force_new_cluster_recovers_from_one_member() {
    let mut cluster = Cluster::start(3).await;
    for at in 0..20 {
        put_key(cluster.handle(at % 3), format!("k{at}")).await.unwrap();
    }
    let survivor = cluster.follower().await;
    cluster.handle(survivor).barrier().await.unwrap();
    let cluster_id = cluster.handle(survivor).header().cluster_id;
    for at in 0..3 {
        cluster.kill(at).await;
    }
    cluster.configure(survivor, |config| config.force_new_cluster = true);
    cluster.start_member(survivor).await;
    assert_eq!(cluster.leader().await, survivor);
    let handle = cluster.handle(survivor).clone();
    assert_eq!(handle.member_list(true).await.unwrap().len(), 1);
    assert_eq!(keys(&handle).await.len(), 20);
    assert_eq!(handle.header().cluster_id, cluster_id);
    put_key(&handle, "alone").await.unwrap();
    drop(handle);
    cluster.configure(survivor, |config| config.force_new_cluster = false);
    cluster.restart(survivor).await;
    let joined = cluster.join().await;
    let handle = cluster.handle(joined).clone();
    wait_until("the new member has caught up", || handle.revision() == 22).await;
}
