//! Log compaction, and snapshots for members that lag too far.

use std::{
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::sleep,
};

use super::cluster::{Cluster, wait_until};
use crate::Initial;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_lags_too_far_installs_the_first_intact_snapshot() {
    let mut cluster = Cluster::with_kept_entries(3, 20).await;
    let leader = cluster.leader().await;
    let down = cluster.others(leader)[0];
    cluster.propose(leader, "before").await.unwrap();
    cluster.kill(down).await;
    for write in 0..200 {
        cluster.propose(leader, &format!("value {write}")).await.unwrap();
    }
    for member in cluster.others(down) {
        cluster.handle(member).compact_log().await.unwrap();
    }
    cluster.machine(down).damaged_copies.store(2, Ordering::Release);
    cluster.restart(down).await;
    cluster.wait_caught_up().await;
    assert_eq!(cluster.machine(down).damaged_copies.load(Ordering::Acquire), 0);
    assert!(cluster.machine(down).installs() > 0);
    cluster.propose_until_done(down, "after").await;
    cluster.wait_caught_up().await;
    assert_eq!(cluster.values(down), cluster.values(leader));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_compactions_all_complete() {
    // Too few entries for members to compact by themselves.
    let cluster = Cluster::with_kept_entries(3, 20).await;
    let leader = cluster.leader().await;
    cluster.machine(leader).set_flush_time(Duration::from_millis(200));
    for write in 0..20 {
        cluster.propose(leader, &format!("value {write}")).await.unwrap();
    }
    let handle = cluster.handle(leader);
    let later = async {
        sleep(Duration::from_millis(50)).await;
        cluster.propose(leader, "after the first has begun").await.unwrap();
        handle.compact_log().await
    };
    let (first, second) = tokio::join!(handle.compact_log(), later);
    first.and(second).unwrap();
}

/// Forwards connections to a port. Breaks the first three that have sent more than `limit` bytes.
/// Returns its own port and the number of connections that it will still break.
async fn breaking_proxy(target: u16, limit: u64) -> (u16, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let left = Arc::new(AtomicUsize::new(3));
    let breaks = left.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let breaks = breaks.clone();
            tokio::spawn(async move {
                let Ok(server) = TcpStream::connect((Ipv4Addr::LOCALHOST, target)).await else {
                    return;
                };
                forward(client, server, limit, &breaks).await;
            });
        }
    });
    (port, left)
}

async fn forward(client: TcpStream, server: TcpStream, limit: u64, breaks: &AtomicUsize) {
    let (mut from_client, mut to_client) = client.into_split();
    let (mut from_server, mut to_server) = server.into_split();
    let back = tokio::spawn(async move {
        tokio::io::copy(&mut from_server, &mut to_client).await.ok();
    });
    let mut buffer = vec![0; 64 << 10];
    let mut sent = 0;
    while let Ok(read @ 1..) = from_client.read(&mut buffer).await {
        sent += read as u64;
        let one_less = |left: usize| left.checked_sub(1);
        if sent > limit
            && breaks.fetch_update(Ordering::AcqRel, Ordering::Acquire, one_less).is_ok()
        {
            break;
        }
        if to_server.write_all(&buffer[..read]).await.is_err() {
            break;
        }
    }
    back.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_continues_after_its_connection_has_broken() {
    let mut cluster = Cluster::with_kept_entries(3, 20).await;
    let leader = cluster.leader().await;
    let large = "x".repeat(1 << 20);
    for at in 0..24 {
        cluster.propose(leader, &format!("{at} {large}")).await.unwrap();
    }
    for member in 0..3 {
        cluster.handle(member).compact_log().await.unwrap();
    }
    let writers: Vec<_> = (0..2).map(|member| cluster.spawn_writer(member)).collect();
    let new = cluster.prepare_member();
    let (port, breaks) = breaking_proxy(cluster.port(new), 8 << 20).await;
    cluster.set_peer_port(new, port);
    cluster.handle(leader).add_learner(cluster.member(new)).await.unwrap();
    cluster.start_member(new, Initial::Existing).await;
    wait_until("the snapshot is installed", || cluster.machine(new).installs() > 0).await;
    assert_eq!(breaks.load(Ordering::Acquire), 0, "connections were broken");
    assert_eq!(cluster.machine(new).installs(), 1);
    cluster.stop_writers();
    for writer in writers {
        writer.await.unwrap();
    }
    cluster.wait_caught_up().await;
    assert_eq!(cluster.values(new), cluster.values(leader));
}
