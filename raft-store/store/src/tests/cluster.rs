//! Clusters in this process whose members can be stopped, and requests that many tests send.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use bytes::Bytes;
use proto::etcdserverpb::{AlarmMember, AlarmType, PutRequest, RangeRequest};
use stdx::Shutdown;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tonic::{Code, transport::Channel};

use crate::{Config, Error, Handle, Initial, hash, metrics, serve_on, start};

pub(super) use stdx::wait::{until, wait_until};

const FLUSH_THREADS: i32 = 16;

/// Whether the client may retry a request after this error.
pub(super) fn is_retryable(error: &Error) -> bool {
    error.code() == Code::Unavailable || *error == Error::TooManyRequests
}

pub(super) fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}

/// A request for the keys in `[key, range_end)`.
pub(super) fn range(key: &'static str, range_end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: range_end.into(), ..RangeRequest::default() }
}

/// Puts a key; returns the revision.
pub(super) async fn put_key(handle: &Handle, key: impl Into<Bytes>) -> Result<i64, Error> {
    handle.put(put(key, "v")).await.map(|response| response.header.unwrap().revision)
}

/// Reads all keys, linearizably.
pub(super) async fn keys(handle: &Handle) -> Vec<String> {
    let response = handle.range(range("\0", "\0")).await.unwrap();
    let text = |key: &Bytes| String::from_utf8(key.to_vec()).unwrap();
    response.kvs.iter().map(|kv| text(&kv.key)).collect()
}

/// Active alarms in the member's state. Listing them with [`Handle::alarm`] appends to the log, for
/// which a test's disk may have no space.
pub(super) fn alarms(handle: &Handle) -> Vec<AlarmMember> {
    handle.inner.state().alarms.read().list(AlarmType::None)
}

/// Hash of the member's data at a revision, and the compacted revision, as HashKV returns them to
/// administrators.
pub(super) fn hash_kv(handle: &Handle, revision: i64) -> (u32, i64) {
    let hash = hash::hash_kv(&handle.inner.state(), revision).unwrap();
    (hash.hash, hash.compact_revision())
}

/// Value of a counter or gauge without labels.
pub(super) fn metric(handle: &Handle, name: &str) -> u64 {
    let text = metrics::exposition::text(&handle.inner);
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no metric {name}")).parse().unwrap()
}

struct Node {
    config: Config,
    running: Option<(Handle, Shutdown)>,
}

/// Members of one cluster in this process.
pub(crate) struct Cluster {
    dir: TempDir,
    nodes: Vec<Node>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            if let Some((_, shutdown)) = &node.running {
                shutdown.trigger();
            }
        }
        // Members that are still stopping could create files in a directory of the old name.
        if let Ok(deleted) = tempfile::tempdir() {
            fs::rename(&self.dir, &deleted).ok();
        }
    }
}

/// Returns a free port outside the ephemeral range: no outgoing connection takes it while its
/// member is stopped.
pub(super) fn free_port() -> u16 {
    static NEXT: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    loop {
        let at = NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let port = 10_000 + (std::process::id() * 61 + at) % 20_000;
        let port = u16::try_from(port).unwrap();
        if std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
}

/// Configuration of a member that accepts reconfigurations as soon as it runs.
fn member_config(name: &str, dir: PathBuf, listen: SocketAddr) -> Config {
    Config {
        strict_reconfig_check: false,
        faults: consensus::Faults::injectable(),
        ..Config::new(name, dir, listen)
    }
}

impl Cluster {
    pub(crate) async fn start(size: usize) -> Self {
        Self::with(size, |_| {}).await
    }

    /// Starts a cluster with changed configurations.
    pub(super) async fn with(size: usize, change: impl Fn(&mut Config)) -> Self {
        let mut cluster = Self::prepared(size, change);
        for at in 0..size {
            cluster.start_member(at).await;
        }
        cluster
    }

    /// Configures a cluster without starting it.
    pub(super) fn prepared(size: usize, change: impl Fn(&mut Config)) -> Self {
        // All databases of a process share one thread for flushes, and closing one flushes it. With the members of
        // many tests in this process, a restart would wait longer than its timeout for the lock.
        rocksdb::Env::new().unwrap().set_high_priority_background_threads(FLUSH_THREADS);
        let dir = tempfile::tempdir().unwrap();
        let mut configs: Vec<Config> = (0..size)
            .map(|at| {
                let name = format!("m{at}");
                let listen = (Ipv4Addr::LOCALHOST, free_port()).into();
                member_config(&name, dir.path().join(&name), listen)
            })
            .collect();
        let initial: Vec<_> =
            configs.iter().map(|c| (c.name.clone(), c.peer_urls.clone())).collect();
        for config in &mut configs {
            config.initial.clone_from(&initial);
            change(config);
        }
        let nodes = configs.into_iter().map(|config| Node { config, running: None }).collect();
        Self { dir, nodes }
    }

    pub(super) fn configs(&self) -> Vec<Config> {
        self.nodes.iter().map(|node| node.config.clone()).collect()
    }

    /// Changes a member's configuration for its next start.
    pub(super) fn configure(&mut self, at: usize, change: impl Fn(&mut Config)) {
        change(&mut self.nodes[at].config);
    }

    pub(super) async fn start_member(&mut self, at: usize) {
        self.try_start(at).await.unwrap();
    }

    pub(super) async fn try_start(&mut self, at: usize) -> Result<(), Error> {
        let node = &mut self.nodes[at];
        let shutdown = Shutdown::new();
        let handle = start(node.config.clone(), shutdown.clone()).await?;
        node.running = Some((handle, shutdown));
        Ok(())
    }

    /// Adds and starts a member; returns its position.
    pub(super) async fn join(&mut self) -> usize {
        let at = self.prepare_join();
        let urls = self.nodes[at].config.peer_urls.clone();
        let leader = self.leader().await;
        self.handle(leader).member_add(urls, false).await.unwrap();
        self.start_member(at).await;
        at
    }

    /// Configures a member that has yet to be added to the cluster; returns its position.
    pub(super) fn prepare_join(&mut self) -> usize {
        let at = self.nodes.len();
        let name = format!("m{at}");
        let listen = (Ipv4Addr::LOCALHOST, free_port()).into();
        let mut config = member_config(&name, self.dir.path().join(&name), listen);
        config.state = Initial::Existing;
        let others = self.nodes.iter().map(|n| (n.config.name.clone(), n.config.peer_urls.clone()));
        config.initial.extend(others);
        self.nodes.push(Node { config, running: None });
        at
    }

    /// Stops a member as a crash would.
    pub(super) async fn kill(&mut self, at: usize) {
        if let Some((handle, _)) = self.nodes[at].running.take() {
            handle.consensus().kill().await;
        }
    }

    pub(super) async fn restart(&mut self, at: usize) {
        self.kill(at).await;
        self.start_member(at).await;
    }

    pub(crate) fn handle(&self, at: usize) -> &Handle {
        &self.nodes[at].running.as_ref().expect("a running member").0
    }

    pub(super) fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].running.is_some()).collect()
    }

    /// Waits until a running member leads and has applied every entry from before its term.
    pub(crate) async fn leader(&self) -> usize {
        let leads = |at: &usize| *self.handle(*at).leading().borrow();
        wait_until("there is a leader", || self.running().iter().any(&leads)).await;
        self.running().into_iter().find(|at| leads(at)).expect("a leader")
    }

    pub(super) async fn follower(&self) -> usize {
        let leader = self.leader().await;
        self.running().into_iter().find(|at| *at != leader).expect("a follower")
    }

    /// Serves a member's clients; returns the URL.
    pub(super) async fn serve(&self, at: usize) -> String {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (handle, shutdown) = self.nodes[at].running.clone().expect("a running member");
        tokio::spawn(async move {
            serve_on(vec![listener], None, handle, shutdown).await.unwrap();
        });
        url
    }

    /// Serves a member's clients and connects one.
    pub(super) async fn connect(&self, at: usize) -> Channel {
        Channel::from_shared(self.serve(at).await).unwrap().connect().await.unwrap()
    }
}
