//! The metrics of a member, compared with those of etcd.

use std::collections::BTreeMap;

use proto::etcdserverpb::{RequestOp, TxnRequest, kv_client::KvClient, request_op::Request as Op};

use super::cluster::{Cluster, put, range};
use crate::metrics::{
    self,
    names::{ETCD, MISSING},
};

#[tokio::test(flavor = "multi_thread")]
async fn every_metric_of_etcd_is_served_or_missing_for_a_reason() {
    // Families appear with their first sample, which some get from a peer or a call.
    let cluster = Cluster::start(2).await;
    let leader = cluster.leader().await;
    KvClient::new(cluster.connect(leader).await).put(put("a", "1")).await.unwrap();
    let handle = cluster.handle(leader);
    let text = metrics::exposition::text(&handle.inner);
    let is_served = |name: &str| text.contains(&format!("# TYPE {name} "));
    let has_reason = |name: &str| MISSING.iter().any(|(known, _)| *known == name);
    let missing: Vec<_> =
        ETCD.iter().filter(|name| !is_served(name) && !has_reason(name)).collect();
    assert!(missing.is_empty(), "neither served nor in MISSING: {missing:#?}");
    let stale: Vec<_> =
        MISSING.iter().filter(|(name, _)| is_served(name) || !ETCD.contains(name)).collect();
    assert!(stale.is_empty(), "in MISSING, but served or not etcd's: {stale:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_keys_leases_and_fsyncs_are_counted() {
    let cluster = Cluster::start(1).await;
    let handle = cluster.handle(cluster.leader().await);
    let mut client = KvClient::new(cluster.connect(0).await);
    for value in ["1", "22"] {
        client.put(put("a", value)).await.unwrap();
    }
    let read = RequestOp { request: Some(Op::RequestRange(range("a", ""))) };
    let success = vec![read.clone(), read];
    client.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
    handle.lease_grant(100, 7).await.unwrap();
    handle.lease_keep_alive(7).await.unwrap();
    handle.lease_revoke(7).await.unwrap();
    let text = metrics::exposition::text(&handle.inner);
    let samples: BTreeMap<&str, &str> =
        text.lines().filter_map(|line| line.rsplit_once(' ')).collect();
    let put = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    for (name, value) in [
        (format!("grpc_server_started_total{{{put}}}"), "2"),
        (format!("grpc_server_handled_total{{grpc_code=\"OK\",{put}}}"), "2"),
        (format!("grpc_server_msg_received_total{{{put}}}"), "2"),
        (format!("grpc_server_msg_sent_total{{{put}}}"), "2"),
        (
            r#"etcd_server_client_requests_total{client_api_version="unknown",type="unary"}"#
                .into(),
            "3",
        ),
        ("etcd_server_leader_changes_seen_total".into(), "1"),
        ("etcd_mvcc_put_total".into(), "2"),
        ("etcd_mvcc_range_total".into(), "2"),
        ("etcd_mvcc_txn_total".into(), "1"),
        ("etcd_debugging_mvcc_keys_total".into(), "1"),
        ("etcd_debugging_mvcc_total_put_size_in_bytes".into(), "5"),
        ("etcd_debugging_lease_granted_total".into(), "1"),
        ("etcd_debugging_lease_renewed_total".into(), "1"),
        ("etcd_debugging_lease_revoked_total".into(), "1"),
    ] {
        assert_eq!(samples.get(name.as_str()), Some(&value), "{name}");
    }
    let fsyncs = samples["etcd_disk_wal_fsync_duration_seconds_count"];
    assert!(fsyncs.parse::<u64>().unwrap() > 0);
    assert_eq!(samples["etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"}"], fsyncs);
    assert!(samples["process_resident_memory_bytes"].parse::<f64>().unwrap() > 1e6);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_in_one_process_count_separately() {
    let cluster = Cluster::start(2).await;
    cluster.leader().await;
    KvClient::new(cluster.connect(0).await).put(put("a", "1")).await.unwrap();
    let has_put =
        |at| metrics::exposition::text(&cluster.handle(at).inner).contains(r#"grpc_method="Put""#);
    assert_eq!([has_put(0), has_put(1)], [true, false]);
}
