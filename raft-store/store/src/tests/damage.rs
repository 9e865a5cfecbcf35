//! Damaged and missing files, and the modes of directories.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::{FileExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use consensus::DAMAGE_ADVICE;

use super::cluster::{Cluster, keys, put, range, wait_until};
use crate::{Config, Handle};

const KEYS: usize = 20;

fn without_caches(config: &mut Config) {
    (config.keep_entries, config.cache_bytes) = (15, 0);
}

/// Puts values that don't compress, and purges the beginning of each log.
async fn fill(cluster: &Cluster) {
    let leader = cluster.handle(cluster.leader().await);
    for at in 0..KEYS {
        let value = (0..2000).flat_map(|_| stdx::simulated::random().to_be_bytes());
        leader.put(put(format!("k{at}"), value.collect::<Vec<u8>>())).await.unwrap();
    }
    for at in cluster.running() {
        cluster.handle(at).barrier().await.unwrap();
        cluster.handle(at).consensus().compact_log().await.unwrap();
    }
}

/// A single member with keys, whose files are closed, and its data directory.
async fn stopped_member() -> (Cluster, PathBuf) {
    let mut cluster = Cluster::with(1, without_caches).await;
    fill(&cluster).await;
    cluster.handle(0).inner.state().disk.flush().unwrap();
    let state = Arc::downgrade(&cluster.handle(0).inner.state());
    cluster.kill(0).await;
    wait_until("the state is closed", || state.strong_count() == 0).await;
    let dir = cluster.configs().remove(0).data_dir;
    (cluster, dir)
}

/// Flips a bit in the middle of the largest file with this in its name.
fn flip(dir: &Path, name: &str) {
    let files = fs::read_dir(dir).unwrap().map(Result::unwrap);
    let files = files.filter(|file| file.file_name().to_str().unwrap().contains(name));
    let path = files.max_by_key(|file| file.metadata().unwrap().len()).unwrap().path();
    let bytes = fs::read(&path).unwrap();
    let (at, file) = (bytes.len() / 2, File::options().write(true).open(path).unwrap());
    file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
}

async fn status(handle: &Handle, path: &str) -> u16 {
    let request = http::Request::get(path).body(()).unwrap();
    crate::http::respond(handle, &request).await.status().as_u16()
}

async fn refusal(cluster: &mut Cluster) -> String {
    cluster.try_start(0).await.unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_damaged_file_leaves_the_snapshot_to_another() {
    let mut cluster = Cluster::with(3, without_caches).await;
    let behind = cluster.follower().await;
    cluster.handle(behind).barrier().await.unwrap();
    cluster.kill(behind).await;
    fill(&cluster).await;
    fill(&cluster).await;
    let leader = cluster.handle(cluster.leader().await).clone();
    flip(leader.inner.state().disk.dir(), ".sst");
    cluster.start_member(behind).await;
    let follower = cluster.handle(behind);
    wait_until("the follower has caught up", || follower.revision() == leader.revision()).await;
    assert_eq!(keys(follower).await.len(), KEYS);
    assert_eq!(follower.damage(), None);
    assert!(!leader.consensus().is_leader());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_reads_a_damaged_file_is_unready_and_serves_the_other_keys() {
    let cluster = Cluster::with(1, without_caches).await;
    fill(&cluster).await;
    let handle = cluster.handle(0);
    assert_eq!(status(handle, "/readyz").await, 200);
    flip(handle.inner.state().disk.dir(), ".sst");
    handle.range(range("\0", "\0")).await.unwrap_err();
    for (path, expected) in [("/readyz", 503), ("/health", 503), ("/livez", 200)] {
        assert_eq!(status(handle, path).await, expected, "{path}");
    }
    assert!(handle.damage().unwrap().ends_with(DAMAGE_ADVICE));
    assert_eq!(handle.range(range("k0", "")).await.unwrap().count, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_name_of_the_current_state_deletes_nothing() {
    let (mut cluster, dir) = stopped_member().await;
    let current = dir.join("store/CURRENT-STATE");
    fs::write(&current, "state-1").unwrap();
    assert!(refusal(&mut cluster).await.contains("echo state-0 >"));
    fs::create_dir(dir.join("store/state-1")).unwrap();
    assert!(refusal(&mut cluster).await.contains("the state is missing or outdated"));
    fs::remove_file(&current).unwrap();
    assert!(refusal(&mut cluster).await.contains("CURRENT-STATE is missing"));
    fs::write(&current, "state-0\n").unwrap();
    fs::create_dir(dir.join("store/state-0.backup")).unwrap();
    fs::write(dir.join("store/export-7-0.db"), "").unwrap();
    cluster.start_member(0).await;
    assert_eq!(keys(cluster.handle(0)).await.len(), KEYS);
    let exists = |name| dir.join("store").join(name).exists();
    assert_eq!(["state-1", "export-7-0.db", "state-0.backup"].map(exists), [false, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_without_a_part_of_the_data_is_refused_until_it_is_back() {
    let (mut cluster, dir) = stopped_member().await;
    for name in ["raft", "store", "store/state-0/CURRENT"] {
        let (path, aside) = (dir.join(name), dir.join("aside"));
        fs::rename(&path, &aside).unwrap();
        for _ in 0..2 {
            let error = refusal(&mut cluster).await;
            assert!(
                error.contains("is missing") && error.ends_with(DAMAGE_ADVICE),
                "{name}: {error}"
            );
        }
        fs::remove_dir_all(&path).ok();
        fs::rename(aside, path).unwrap();
    }
    cluster.start_member(0).await;
    assert_eq!(keys(cluster.handle(0)).await.len(), KEYS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_with_a_damaged_state_says_what_to_do() {
    for name in [".sst", "MANIFEST"] {
        let (mut cluster, dir) = stopped_member().await;
        flip(&dir.join("store/state-0"), name);
        let error = refusal(&mut cluster).await;
        assert!(error.ends_with(DAMAGE_ADVICE), "{name}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_closes_existing_directories_to_other_users() {
    let mut cluster = Cluster::prepared(1, |_| {});
    let dirs = ["", "raft", "store"].map(|name| cluster.configs()[0].data_dir.join(name));
    for dir in &dirs {
        fs::create_dir(dir).unwrap();
        fs::set_permissions(dir, Permissions::from_mode(0o755)).unwrap();
    }
    cluster.start_member(0).await;
    assert_eq!(dirs.map(|dir| dir.metadata().unwrap().permissions().mode() & 0o777), [0o700; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_closes_its_directory_and_a_failed_one_keeps_it() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data_dir) = (dir.path().join("snapshot"), dir.path().join("data"));
    let peer_urls = vec!["http://127.0.0.1:1".to_owned()];
    let restore = crate::snapshot::Restore {
        file: file.clone(),
        data_dir: data_dir.clone(),
        name: "m".into(),
        initial: vec![("m".into(), peer_urls.clone())],
        peer_urls,
        token: "t".into(),
        skip_hash_check: true,
        bump_revision: 0,
        mark_compacted: false,
    };
    fs::create_dir(&data_dir).unwrap();
    fs::write(&file, "no snapshot").unwrap();
    crate::snapshot::restore(restore.clone()).await.unwrap_err();
    fs::remove_dir(&data_dir).expect("the directory exists and is empty");
    fs::write(&file, include_bytes!("fixtures/etcd-3.7.1.snapshot.db")).unwrap();
    crate::snapshot::restore(restore).await.unwrap();
    assert_eq!(data_dir.metadata().unwrap().permissions().mode() & 0o777, 0o700);
}
