//! Backups and recoveries of real store members.

mod recovery;

use proto::etcdserverpb::PutRequest;
use std::os::unix::fs::PermissionsExt;
use std::{fs, path::PathBuf, time::Duration};
use stdx::{Shutdown, pki::write_secret};

use crate::{Backup, Master, Policy, Retention, paths, request};

/// A master that keeps two backups.
pub(crate) struct Fixture {
    pub dir: tempfile::TempDir,
    pub store: store::Handle,
}

impl Fixture {
    pub(crate) async fn start(interval_millis: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in ["pki/sa.key", "encryption.yaml", "etc/server.yaml"] {
            write_secret(&path(name), name.as_bytes()).unwrap();
        }
        let config =
            store::Config::new("m", path("data"), std::net::SocketAddr::from(([127, 0, 0, 1], 0)));
        let store = store::start(config, Shutdown::new()).await.unwrap();
        put(&store, "a", vec![1]).await;
        let files = vec![path("etc"), path("missing")];
        let policy = Policy {
            interval: Duration::from_millis(interval_millis),
            retention: Retention { newest: 2, days: 0 },
        };
        tokio::spawn(crate::run(Master {
            name: "m".into(),
            store: store.clone(),
            data_dir: path("data"),
            dir: path("backups"),
            pki: path("pki"),
            encryption_config: Some(path("encryption.yaml")),
            s3_config: path("s3.yaml"),
            files: Box::new(move || files.clone()),
            policy: Box::new(move || policy),
        }));
        Self { dir, store }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    async fn take(&self) -> Backup {
        request(&self.path("data")).await.unwrap().backup
    }
}

/// Writes a key; returns the revision.
pub(crate) async fn put(store: &store::Handle, key: &'static str, value: Vec<u8>) -> i64 {
    let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    stdx::wait::until_some("a write succeeds", || async {
        store.put(request.clone()).await.ok()?.header
    })
    .await
    .revision
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_backup_is_private_and_has_store_keys_and_settings() {
    let fixture = Fixture::start(900).await;
    let dirs = [fixture.path("backups")];
    let (backup, file, opened) = stdx::wait::until_some("there is a backup", || async {
        let backup = crate::list(&dirs).ok()?.into_iter().next()?;
        Some((backup.clone(), backup.path.metadata().ok()?, backup.open().ok()?))
    })
    .await;
    let modes = [file, dirs[0].metadata().unwrap()].map(|one| one.permissions().mode() & 0o777);
    assert_eq!(modes, [0o600, 0o700]);
    assert_eq!((backup.manifest.revision, backup.manifest.keys), (fixture.store.revision(), 1));
    opened.verify().unwrap();
    assert_eq!(fs::read(opened.encryption_config().unwrap()).unwrap(), b"encryption.yaml");
    for name in ["pki/sa.key", "etc/server.yaml"] {
        assert_eq!(fs::read(opened.file(&fixture.path(name))).unwrap(), name.as_bytes());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_complete_backup_prunes_and_only_its_own_series() {
    let fixture = Fixture::start(0).await;
    let foreign = fixture.path("backups/a-00-19700101T000000.000Z.tar.zst");
    fs::copy(fixture.take().await.path, &foreign).unwrap();
    let kept = [foreign, fixture.take().await.path, fixture.take().await.path];
    fs::remove_file(fixture.path("encryption.yaml")).unwrap();
    let error = request(&fixture.path("data")).await.unwrap_err();
    assert!(error.to_string().contains("encryption.yaml is unreadable"), "{error}");
    assert_eq!(paths(&fixture.path("backups")).unwrap(), kept);
    assert_eq!(fs::read_dir(fixture.path("backups")).unwrap().count(), kept.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_or_truncated_backup_fails_verification() {
    let fixture = Fixture::start(0).await;
    put(&fixture.store, "large", (0..200_000).map(|_| rand::random()).collect()).await;
    let path = fixture.take().await.path;
    let whole = fs::read(&path).unwrap();
    for at in [0, whole.len() / 2, whole.len() - 1] {
        let mut changed = whole.clone();
        changed[at] ^= 1;
        for content in [&changed[..], &whole[..at]] {
            fs::write(&path, content).unwrap();
            assert!(
                Backup::read(&path).and_then(|backup| backup.open()?.verify()).is_err(),
                "at {at}"
            );
        }
    }
}
