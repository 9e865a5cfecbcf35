//! A simulated cluster: members, clients and network, advanced together in steps of one virtual
//! millisecond.

mod faults;
mod observation;
mod operator;
mod procedures;
mod recovery;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::PathBuf,
};

use consensus::Environment;
use store::Initial;

use crate::{
    clients::{Clients, Endpoint, Endpoints},
    disk::Disk,
    evidence::{Evidence, Recorder},
    member::Member,
    net::{Net, port},
    schedule::{Event, Schedule},
};
use faults::Undo;

const OBSERVATION_INTERVAL_MS: u64 = 2;

pub(crate) struct Cluster {
    seed: u64,
    now: u64,
    schedule: Schedule,
    dir: tempfile::TempDir,
    net: Net,
    members: Vec<Member>,
    endpoints: Endpoints,
    clients: Clients,
    recorder: Recorder,
    /// Ends of current faults, by time and number.
    undo: BTreeMap<(u64, u64), Undo>,
    undos: u64,
    /// Log of events, for reports on failed runs.
    log: Vec<String>,
    /// Terms and leaders that were already recorded.
    new_leaders: BTreeSet<(u64, u64)>,
    /// Last committed index that was recorded, by member.
    committed: BTreeMap<usize, u64>,
    /// Members that are being removed.
    leaving: BTreeSet<usize>,
    /// Members that must not be started: they were removed, or an operator has taken them down.
    disabled: BTreeSet<usize>,
    /// Members with another history than the cluster's. They have no clients and aren't observed.
    excluded: BTreeSet<usize>,
    /// Reasons why members have exited, until their next start.
    exits: BTreeMap<usize, String>,
    /// Faults that have yet to happen.
    events: VecDeque<Event>,
    /// End of the time with faults.
    faults_end: u64,
}

impl Cluster {
    /// Starts the members and clients of a new cluster.
    pub(crate) fn new(seed: u64, schedule: Schedule) -> Self {
        let (net, recorder, endpoints) = (Net::new(seed), Recorder::default(), Endpoints::new());
        let dir = scratch(seed);
        let clients = Clients::start(seed, &endpoints, &recorder);
        recorder.with(|evidence| {
            evidence.fastest_clock = schedule.rates.iter().copied().fold(1.0, f64::max);
        });
        let mut world = Self {
            seed,
            now: 0,
            schedule,
            dir,
            net,
            members: Vec::new(),
            endpoints,
            clients,
            recorder,
            undo: BTreeMap::new(),
            undos: 0,
            log: Vec::new(),
            new_leaders: BTreeSet::new(),
            committed: BTreeMap::new(),
            leaving: BTreeSet::new(),
            disabled: BTreeSet::new(),
            excluded: BTreeSet::new(),
            exits: BTreeMap::new(),
            events: VecDeque::new(),
            faults_end: 0,
        };
        for at in 0..world.schedule.founders {
            world.prepare(at, Initial::New);
        }
        for at in 0..world.schedule.founders {
            world.start(at);
        }
        world
    }

    /// Runs the whole schedule. Returns the observations and the log of events.
    pub(crate) fn run(mut self) -> (Evidence, Vec<String>) {
        match self.schedule.procedure {
            Some(procedure) => self.perform(procedure).unwrap_or_else(|what| self.fail(what)),
            None => self.begin_faults(),
        }
        while self.now < self.faults_end {
            self.step();
        }
        self.heal_all();
        self.recover();
        let log = std::mem::take(&mut self.log);
        (self.recorder.take(), log)
    }

    /// Starts the scheduled faults, whose times count from now.
    fn begin_faults(&mut self) {
        let events = self.schedule.events.iter();
        self.events = events.map(|event| Event { at: self.now + event.at, ..*event }).collect();
        self.faults_end = self.now + self.schedule.end;
    }

    /// Advances the simulation by one millisecond.
    fn step(&mut self) {
        while let Some(event) = self.events.front().copied().filter(|event| event.at <= self.now) {
            self.events.pop_front();
            self.inject(event.fault);
        }
        self.now += 1;
        let now = self.now;
        self.recorder.with(|evidence| evidence.now = now);
        while let Some(entry) = self.undo.first_entry().filter(|entry| entry.key().0 <= now) {
            let undo = entry.remove();
            self.undo(undo);
        }
        self.net.advance(now);
        for member in &self.members {
            member.run(now);
        }
        self.clients.run(now);
        self.reap_exited();
        if now.is_multiple_of(OBSERVATION_INTERVAL_MS) {
            self.observe();
        }
    }

    fn log_event(&mut self, what: &str) {
        self.log.push(format!("{:>6} ms {what}", self.now));
    }

    /// Prepares a member with an empty disk, in place of an earlier one, without starting it.
    fn prepare(&mut self, at: usize, state: Initial) {
        let name = |at: usize| format!("m{at}");
        let disk = Disk::new(at, self.seed ^ (at as u64 + 1) << 40, self.recorder.clone());
        let listen = std::net::SocketAddr::from(([127, 0, 0, 1], port(at)));
        let known = match state {
            Initial::New => self.schedule.founders,
            Initial::Existing => self.members.len().max(at + 1),
        };
        let dir = self.dir.path().join(format!("m{at}-{}", self.now));
        let config = store::Config {
            peer_urls: peer_urls(at),
            initial: (0..known).map(|at| (name(at), peer_urls(at))).collect(),
            state,
            keep_entries: self.schedule.keep_entries,
            strict_reconfig_check: false,
            ring_bytes: 16 << 10,
            cache_bytes: 64 << 10,
            environment: Environment {
                network: Some(self.net.of(at)),
                disk: Some(std::sync::Arc::new(disk.clone())),
            },
            ..store::Config::new(&name(at), dir, listen)
        };
        let member = Member::new(config, disk, at, self.schedule.rates[at]);
        match self.members.get_mut(at) {
            Some(earlier) => *earlier = member,
            None => self.members.push(member),
        }
        self.committed.remove(&at);
        self.excluded.remove(&at);
    }

    /// Keeps a member out of the evidence until it is replaced.
    fn exclude(&mut self, at: usize) {
        self.excluded.insert(at);
        self.members[at].disk.stop_recording();
    }

    fn kill(&mut self, at: usize) {
        self.net.kill(at);
        self.endpoints.set(at, None);
        self.members[at].crash();
    }

    fn start(&mut self, at: usize) {
        self.exits.remove(&at);
        self.members[at].start(&self.net, self.now);
    }

    /// Removes members whose process has ended, and gives clients access to those that have
    /// started.
    fn reap_exited(&mut self) {
        for at in 0..self.members.len() {
            let member = &self.members[at];
            if let Some(why) = member.ended() {
                self.log_event(&format!("m{at} has ended: {why}"));
                let lost = self.members[at].disk.is_failing();
                self.kill(at);
                if lost {
                    self.members[at].disk.lose_power();
                }
                if why.contains("permanently removed") {
                    self.disabled.insert(at);
                }
                if !lost && why.contains("the core has stopped") {
                    self.fail(format!("Raft panicked in m{at}"));
                }
                self.exits.insert(at, why);
            } else if self.endpoints.get(at).is_none()
                && !self.excluded.contains(&at)
                && let (Some(store), Some(runtime)) = (member.handle(), member.runtime())
            {
                self.endpoints.set(at, Some(Endpoint { runtime, store }));
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for at in 0..self.members.len() {
            self.endpoints.set(at, None);
        }
        self.members.clear();
    }
}

fn peer_urls(at: usize) -> Vec<String> {
    vec![format!("http://m{at}:{}", port(at))]
}

/// Returns a directory for this run: in memory if possible, because the states are in real
/// RocksDBs.
fn scratch(seed: u64) -> tempfile::TempDir {
    let memory = PathBuf::from("/dev/shm");
    let base = if memory.is_dir() { memory } else { std::env::temp_dir() };
    tempfile::TempDir::with_prefix_in(format!("trireme-simulation-{seed}-"), base)
        .expect("a temporary directory")
}
