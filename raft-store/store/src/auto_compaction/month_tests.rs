//! One month of a cluster with 100 nodes, in virtual time, on the state machine: with a compaction
//! every five minutes, as under an API server, neither disk nor memory grows.
//!
//! The load is scaled down so that the test ends within seconds: a node renews its Lease every 50
//! minutes instead of every 10 seconds, and there is one Event in five minutes and one rollout per
//! hour. All 8,640 compactions run, and several hundred times as much is written as the cluster
//! holds at any time.

use consensus::{Entry, Payload, StateMachine};
use prost::Message as _;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};

use super::*;
use crate::{Config, auth::Tokens, state_machine::Machine};

const NODES: u64 = 100;
/// A round is five minutes.
const ROUNDS_PER_HOUR: u64 = 12;
const ROUNDS_PER_DAY: u64 = 24 * ROUNDS_PER_HOUR;
const DAYS: u64 = 30;
/// Lower limit of the bytes written per day.
const BYTES_PER_DAY: i64 = 288 * 11 * 400;
/// Pods of the Deployment that is rolled out.
const PODS: u64 = 3;

/// A member's state machine in a temporary directory.
struct Member {
    machine: Arc<Machine>,
    _dir: tempfile::TempDir,
    index: u64,
    random: u64,
}

impl Member {
    fn open() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listen = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let config = Config::new("m", dir.path().to_owned(), listen);
        let machine = Machine::open(&config, Tokens::new("", Duration::ZERO).unwrap()).unwrap();
        Self { machine: Arc::new(machine), _dir: dir, index: 0, random: 1 }
    }

    fn apply(&mut self, requests: Vec<InternalRaftRequest>) {
        let entries = requests.into_iter().map(|request| {
            self.index += 1;
            let payload = Payload::Normal(request.encode_to_vec().into());
            Entry { index: self.index, term: 1, payload }
        });
        let entries = entries.collect();
        self.machine.apply(entries, "applied".into()).unwrap();
    }

    fn put(&mut self, key: String) -> InternalRaftRequest {
        // About as long as a Lease, and incompressible.
        let value: Vec<u8> = (0..50)
            .flat_map(|_| {
                self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                self.random.to_be_bytes()
            })
            .collect();
        let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }
    }

    /// Writes the cluster's changes of five minutes.
    fn round(&mut self, round: u64) {
        let mut requests = Vec::new();
        for node in (0..NODES).filter(|node| node % 10 == round % 10) {
            requests.push(self.put(format!("/registry/leases/kube-node-lease/node-{node}")));
        }
        let event = |round: u64| format!("/registry/events/default/web.{round}");
        requests.push(self.put(event(round)));
        requests.extend(round.checked_sub(ROUNDS_PER_HOUR).map(|old| delete(event(old))));
        if round.is_multiple_of(ROUNDS_PER_HOUR) {
            let pod = |round: u64, at: u64| format!("/registry/pods/default/web-{round}-{at}");
            let replicas = |round: u64| format!("/registry/replicasets/default/web-{round}");
            requests.push(self.put(replicas(round)));
            requests.extend((0..PODS).map(|at| self.put(pod(round, at))));
            if let Some(old) = round.checked_sub(ROUNDS_PER_HOUR) {
                requests.push(delete(replicas(old)));
                requests.extend((0..PODS).map(|at| delete(pod(old, at))));
            }
        }
        self.apply(requests);
    }

    /// Flushes and measures the state.
    fn size(&self) -> Size {
        let state = self.machine.current.load();
        state.disk.flush().unwrap();
        let mut size = Size { keys: 0, versions: 0, bytes: 0 };
        state.index.visit_newest(|_, _| size.keys += 1);
        let count = |_, _, _: &[u8], _: &[u8]| {
            size.versions += 1;
            Ok(true)
        };
        state.disk.visit(0, count).unwrap();
        size.bytes = state.disk.sizes().0;
        size
    }
}

#[derive(Debug, Clone, Copy)]
struct Size {
    keys: usize,
    versions: usize,
    bytes: i64,
}

fn delete(key: String) -> InternalRaftRequest {
    let delete_range = Some(DeleteRangeRequest { key: key.into(), ..Default::default() });
    InternalRaftRequest { delete_range, ..InternalRaftRequest::default() }
}

mod slow {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn disk_and_memory_stay_flat_for_a_month() {
        let mut member = Member::open();
        let compactor = tokio::spawn(member.machine.clone().compact_in_background());
        let every = Duration::from_secs(300);
        let mut now = Instant::now();
        let mut schedule = Schedule::new(AutoCompaction::Periodic(every), now);
        let checks = every.as_secs() / schedule.check_interval().as_secs();
        let mut days = Vec::new();
        let mut compactions = 0;
        for round in 0..DAYS * ROUNDS_PER_DAY {
            member.round(round);
            for _ in 0..checks {
                now += schedule.check_interval();
                let Some(revision) = schedule.due(now, member.machine.current.load().revision())
                else {
                    continue;
                };
                member.apply(vec![compaction(revision)]);
                member.machine.wait_compacted(revision).await.unwrap();
                schedule.succeeded(now, revision);
                compactions += 1;
            }
            if round.is_multiple_of(ROUNDS_PER_HOUR) {
                // A full memtable would be flushed too, and reading past removed versions in it is
                // slow.
                member.machine.current.load().disk.flush().unwrap();
            }
            if (round + 1).is_multiple_of(ROUNDS_PER_DAY) {
                days.push(member.size());
            }
        }
        compactor.abort();
        assert!(compactions > DAYS * ROUNDS_PER_DAY - ROUNDS_PER_HOUR, "{compactions} compactions");
        let (first, later) = days.split_first().unwrap();
        for day in later {
            assert!(day.keys <= first.keys + 20, "{days:?}");
            assert!(day.versions <= first.versions + 40, "{days:?}");
            assert!(day.bytes < BYTES_PER_DAY, "{days:?}");
        }
    }
}
