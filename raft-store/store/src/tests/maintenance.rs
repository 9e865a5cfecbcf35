//! Status, hashes and snapshots for tools; health checks, reflection and `dump-log`.

use std::time::Duration;

use http::Request;
use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use proto::{
    etcdserverpb::{
        CompactionRequest, HashKvRequest, MemberListRequest, SnapshotRequest, StatusRequest,
        cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
    },
    health::{HealthCheckRequest, health_client::HealthClient},
};
use sha2::{Digest, Sha256};
use stdx::Shutdown;
use tokio::net::UnixStream;
use tonic::Code;
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use super::cluster::{Cluster, put, put_key};
use crate::{Address, Listen, Serves, Serving, dump_log, serve};

#[tokio::test(flavor = "multi_thread")]
async fn status_and_member_list_name_the_member() {
    let cluster = Cluster::start(1).await;
    let channel = cluster.connect(cluster.leader().await).await;
    let mut members = ClusterClient::new(channel.clone());
    let list = members.member_list(MemberListRequest { linearizable: true }).await.unwrap();
    assert_eq!(list.into_inner().members[0].name, "m0");
    let status = MaintenanceClient::new(channel).status(StatusRequest {}).await.unwrap();
    let status = status.into_inner();
    assert_eq!((status.version.as_str(), status.leader), (crate::VERSION, cluster.handle(0).id()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_ends_with_its_sha256_checksum() {
    let cluster = Cluster::start(1).await;
    put_key(cluster.handle(0), "a").await.unwrap();
    let mut maintenance = MaintenanceClient::new(cluster.connect(0).await);
    let mut stream = maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    let mut file = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        file.extend_from_slice(&message.blob);
    }
    assert_eq!(file.len() % 512, 32);
    let (content, checksum) = file.split_at(file.len() - 32);
    assert_eq!(Sha256::digest(content)[..], *checksum);
}

/// The hashes are those of etcd 3.7.1 after the same requests.
#[tokio::test(flavor = "multi_thread")]
async fn hash_kv_equals_that_of_etcd_at_and_after_the_compacted_revision() {
    let cluster = Cluster::start(1).await;
    let handle = cluster.handle(cluster.leader().await);
    for (key, count) in [("a", 2), ("b", 5)] {
        for value in 1..=count {
            handle.put(put(key, value.to_string())).await.unwrap();
        }
    }
    handle.compact(CompactionRequest { revision: 6, physical: true }).await.unwrap();
    let mut client = MaintenanceClient::new(cluster.connect(0).await);
    for (revision, hash, compact_revision) in
        [(6, 4_059_629_916, -1), (7, 425_150_696, 6), (8, 145_059_356, 6), (0, 145_059_356, 6)]
    {
        let found = client.hash_kv(HashKvRequest { revision }).await.unwrap().into_inner();
        assert_eq!((found.hash, found.compact_revision), (hash, compact_revision), "{revision}");
    }
    let status = client.hash_kv(HashKvRequest { revision: 5 }).await.unwrap_err();
    assert_eq!(status.message(), "etcdserver: mvcc: required revision has been compacted");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grpc_health_service_serves_the_empty_service_name_only() {
    let cluster = Cluster::start(1).await;
    let mut client = HealthClient::new(cluster.connect(cluster.leader().await).await);
    let all = client.check(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!(all.status, 1);
    let unknown = HealthCheckRequest { service: "unknown".to_owned() };
    let status = client.check(unknown.clone()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::NotFound, "unknown service"));
    let mut stream = client.watch(unknown).await.unwrap().into_inner();
    assert_eq!(stream.message().await.unwrap().unwrap().status, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_lists_the_services_for_clients() {
    let cluster = Cluster::start(1).await;
    let mut client = ServerReflectionClient::new(cluster.connect(cluster.leader().await).await);
    let request = |request| ServerReflectionRequest {
        message_request: Some(request),
        ..ServerReflectionRequest::default()
    };
    let requests = futures::stream::iter([
        request(MessageRequest::ListServices(String::new())),
        request(MessageRequest::FileContainingSymbol("etcdserverpb.KV".to_owned())),
    ]);
    let mut responses = client.server_reflection_info(requests).await.unwrap().into_inner();
    let response = responses.message().await.unwrap().unwrap().message_response.unwrap();
    let MessageResponse::ListServicesResponse(list) = response else { panic!("not a list") };
    let names: Vec<_> = list.service.into_iter().map(|service| service.name).collect();
    for name in ["etcdserverpb.KV", "v3lockpb.Lock", "etcdserverpb.Auth"] {
        assert!(names.iter().any(|known| known == name), "{name} is not in {names:?}");
    }
    assert!(!names.iter().any(|name| name.contains("peer")), "{names:?}");
    let response = responses.message().await.unwrap().unwrap().message_response.unwrap();
    assert!(matches!(response, MessageResponse::FileDescriptorResponse(_)), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_health_are_served_on_a_unix_socket() {
    let cluster = Cluster::start(1).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("metrics.sock");
    // A socket file that a crashed process has left.
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let address = Address::Unix(path.clone());
    let listen = vec![Listen { address, secure: false, serves: Serves::Metrics }];
    let shutdown = Shutdown::new();
    let serving = Serving { listen, ..Serving::default() };
    let server = tokio::spawn(serve(serving, handle, shutdown.clone()));
    let mut stream = UnixStream::connect(&path).await;
    while stream.is_err() {
        tokio::time::sleep(Duration::from_millis(2)).await;
        stream = UnixStream::connect(&path).await;
    }
    let io = TokioIo::new(stream.unwrap());
    let (mut sender, connection) = hyper::client::conn::http1::handshake(io).await.unwrap();
    tokio::spawn(connection);
    let mut get = async |path: &str| {
        let request = Request::get(path).header("host", "x").body(Empty::<Bytes>::new()).unwrap();
        sender.ready().await.unwrap();
        let response = sender.send_request(request).await.unwrap();
        let status = response.status().as_u16();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(body.to_vec()).unwrap())
    };
    assert_eq!(get("/health").await, (200, r#"{"health":"true","reason":""}"#.to_owned()));
    let (status, text) = get("/metrics").await;
    assert!(status == 200 && text.contains("\netcd_server_has_leader 1\n"), "{text}");
    assert_eq!(get("/version").await.0, 404);
    shutdown.trigger();
    server.await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn dump_log_prints_entries_in_log_order() {
    let cluster = Cluster::start(1).await;
    let handle = cluster.handle(cluster.leader().await).clone();
    for value in ["one", "two"] {
        handle.put(put("a", value)).await.unwrap();
    }
    let dir = handle.inner.config.data_dir.clone();
    let mut text = String::new();
    // The commit index reaches the disk with later entries.
    for at in 0.. {
        let mut out = Vec::new();
        dump_log(&dir, &mut out).unwrap();
        text = String::from_utf8(out).unwrap();
        if text.contains("dHdv") || at == 100 {
            break;
        }
        handle.put(put("b", "")).await.unwrap();
    }
    let lines: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let indexes: Vec<u64> = lines.iter().map(|line| line["index"].as_u64().unwrap()).collect();
    assert!(indexes.windows(2).all(|pair| pair[0] + 1 == pair[1]), "{indexes:?}");
    assert!(lines.iter().any(|line| line["members"][0]["name"] == "m0"), "{text}");
    let values: Vec<&str> = lines
        .iter()
        .filter(|line| line["request"]["put"]["key"] == "YQ==")
        .map(|line| line["request"]["put"]["value"].as_str().unwrap())
        .collect();
    assert_eq!(values, ["b25l", "dHdv"]);
}
