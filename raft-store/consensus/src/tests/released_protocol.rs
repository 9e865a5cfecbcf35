//! The bytes that a member of 0.1.0 sends and expects. `tests/clients/mixed_versions.py` runs that release itself.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::Cluster;
use crate::Io;

const PING: u32 = u32::MAX;

/// Opens a control stream with the headers of 0.1.0, which has no incarnations.
async fn open(cluster: &Cluster, from: usize, to: usize) -> Box<dyn Io> {
    let components = &cluster.handle(from).components;
    let (id, from, to) = (components.identity.cluster().unwrap(), cluster.id(from), cluster.id(to));
    let link = components.peers.links.get(to).unwrap();
    let mut io = link.connector.connect().await.unwrap();
    let request = format!(
        "GET /trireme.peer.Peer/Forward HTTP/1.1\r\nhost: peer\r\nconnection: upgrade\r\nupgrade: trireme-bare\r\n\
         trireme-cluster: {id:x}\r\ntrireme-to: {to:x}\r\ntrireme-from: {from:x}\r\n\r\n"
    );
    io.write_all(request.as_bytes()).await.unwrap();
    io.flush().await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(io.read_u8().await.unwrap().into());
    }
    assert!(head.starts_with("HTTP/1.1 101 "), "{head}");
    io
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_in_the_frames_of_0_1_0_is_committed_and_answered() {
    /// Tag of an announcement's only field, `durable`.
    const DURABLE: u8 = 0x42;
    let cluster = Cluster::start(3).await;
    cluster.wait_connected().await;
    cluster.propose_until_done(cluster.leader().await, "one").await;
    cluster.wait_values(&["one"]).await;
    let leader = cluster.leader().await;
    let mut io = open(&cluster, cluster.others(leader)[0], leader).await;
    let term = u8::try_from(cluster.handle(leader).status().term).unwrap();
    io.write_u32(PING).await.unwrap();
    // The length, then `id`, `propose`, `term` and `commits_early`.
    io.write_all(&[0, 0, 0, 11, 0x08, 7, 0x12, 3, b't', b'w', b'o', 0x30, term, 0x50, 1])
        .await
        .unwrap();
    io.flush().await.unwrap();
    let mut response = Vec::new();
    while response.first().is_none_or(|tag| *tag == DURABLE) {
        let length = io.read_u32().await.unwrap();
        if length != PING {
            response.resize(length as usize, 0);
            io.read_exact(&mut response).await.unwrap();
        }
    }
    assert_eq!(response, [0x08, 7], "the id, and no failure");
    cluster.wait_values(&["one", "two"]).await;
}
