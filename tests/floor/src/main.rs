//! A mock of a store's member, without Raft and without state. The benchmark runs it beside etcd, to show which ratios
//! the machine, the load generator and the HTTP/2 library leave room for.
//!
//! A put goes to the first member, which leads for ever, and is answered when two of three members have synced its
//! bytes. A read is answered at once, without keys. All members must run, and nothing is recovered. It takes etcd's
//! flags and ignores most of them.
//!
//! It is no strict bound: unlike the store, it is compiled without a profile of its own runs.

mod grpc;
mod log;
mod peers;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Largest number of entries that are written together.
const MAX_BATCH_ENTRIES: usize = 4096;

/// Bytes to store, and the sender that is told when they are durable.
type Entry = (Bytes, oneshot::Sender<()>);

/// Logs and members, of which a majority must store an entry.
#[derive(Clone)]
struct Quorum(Arc<[mpsc::UnboundedSender<Entry>]>);

impl Quorum {
    /// Sends an entry to all of them at once; the future waits for the majority.
    fn store(&self, entry: &Bytes) -> impl Future<Output = Result<()>> + use<> {
        let mut stored = FuturesUnordered::new();
        for queue in self.0.iter() {
            let (done, is_durable) = oneshot::channel();
            // A closed queue drops `done`, which reports it.
            _ = queue.send((entry.clone(), done));
            stored.push(is_durable);
        }
        async move {
            for _ in 0..=stored.len() / 2 {
                stored.next().await.context("no members")??;
            }
            Ok(())
        }
    }
}

/// Value of a flag that is given as `--name=value`.
fn flag(name: &str) -> Result<String> {
    let prefix = format!("--{name}=");
    let value = std::env::args().find_map(|arg| arg.strip_prefix(&prefix).map(str::to_owned));
    value.with_context(|| format!("--{name} is missing"))
}

/// `host:port` at the end of a URL.
fn address(url: &str) -> String {
    url.rsplit('/').next().unwrap_or(url).to_owned()
}

#[tokio::main]
async fn main() -> Result<()> {
    let own = address(&flag("listen-peer-urls")?);
    let members: Vec<String> = flag("initial-cluster")?.split(',').map(address).collect();
    let (leader, followers) = members.split_first().context("no members")?;
    let log = log::open(Path::new(&flag("data-dir")?))?;
    let peers = TcpListener::bind(&own).await?;
    let (of_clients, of_peers) = if own == *leader {
        let all = Quorum(followers.iter().cloned().map(peers::connect).chain([log]).collect());
        (all.clone(), all)
    } else {
        (Quorum([peers::connect(leader.clone())].into()), Quorum([log].into()))
    };
    let clients = TcpListener::bind(address(&flag("listen-client-urls")?)).await?;
    loop {
        tokio::select! {
            client = clients.accept() => tokio::spawn(grpc::serve(client?.0, of_clients.clone())),
            peer = peers.accept() => tokio::spawn(peers::serve(peer?.0, of_peers.clone())),
        };
    }
}
