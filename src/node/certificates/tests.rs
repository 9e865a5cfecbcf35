//! Certificates of a node that runs on a master.

use super::*;
use stdx::pki::write_secret;
use tempfile::TempDir;

fn settings() -> (TempDir, Settings) {
    let temporary = tempfile::tempdir().expect("a directory");
    let dir = temporary.path();
    let settings = Settings {
        name: "n1".into(),
        ip: "10.0.0.1,fd00::1".parse().unwrap(),
        cert_dir: dir.join("pki"),
        kubeconfig: dir.join("kubelet.conf"),
        proxy_kubeconfig: Some(dir.join("proxy.conf")),
        bootstrap_kubeconfig: Some(dir.join("bootstrap.conf")),
    };
    (temporary, settings)
}

/// Writes an authority and a bootstrap kubeconfig without credentials, as on a master.
fn master(settings: &Settings, authority: &Authority) {
    let file = |name: &str| settings.cert_dir.join(name);
    write_public(&file("ca.crt"), authority.cert_pem().as_bytes()).expect("a writable directory");
    write_secret(&file("ca.key"), authority.key_pem().as_bytes()).expect("a writable directory");
    let contents = Contents {
        cluster: CLUSTER.into(),
        servers: vec!["https://127.0.0.1:0".parse().expect("a URL")],
        user: "nobody".into(),
        ca_pem: authority.cert_pem().into(),
        ..Contents::default()
    };
    let path = settings.bootstrap_kubeconfig.as_ref().expect("a bootstrap kubeconfig");
    contents.write(path).expect("a writable directory");
}

#[tokio::test]
async fn a_master_signs_the_certificates_of_its_node() {
    let (_folder, settings) = settings();
    let authority = Authority::create("authority").expect("an authority");
    master(&settings, &authority);
    let certificates = Certificates::new(settings.clone());
    certificates.prepare().await.expect("certificates");
    assert_eq!(certificates.state_of_serving().expect("a state"), State::Missing, "temporary");
    certificates.renew(&mut cluster_info::failure_log()).await.expect("certificates");
    let config = kubeconfig::load(&settings.kubeconfig).expect("a kubeconfig");
    let (client, _) = config.tls.identity_pem().expect("readable").expect("an identity");
    let client = Certificate::from_pem(&client).expect("a certificate");
    assert_eq!(client.common_name, "system:node:n1");
    assert_eq!(client.organizations, ["system:nodes"]);
    let serving = std::fs::read(settings.cert_dir.join("kubelet.crt")).expect("a certificate");
    assert!(authority.has_issued(&serving));
    let serving = Certificate::from_pem(&serving).expect("a certificate");
    assert_eq!(serving.ips, settings.ip.iter().collect::<Vec<_>>());
    assert!(matches!(certificates.state_of_serving(), Ok(State::Good(_))));
}

#[tokio::test]
async fn certificates_of_a_rotated_authority_are_due_and_those_of_an_unknown_one_are_not() {
    let (_folder, settings) = settings();
    let old = Authority::create("authority").expect("an authority");
    master(&settings, &old);
    let certificates = Certificates::new(settings);
    let issued = old.issue(&CertSpec::default()).expect("a certificate").cert_pem.into_bytes();
    let new = Authority::create("authority").expect("an authority");
    let both = format!("{}{}", new.cert_pem(), old.cert_pem());
    let judge = |ca: &str| certificates.renewal_state(&issued, ca.as_bytes()).expect("a state");
    assert!(matches!(judge(old.cert_pem()), State::Good(until) if until < Timestamp::MAX));
    assert_eq!(judge(&both), State::Due);
    assert_eq!(judge(new.cert_pem()), State::Good(Timestamp::MAX));
}

#[tokio::test]
async fn a_missing_kubeconfig_is_named_without_a_bootstrap_kubeconfig() {
    let (_folder, settings) = settings();
    let settings = Settings { bootstrap_kubeconfig: None, ..settings };
    let error = Certificates::new(settings).prepare().await.expect_err("nothing to begin with");
    assert!(format!("{error:#}").contains("kubelet.conf is missing"), "{error:#}");
}

#[tokio::test(start_paused = true)]
async fn a_node_with_an_expired_certificate_starts_without_a_master() {
    let (_folder, settings) = settings();
    let settings = Settings { proxy_kubeconfig: None, ..settings };
    let authority = Authority::create("authority").expect("an authority");
    master(&settings, &authority);
    std::fs::remove_file(settings.cert_dir.join("ca.key")).expect("a key");
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::default();
    params.not_after = rcgen::date_time_ymd(2000, 1, 1);
    let expired = params.self_signed(&key).expect("a certificate").pem();
    let contents = Contents {
        cluster: CLUSTER.into(),
        servers: vec!["https://127.0.0.1:0".parse().expect("a URL")],
        user: "node".into(),
        ca_pem: authority.cert_pem().into(),
        identity: Some((expired, key.serialize_pem())),
        token: None,
    };
    contents.write(&settings.kubeconfig).expect("a writable directory");
    let certificates = Certificates::new(settings.clone());
    let prepared = tokio::time::timeout(stdx::wait::WAIT_TIMEOUT, certificates.prepare()).await;
    prepared.expect("no wait for a master").expect("a start");
    assert_eq!(certificates.state_of(&settings.kubeconfig).expect("a state"), State::Missing);
}
