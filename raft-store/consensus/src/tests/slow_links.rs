//! Long round trips and stalled members, in virtual time. The network is a mock: sockets know no virtual time.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use stdx::{Shutdown, serve::Accept};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf, duplex, split},
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

use super::cluster::{Memory, wait_until};
use crate::{Config, Error, Handle, Io, LeaderService, Member, Network, start_on};

const MS: fn(u64) -> Duration = Duration::from_millis;

#[derive(Debug)]
struct Host {
    accepted: mpsc::UnboundedSender<DuplexStream>,
    /// The process sends and receives nothing until then.
    stalled_until: Instant,
    has_power: bool,
}

/// The network as one host sees it. A port is the number of a host.
#[derive(Debug, Clone)]
struct Interface {
    own: usize,
    hosts: Arc<Mutex<Vec<Host>>>,
    round_trip: Duration,
}

impl Interface {
    async fn carry(
        self,
        peer: usize,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
    ) {
        let (packets, mut in_flight) = mpsc::unbounded_channel();
        let latency = self.round_trip / 2;
        tokio::spawn(async move {
            let mut bytes = BytesMut::with_capacity(1 << 16);
            while let Ok(1..) = from.read_buf(&mut bytes).await {
                _ = packets.send((Instant::now() + latency, bytes.split()));
            }
        });
        while let Some((arrival, bytes)) = in_flight.recv().await {
            let [own, other] = [self.own, peer].map(|at| self.hosts.lock()[at].stalled_until);
            sleep_until(arrival.max(own).max(other)).await;
            _ = to.write_all(&bytes).await;
        }
        _ = to.shutdown().await;
    }
}

impl Network for Interface {
    fn connect(&self, _: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Io>>> {
        let (this, peer) = (self.clone(), usize::from(port));
        async move {
            let has_power = this.hosts.lock()[peer].has_power;
            sleep(if has_power { this.round_trip } else { MS(60_000) }).await;
            let ((client, near), (far, server)) = (duplex(1 << 16), duplex(1 << 16));
            let (near, far) = (split(near), split(far));
            _ = this.hosts.lock()[peer].accepted.send(server);
            tokio::spawn(this.clone().carry(peer, near.0, far.1));
            tokio::spawn(this.carry(peer, far.0, near.1));
            Ok(Box::new(client) as Box<dyn Io>)
        }
        .boxed()
    }
}

struct Listener(tokio::sync::Mutex<mpsc::UnboundedReceiver<DuplexStream>>);

impl Accept for Listener {
    type Stream = DuplexStream;

    async fn next(&self) -> io::Result<(DuplexStream, Option<SocketAddr>)> {
        Ok((self.0.lock().await.recv().await.ok_or(io::ErrorKind::BrokenPipe)?, None))
    }
}

struct NoService;

#[async_trait]
impl LeaderService for NoService {
    async fn call(&self, _: Bytes) -> Result<Bytes, Error> {
        Err(Error::NotLeader)
    }
}

/// Three members with default times.
struct Cluster {
    members: Vec<Handle>,
    hosts: Arc<Mutex<Vec<Host>>>,
    _dir: tempfile::TempDir,
}

impl Cluster {
    async fn start(round_trip: Duration) -> Self {
        let (dir, hosts) = (tempfile::tempdir().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let initial = [0, 1, 2].map(|at| Member {
            id: at + 1,
            name: format!("m{at}"),
            peer_urls: vec![format!("http://127.0.0.1:{at}")],
            ..Member::default()
        });
        let starting = [0, 1, 2].map(|own| {
            let (accepted, listener) = mpsc::unbounded_channel();
            hosts.lock().push(Host { accepted, stalled_until: Instant::now(), has_power: true });
            let Member { id, name, peer_urls, .. } = initial[own].clone();
            let unused = SocketAddr::from(([127, 0, 0, 1], 0));
            let mut config = Config::new(id, &name, dir.path().join(&name), unused);
            (config.peer_urls, config.initial) = (peer_urls, initial.to_vec());
            config.environment.network =
                Some(Arc::new(Interface { own, hosts: hosts.clone(), round_trip }));
            let (listener, machine) = (Listener(listener.into()), Arc::new(Memory::default()));
            start_on(listener, config, machine, Arc::new(NoService), Shutdown::new())
        });
        let members = futures::future::try_join_all(starting).await.unwrap();
        wait_until("all follow a leader", || members.iter().all(|one| one.applied() > 0)).await;
        sleep(MS(3000)).await;
        Self { members, hosts, _dir: dir }
    }

    fn term(&self) -> u64 {
        self.members.iter().map(|member| member.status().term).max().unwrap()
    }

    /// Stalls the leader, and returns a follower.
    fn stall_leader(&self, time: Duration, has_power: bool) -> &Handle {
        let leader = self.members.iter().position(Handle::is_leader).unwrap();
        let host = &mut self.hosts.lock()[leader];
        (host.stalled_until, host.has_power) = (Instant::now() + time, has_power);
        &self.members[(leader + 1) % 3]
    }

    async fn write_and_read_everywhere(&self) {
        for member in &self.members {
            member.propose("value".into()).await.unwrap();
            member.read_index().await.unwrap();
            assert!(member.has_leader(MS(500)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_lasts_over_long_links_and_one_election_replaces_it() {
    let _simulated = stdx::simulated::begin(1);
    for round_trip in [60, 150, 300].map(MS) {
        let cluster = Cluster::start(round_trip).await;
        let term = cluster.term();
        sleep(MS(5000)).await;
        cluster.write_and_read_everywhere().await;
        assert_eq!(cluster.term(), term, "{round_trip:?}");
        let follower = cluster.stall_leader(MS(600_000), false);
        wait_until("another member leads", || follower.applied_term() > term).await;
        assert_eq!(cluster.term(), term + 1, "{round_trip:?}");
        futures::future::join_all(cluster.members.iter().map(Handle::kill)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_gets_slower_keeps_its_term() {
    let _simulated = stdx::simulated::begin(1);
    let cluster = Cluster::start(MS(0)).await;
    let term = cluster.term();
    for stall in [200, 1500, 100, 4000].map(MS) {
        cluster.stall_leader(stall, true);
        sleep(stall + MS(1000)).await;
        cluster.write_and_read_everywhere().await;
        assert_eq!(cluster.term(), term, "{stall:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_on_the_same_segment_is_replaced_in_a_fraction_of_a_second() {
    let _simulated = stdx::simulated::begin(1);
    for (has_power, virtual_time) in [(false, MS(300)), (true, MS(750))] {
        let cluster = Cluster::start(MS(0)).await;
        let term = cluster.term();
        let follower = cluster.stall_leader(MS(600_000), has_power);
        sleep(virtual_time).await;
        assert_eq!(follower.applied_term(), term + 1, "power: {has_power}");
    }
}

#[tokio::test(start_paused = true)]
async fn earlier_delays_do_not_prolong_an_undecided_election() {
    let _simulated = stdx::simulated::begin(1);
    let cluster = Cluster::start(MS(0)).await;
    cluster.stall_leader(MS(400), true);
    sleep(MS(1000)).await;
    let term = cluster.term();
    // Each follower votes for itself.
    for member in cluster.members.iter().filter(|member| !member.is_leader()) {
        member.components.replica.raft.trigger().elect(false).await.unwrap();
    }
    let follower = cluster.stall_leader(MS(600_000), false);
    sleep(MS(2000)).await;
    assert!(follower.applied_term() > term + 1);
}
