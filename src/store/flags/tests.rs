//! Defaults of the flags, and values that are refused.

use super::*;
use clap::Parser;

#[derive(Debug, Parser)]
struct Line {
    #[command(flatten)]
    store: StoreFlags,
}

fn config(flags: &[&str]) -> Result<store::Config> {
    let line = Line::try_parse_from(std::iter::once(&"x").chain(flags))?;
    line.store.config("d".into())
}

#[test]
fn defaults_match_etcd() {
    let plain = config(&[]).expect("defaults");
    assert_eq!(plain.client_urls, ["http://127.0.0.1:2379"]);
    assert_eq!((plain.max_txn_ops, plain.max_request_bytes), (128, 1_572_864));
    let config = config(&[
        "--listen-client-urls=http://127.0.0.1:1,unix:///tmp/x",
        "--listen-client-http-urls=http://127.0.0.1:2",
        "--listen-metrics-urls=http://127.0.0.1:3",
        "--watch-progress-notify-interval=5s",
        "--auto-compaction-retention=1h",
        "--quota-backend-bytes=-1",
        "--force-new-cluster",
        "--feature-gates=LeaseCheckpoint=true,CompactHashCheck=true",
        "--corrupt-check-time=5m",
        "--initial-corrupt-check",
        "--auto-tls=false",
        "--max-learners=3",
        "--enable-grpc-gateway=false",
        "--strict-reconfig-check=false",
        "--listen-peer-urls=http://127.0.0.1:4,http://127.0.0.1:5",
    ])
    .expect("flags");
    let serves: Vec<_> = config.listen_client.iter().map(|listen| listen.serves).collect();
    assert_eq!(serves, [Serves::Grpc, Serves::Grpc, Serves::Http, Serves::Metrics]);
    assert_eq!(config.progress_interval, Duration::from_secs(5));
    assert!(config.force_new_cluster && config.quota_bytes == -1);
    assert!(config.lease_checkpoints.is_some());
    assert_eq!(config.max_learners, 3);
    assert!(plain.grpc_gateway && !config.grpc_gateway);
    assert!(plain.strict_reconfig_check && !config.strict_reconfig_check);
    assert_eq!(config.listen_peer.to_string(), "127.0.0.1:4");
    assert_eq!(config.listen_peer_also[0].to_string(), "127.0.0.1:5");
    assert_eq!(config.peer_urls, ["http://127.0.0.1:4", "http://127.0.0.1:5"]);
    assert_eq!(config.corrupt_check_time, Some(Duration::from_secs(300)));
    assert_eq!(config.compact_hash_check, Some(Duration::from_secs(60)));
    assert!(config.initial_corrupt_check && plain.corrupt_check_time.is_none());
}

#[test]
fn a_zero_progress_interval_is_the_default_and_a_short_one_is_raised() {
    for (flag, millis) in [("0s", 600_000), ("1ms", 100), ("150ms", 150)] {
        let config = config(&[&format!("--watch-progress-notify-interval={flag}")]);
        let interval = config.expect("flags").progress_interval;
        assert_eq!(interval, Duration::from_millis(millis), "{flag}");
    }
}

#[test]
fn invalid_values_are_rejected_with_a_reason() {
    for (flag, text) in [
        ("--logger=x", "--logger must be zap"),
        ("--initial-cluster-state=old", "must be new or existing"),
        ("--feature-gates=Nope=true", "unrecognized feature gate: Nope"),
        ("--listen-client-urls=ftp://a:1", "URL scheme must be http"),
        ("--listen-client-urls=https://127.0.0.1:1", "need --cert-file and --key-file"),
        ("--client-cert-auth", "--client-cert-auth needs an https URL"),
        ("--trusted-ca-file=ca", "--trusted-ca-file needs an https URL"),
        ("--peer-cert-allowed-cn=a", "--peer-cert-allowed-cn needs an https URL"),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-cert-file=c --peer-key-file=k --peer-client-cert-auth",
            "--peer-client-cert-auth needs --peer-trusted-ca-file",
        ),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-auto-tls --peer-trusted-ca-file=ca",
            "--peer-trusted-ca-file needs --peer-cert-file",
        ),
        ("--log-level=loud", "--log-level must be one of"),
        (
            "--listen-peer-urls=https://127.0.0.1:1 --peer-cert-allowed-cn=a",
            "need --peer-trusted-ca-file",
        ),
    ] {
        let flags: Vec<&str> = flag.split(' ').collect();
        let error = format!("{:#}", config(&flags).expect_err(flag));
        assert!(error.contains(text), "{flag}: {error}");
    }
}

#[test]
fn tls_versions_apply_to_peers_too() {
    let flags = [
        "--listen-peer-urls=https://127.0.0.1:1",
        "--peer-cert-file=c",
        "--peer-key-file=k",
        "--tls-min-version=TLS1.3",
    ];
    let tls = config(&flags).expect("flags").peer_tls.expect("TLS");
    assert_eq!(tls.limits.min_version, stdx::tls::Version::Tls13);
}
