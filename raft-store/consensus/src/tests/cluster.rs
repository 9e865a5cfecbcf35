//! A cluster whose members tests can kill, restart and add.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use stdx::{
    Shutdown,
    pki::{Authority, CertSpec, write_public, write_secret},
};
use tempfile::TempDir;
use tokio::{task::JoinHandle, time::sleep};

use crate::{
    Config, Entry, Error, Faults, Handle, Initial, LeaderService, Member, Payload, PeerTls,
    StateMachine, member_id, start,
};

pub(crate) use stdx::wait::wait_until;

/// State machine that lists all proposals. Its disk has what was flushed.
#[derive(Default)]
pub(crate) struct Memory {
    state: Mutex<State>,
    flushed: Mutex<State>,
    installs: AtomicU64,
    /// Number of further copies that count as damaged.
    pub(crate) damaged_copies: AtomicU64,
    flush_time: Mutex<Duration>,
}

#[derive(Default, Clone)]
struct State {
    meta: Option<Bytes>,
    values: Vec<String>,
}

impl Memory {
    pub(crate) fn installs(&self) -> u64 {
        self.installs.load(Ordering::Relaxed)
    }

    pub(crate) fn set_flush_time(&self, flush_time: Duration) {
        *self.flush_time.lock() = flush_time;
    }

    fn lose_unflushed(&self) {
        *self.state.lock() = self.flushed.lock().clone();
    }
}

impl StateMachine for Memory {
    fn meta(&self) -> std::io::Result<Option<Bytes>> {
        Ok(self.state.lock().meta.clone())
    }

    fn apply(&self, entries: Vec<Entry>, meta: Bytes) -> std::io::Result<()> {
        let mut state = self.state.lock();
        for entry in entries {
            if let Payload::Normal(bytes) = entry.payload {
                state.values.push(String::from_utf8_lossy(&bytes).into_owned());
            }
        }
        state.meta = Some(meta);
        Ok(())
    }

    fn flushed_meta(&self) -> std::io::Result<Option<Bytes>> {
        Ok(self.flushed.lock().meta.clone())
    }

    fn flush(&self) -> std::io::Result<()> {
        let state = self.state.lock().clone();
        let end = std::time::Instant::now() + *self.flush_time.lock();
        while let Some(left) = end.checked_duration_since(std::time::Instant::now()) {
            std::thread::park_timeout(left);
        }
        *self.flushed.lock() = state;
        Ok(())
    }

    fn checkpoint(&self, dir: &Path) -> std::io::Result<()> {
        let state = self.state.lock().clone();
        fs::create_dir_all(dir.join("sub"))?;
        fs::write(dir.join("meta"), state.meta.unwrap_or_default())?;
        fs::write(dir.join("sub/values"), state.values.join("\n"))
    }

    fn verify(&self, _: &Path) -> std::io::Result<()> {
        match self
            .damaged_copies
            .fetch_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(1))
        {
            Ok(_) => Err(std::io::ErrorKind::InvalidData.into()),
            Err(_) => Ok(()),
        }
    }

    fn install(&self, dir: &Path) -> std::io::Result<()> {
        let meta = Some(fs::read(dir.join("meta"))?.into());
        let values = fs::read_to_string(dir.join("sub/values"))?;
        let values = values.lines().map(ToOwned::to_owned).collect();
        *self.state.lock() = State { meta, values };
        self.installs.fetch_add(1, Ordering::Relaxed);
        self.flush()
    }
}

/// As the leader, responds with the request and its own id.
struct Echo {
    handle: Arc<Mutex<Option<Handle>>>,
}

#[async_trait]
impl LeaderService for Echo {
    async fn call(&self, request: Bytes) -> Result<Bytes, Error> {
        let handle = self.handle.lock().clone().ok_or(Error::NotLeader)?;
        if !handle.is_leader() {
            return Err(Error::NotLeader);
        }
        let text = format!("{}: {:x}", String::from_utf8_lossy(&request), handle.id());
        Ok(text.into())
    }
}

struct Node {
    member: Member,
    dir: PathBuf,
    port: u16,
    machine: Arc<Memory>,
    faults: Faults,
    running: Option<(Handle, Shutdown)>,
    /// The running member, for writers, which outlive restarts.
    current: Arc<Mutex<Option<Handle>>>,
}

pub(crate) struct Cluster {
    dir: TempDir,
    authority: Authority,
    nodes: Vec<Node>,
    keep_entries: u64,
    writing: Arc<AtomicBool>,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            if let Some((_, shutdown)) = &node.running {
                shutdown.trigger();
            }
        }
    }
}

impl Cluster {
    pub(crate) async fn start(size: usize) -> Self {
        Self::with_kept_entries(size, 10_000).await
    }

    pub(crate) async fn with_kept_entries(size: usize, keep_entries: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::create("test peers").unwrap();
        let writing = Arc::new(AtomicBool::new(true));
        let mut cluster = Self { dir, authority, nodes: Vec::new(), keep_entries, writing };
        for _ in 0..size {
            cluster.prepare_member();
        }
        for at in 0..size {
            cluster.start_member(at, Initial::New).await;
        }
        // A member that follows no leader yet may still campaign.
        let has_settled = |at| {
            let status = cluster.handle(at).status();
            status.applied > 0 && cluster.handle(0).applied_term() == status.term
        };
        wait_until("all members follow the first leader", || (0..size).all(has_settled)).await;
        cluster
    }

    /// Prepares a member without starting it.
    pub(crate) fn prepare_member(&mut self) -> usize {
        let at = self.nodes.len();
        let name = format!("m{at}");
        let dir = self.dir.path().join(&name);
        fs::create_dir_all(&dir).unwrap();
        let port = free_port();
        let issued = self.authority.issue(&CertSpec {
            cn: name.clone(),
            organizations: Vec::new(),
            dns_names: Vec::new(),
            ips: vec![Ipv4Addr::LOCALHOST.into()],
            server: true,
            client: true,
        });
        let issued = issued.unwrap();
        write_public(&dir.join("ca.crt"), self.authority.cert_pem().as_bytes()).unwrap();
        write_public(&dir.join("peer.crt"), issued.cert_pem.as_bytes()).unwrap();
        write_secret(&dir.join("peer.key"), issued.key_pem.as_bytes()).unwrap();
        let peer_urls = vec![format!("https://127.0.0.1:{port}")];
        let id = member_id(&peer_urls, "test");
        let member = Member { id, name, peer_urls, learner: false };
        let machine = Arc::default();
        let current = Arc::default();
        let faults = Faults::injectable();
        self.nodes.push(Node { member, dir, port, machine, faults, running: None, current });
        at
    }

    pub(crate) async fn start_member(&mut self, at: usize, state: Initial) {
        let initial: Vec<Member> = self.nodes.iter().map(|node| node.member.clone()).collect();
        let node = &mut self.nodes[at];
        let listen = std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, node.port));
        let config = Config {
            peer_urls: node.member.peer_urls.clone(),
            initial,
            state,
            tls: Some(PeerTls {
                ca: Some(node.dir.join("ca.crt")),
                cert: node.dir.join("peer.crt"),
                key: node.dir.join("peer.key"),
                ..PeerTls::default()
            }),
            cluster_token: "test".to_owned(),
            keep_entries: self.keep_entries,
            faults: node.faults.clone(),
            ..Config::new(node.member.id, &node.member.name, node.dir.join("raft"), listen)
        };
        let shutdown = Shutdown::new();
        let service = Arc::new(Echo { handle: node.current.clone() });
        let handle = start(config, node.machine.clone(), service, shutdown.clone()).await.unwrap();
        *node.current.lock() = Some(handle.clone());
        node.running = Some((handle, shutdown));
    }

    pub(crate) async fn restart(&mut self, at: usize) {
        self.nodes[at].machine.lose_unflushed();
        self.start_member(at, Initial::New).await;
    }

    pub(crate) async fn kill(&mut self, at: usize) {
        self.nodes[at].current.lock().take();
        if let Some((handle, _)) = self.nodes[at].running.take() {
            handle.kill().await;
        }
    }

    pub(crate) async fn stop(&mut self, at: usize) {
        self.nodes[at].current.lock().take();
        if let Some((handle, shutdown)) = self.nodes[at].running.take() {
            shutdown.trigger();
            handle.closed().await.unwrap();
        }
    }

    /// Waits until a member ends by itself.
    pub(crate) async fn ended(&self, at: usize) -> Result<(), Error> {
        let closed = tokio::time::timeout(stdx::wait::WAIT_TIMEOUT, self.handle(at).closed());
        closed.await.expect("the member ends")
    }

    pub(crate) fn handle(&self, at: usize) -> &Handle {
        &self.nodes[at].running.as_ref().expect("the member runs").0
    }

    pub(crate) fn faults(&self, at: usize) -> &Faults {
        &self.nodes[at].faults
    }

    /// Changes the port at which other members connect to a member that has not started yet.
    pub(crate) fn set_peer_port(&mut self, at: usize, port: u16) {
        let member = &mut self.nodes[at].member;
        member.peer_urls = vec![format!("https://127.0.0.1:{port}")];
        member.id = member_id(&member.peer_urls, "test");
    }

    pub(crate) fn port(&self, at: usize) -> u16 {
        self.nodes[at].port
    }

    pub(crate) fn machine(&self, at: usize) -> &Arc<Memory> {
        &self.nodes[at].machine
    }

    pub(crate) fn member(&self, at: usize) -> Member {
        self.nodes[at].member.clone()
    }

    pub(crate) fn id(&self, at: usize) -> u64 {
        self.nodes[at].member.id
    }

    pub(crate) fn values(&self, at: usize) -> Vec<String> {
        self.nodes[at].machine.state.lock().values.clone()
    }

    /// All running members but one.
    pub(crate) fn others(&self, not: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| *at != not && self.nodes[*at].running.is_some()).collect()
    }

    /// Waits for a leader.
    pub(crate) async fn leader(&self) -> usize {
        let leads = |at: &usize| {
            self.nodes[*at].running.as_ref().is_some_and(|(handle, _)| handle.is_leader())
        };
        let find = || (0..self.nodes.len()).find(leads);
        wait_until("there is a leader", || find().is_some()).await;
        find().expect("it has just been seen")
    }

    /// Waits until every running member is connected to all others.
    pub(crate) async fn wait_connected(&self) {
        let running: Vec<usize> = self.others(usize::MAX);
        let is_connected =
            |at: usize, to: usize| at == to || self.handle(at).connected_for(self.id(to)).is_some();
        wait_until("all members are connected", || {
            running.iter().all(|at| running.iter().all(|to| is_connected(*at, *to)))
        })
        .await;
    }

    pub(crate) async fn propose(&self, at: usize, value: &str) -> Result<(), Error> {
        self.handle(at).propose(Bytes::from(value.to_owned())).await
    }

    pub(crate) async fn propose_until_done(&self, at: usize, value: &str) {
        let machine = self.nodes[at].machine.clone();
        propose_until_done(self.handle(at), &machine, value).await.unwrap();
    }

    /// Waits until all running members have applied the whole log, or nearly so while writers run.
    pub(crate) async fn wait_caught_up(&self) {
        let applied = || -> Vec<u64> {
            let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
            running.map(|(handle, _)| handle.applied()).collect()
        };
        let last = || -> Vec<u64> {
            let running = self.nodes.iter().filter_map(|node| node.running.as_ref());
            running.map(|(handle, _)| handle.status().last_log).collect()
        };
        wait_until("all members have caught up", || {
            let (applied, last) = (applied(), last());
            let end = last.iter().max().copied().unwrap_or(0);
            let max_lag = if self.has_writers() { 50 } else { 0 };
            applied.iter().all(|at| *at + max_lag >= end)
        })
        .await;
    }

    fn has_writers(&self) -> bool {
        // Each writer holds a clone of the flag.
        self.writing.load(Ordering::Relaxed) && Arc::strong_count(&self.writing) > 1
    }

    pub(crate) async fn wait_values(&self, expected: &[&str]) {
        wait_until("all members have the values", || {
            (0..self.nodes.len()).all(|at| self.values(at) == expected)
        })
        .await;
    }

    /// Starts a task that proposes through one member while that runs. Returns the acknowledged
    /// values at the end.
    pub(crate) fn spawn_writer(&self, at: usize) -> JoinHandle<Vec<String>> {
        let current = self.nodes[at].current.clone();
        let machine = self.nodes[at].machine.clone();
        let writing = self.writing.clone();
        tokio::spawn(async move {
            let mut acknowledged = Vec::new();
            let mut number = 0;
            while writing.load(Ordering::Relaxed) {
                let handle = current.lock().clone();
                let Some(handle) = handle else {
                    sleep(Duration::from_millis(5)).await;
                    continue;
                };
                number += 1;
                let value = format!("writer {at}.{number}");
                if propose_until_done(&handle, &machine, &value).await.is_ok() {
                    acknowledged.push(value);
                }
            }
            acknowledged
        })
    }

    pub(crate) fn stop_writers(&self) {
        self.writing.store(false, Ordering::Relaxed);
    }
}

/// Proposes a value once, as the store does: again only if it is certain that the state machine
/// will not get it any more.
pub(crate) async fn propose_until_done(
    handle: &Handle,
    machine: &Memory,
    value: &str,
) -> Result<(), Error> {
    loop {
        let is_applied = || machine.state.lock().values.iter().rev().take(500).any(|v| v == value);
        match handle.propose(Bytes::from(value.to_owned())).await {
            Ok(()) => return Ok(()),
            Err(Error::LeaderChanged) if is_applied() => return Ok(()),
            Err(Error::LeaderChanged) => {}
            Err(error) => return Err(error),
        }
    }
}

/// Returns a free port outside the range for outgoing connections, so that it stays free while a
/// member is down.
pub(crate) fn free_port() -> u16 {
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
