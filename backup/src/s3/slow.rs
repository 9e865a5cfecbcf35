//! Backups in a real server, MinIO, on loopback and with TLS.

use requirements::require;
use std::{fs, process::Stdio};
use stdx::pki::{Authority, CertSpec, write_secret};

use super::{Bucket, Method, is_encrypted};
use crate::tests::{Fixture, put};
use crate::{Backup, request};

/// Starts a server with a bucket, and returns the settings for it.
async fn start_minio(dir: &std::path::Path) -> (tokio::process::Child, String) {
    let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (authority, ca) = (Authority::create("s3").unwrap(), dir.join("s3.crt"));
    fs::write(&ca, authority.cert_pem()).unwrap();
    let spec = CertSpec {
        cn: "minio".into(),
        ips: vec![address.ip()],
        server: true,
        ..CertSpec::default()
    };
    authority
        .issue(&spec)
        .unwrap()
        .write(&dir.join("certs/public.crt"), &dir.join("certs/private.key"))
        .unwrap();
    let server = tokio::process::Command::new(requirements::oracles().join("minio"))
        .args(["server", "--certs-dir", "certs", "--address", &address.to_string(), "./objects"])
        .envs([("MINIO_ROOT_USER", "tester"), ("MINIO_ROOT_PASSWORD", "right-secret")])
        .envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")])
        .env("HOME", dir)
        .current_dir(dir)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let settings = format!(
        "endpoint: {address}\nendpoint-ca: {}\nbucket: copies\nfolder: /a b+ü/c&d\n\
         access-key: tester\nsecret-key: right-secret\nencryption-key: {}",
        ca.display(),
        "ab".repeat(32)
    );
    write_secret(&dir.join("admin.yaml"), settings.as_bytes()).unwrap();
    let bucket = Bucket::open(&dir.join("admin.yaml")).unwrap();
    stdx::wait::until("the bucket exists", || async {
        bucket.0.send(Method::PUT, "", None).await.is_ok()
    })
    .await;
    (server, settings)
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_uploaded_encrypted_and_pruned() {
    require!(Oracle("minio"));
    let fixture = Fixture::start(0).await;
    let (dir, data) = (fixture.dir.path(), fixture.path("data"));
    let (mut server, settings) = start_minio(dir).await;
    let configure = |text: &str| {
        write_secret(&dir.join("s3.yaml"), text.as_bytes()).unwrap();
        Bucket::open(&dir.join("s3.yaml")).unwrap()
    };
    put(&fixture.store, "large", (0..300_000).map(|_| rand::random()).collect()).await;
    for (right, wrong, code) in
        [("right-", "wrong-", "SignatureDoesNotMatch"), ("copies", "other", "NoSuchBucket")]
    {
        configure(&settings.replace(right, wrong));
        let taken = request(&data).await.unwrap();
        assert!(
            taken.backup.path.exists() && taken.upload_error.as_ref().unwrap().contains(code),
            "{taken:?}"
        );
    }
    let bucket = configure(&settings);
    stdx::wait::until("the upload is made up for", || async {
        bucket.list("").await.unwrap().len() == 1
    })
    .await;
    let (older, newer) = (request(&data).await.unwrap(), request(&data).await.unwrap());
    let urls: Vec<_> =
        bucket.list("").await.unwrap().into_iter().map(|object| object.url).collect();
    assert_eq!(urls, [newer.uploaded.unwrap(), older.uploaded.unwrap()]);
    let copy = bucket.download(&urls[0]).await.unwrap();
    assert_eq!(fs::read(&copy).unwrap(), fs::read(&newer.backup.path).unwrap());

    let body = bucket.0.send(Method::GET, &bucket.target(&urls[0]).unwrap(), None).await.unwrap();
    let raw = dir.join("raw");
    fs::write(&raw, http_body_util::BodyExt::collect(body).await.unwrap().to_bytes()).unwrap();
    assert!(is_encrypted(&raw) && Backup::read(&raw).is_err());
    assert_eq!(
        Backup::read(bucket.decrypt(&raw).unwrap().path()).unwrap().manifest,
        newer.backup.manifest
    );
    let error =
        configure(&settings.replace("key: ab", "key: cd")).download(&urls[0]).await.unwrap_err();
    assert!(stdx::chain(&error).contains("encryption-key is wrong"), "{error:?}");
    server.kill().await.unwrap();
    assert!(request(&data).await.unwrap().upload_error.is_some());
}
