//! Recoveries from a survivor and from a backup.

use proto::etcdserverpb::RangeRequest;
use std::{fs, net::SocketAddr, path::PathBuf};
use stdx::Shutdown;
use store::recovery::{self, Replacement, Successor};
use store::{Config, Handle};
use tokio::net::TcpListener;

use super::{Fixture, put};

async fn replace(replacement: Replacement, snapshot: PathBuf, config: &Config) {
    let (name, peer_url) = (config.name.clone(), config.peer_urls[0].clone());
    let successor = Successor {
        snapshot,
        skip_hash_check: false,
        name,
        peer_url,
        predecessors: Vec::new(),
        known_revision: 0,
    };
    recovery::build(&replacement, successor).await.unwrap();
    replacement.commit("old").unwrap();
}

async fn count(store: &Handle, key: &'static str) -> i64 {
    store.range(RangeRequest { key: key.into(), ..RangeRequest::default() }).await.unwrap().count
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_restored_twice_repeats_no_revision() {
    let fixture = Fixture::start(0).await;
    let opened = fixture.take().await.open().unwrap();
    let mut seen = put(&fixture.store, "later", vec![]).await;
    for name in ["first", "second"] {
        let config = Config::new("m", fixture.path(name), SocketAddr::from(([127, 0, 0, 1], 0)));
        replace(Replacement::begin(&config.data_dir).unwrap(), opened.snapshot(), &config).await;
        let store = store::start(config, Shutdown::new()).await.unwrap();
        assert!(store.revision() > seen && store.compacted() > Some(seen + 1));
        seen = put(&store, "b", vec![]).await;
        assert_eq!((count(&store, "a").await, count(&store, "later").await), (1, 0));
    }
}

#[test]
fn a_survivor_keeps_its_writes_and_ends_the_majority_that_returns() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let mut configs = [0, 1, 2].map(|at: usize| {
        Config::new(
            &at.to_string(),
            dir.path().join(at.to_string()),
            ports[at].local_addr().unwrap(),
        )
    });
    let initial: Vec<_> = configs.iter().flat_map(|config| config.initial.clone()).collect();
    configs.iter_mut().for_each(|config| config.initial.clone_from(&initial));
    let start = async |at: usize| {
        ports[at].set_nonblocking(true).unwrap();
        // The tasks of a member that has ended release its files a little later.
        stdx::wait::until_some("the member starts", || async {
            let listener = TcpListener::from_std(ports[at].try_clone().unwrap()).unwrap();
            store::start_on(listener, configs[at].clone(), Shutdown::new()).await.ok()
        })
        .await
    };
    let seen = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let members = futures::future::join_all([0, 1, 2].map(&start)).await;
        // Without the third, the survivor's log must have the write.
        put(&members[2], "formed", vec![]).await;
        members[2].consensus().kill().await;
        let seen = put(&members[1], "last", vec![]).await;
        tokio::join!(members[0].consensus().kill(), members[1].consensus().kill());
        seen
    });
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let replacement = Replacement::begin(&configs[0].data_dir).unwrap();
        let salvaged = recovery::salvage(&replacement).await.unwrap();
        assert_eq!(salvaged.members.len(), 3);
        replace(replacement, salvaged.snapshot, &configs[0]).await;
        let survivor = start(0).await;
        assert!(survivor.revision() > seen);
        for old in [start(1).await, start(2).await] {
            let error = tokio::time::timeout(stdx::wait::WAIT_TIMEOUT, old.closed())
                .await
                .unwrap()
                .unwrap_err();
            assert!(stdx::chain(&error).contains("trireme rejoin"), "{error:?}");
        }
        put(&survivor, "after", vec![]).await;
        assert_eq!(count(&survivor, "last").await, 1);
    });
}

#[test]
fn a_replacement_that_is_interrupted_after_any_rename_is_undone() {
    let renames = [
        ("raft", "old/raft"),
        ("recovering/new/raft", "raft"),
        ("store", "old/store"),
        ("recovering/new/store", "store"),
    ];
    for done in 0..=renames.len() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for (name, _) in renames {
            stdx::file::replace_unsynced(&path(name).join("file"), name.as_bytes(), 0o600).unwrap();
        }
        fs::create_dir(path("old"))
            .and_then(|()| fs::write(path("recovering/journal"), "old"))
            .unwrap();
        renames[..done].iter().for_each(|(from, to)| fs::rename(path(from), path(to)).unwrap());
        recovery::undo_interrupted(dir.path()).unwrap();
        assert_eq!(
            ["raft/file", "store/file"].map(|name| fs::read_to_string(path(name)).unwrap()),
            ["raft", "store"]
        );
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    }
}

#[test]
fn a_running_replacement_excludes_another_and_the_start_of_the_member() {
    let dir = tempfile::tempdir().unwrap();
    let _running = Replacement::begin(dir.path()).unwrap();
    assert!(
        Replacement::begin(dir.path()).is_err() && recovery::undo_interrupted(dir.path()).is_err()
    );
}
