//! Elections among four machines in virtual time.

use super::*;

const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
const NAMES: [&str; 4] = ["a", "b", "c", "d"];

struct Network {
    start: Instant,
    millis: u64,
    elections: Vec<Election>,
    /// Side of the partition, for each machine.
    sides: [u64; 4],
    stopped: Option<usize>,
    outranked: Option<usize>,
    kernel_responds: bool,
    in_flight: Vec<(usize, Claim)>,
    /// The machine in the cache of a client on side 0.
    cached: Option<usize>,
}

impl Network {
    /// A settled network, and its holder.
    fn new() -> (Self, usize) {
        let start = Instant::now();
        let election = |name| Election::new(ADDRESS, Local { name, now: start, unix_nanos: 0 });
        let mut network = Self {
            start,
            millis: 0,
            elections: NAMES.map(election).into(),
            sides: [0; 4],
            stopped: None,
            outranked: None,
            kernel_responds: false,
            in_flight: Vec::new(),
            cached: None,
        };
        let holder = network.holder_after(500);
        (network, holder)
    }

    fn local(&self, machine: usize) -> Local<'static> {
        let now = self.start + Duration::from_millis(self.millis);
        Local { name: NAMES[machine], now, unix_nanos: self.millis.into() }
    }

    fn step(&mut self, machine: usize, arrived: &[(usize, Claim)]) {
        let local = self.local(machine);
        let election = &mut self.elections[machine];
        for &(from, claim) in arrived {
            if from != machine && self.sides[from] == self.sides[machine] {
                let peer = Peer { name: NAMES[from], is_outranked: self.outranked == Some(from) };
                self.in_flight
                    .extend(election.receive(claim, peer, local).map(|one| (machine, one)));
            }
        }
        for action in election.tick(local, self.millis % 50 == machine as u64 * 11) {
            match action {
                Action::Send(claim) => self.in_flight.push((machine, claim)),
                Action::Announce if self.sides[machine] == 0 => self.cached = Some(machine),
                Action::Probe(host) if self.kernel_responds => {
                    election.host_responded(host, local.now)
                }
                _ => {}
            }
        }
    }

    /// Lets time pass; returns the holders on side 0.
    fn run(&mut self, millis: u64) -> Vec<usize> {
        let running: Vec<usize> = (0..4).filter(|one| self.stopped != Some(*one)).collect();
        for _ in 0..millis {
            self.millis += 1;
            let arrived = std::mem::take(&mut self.in_flight);
            running.iter().for_each(|&machine| self.step(machine, &arrived));
        }
        running
            .into_iter()
            .filter(|&one| self.sides[one] == 0 && self.elections[one].is_holder())
            .collect()
    }

    #[track_caller]
    fn holder_after(&mut self, millis: u64) -> usize {
        let holders = self.run(millis);
        assert_eq!(holders, Vec::from_iter(self.cached));
        holders[0]
    }

    fn pause(&mut self, holder: usize) {
        self.in_flight
            .push((holder, Claim::Pause { grace: Duration::from_secs(5), host: ADDRESS }));
        (self.stopped, self.kernel_responds) = (Some(holder), true);
    }

    fn restart(&mut self, machine: usize) {
        self.elections[machine] = Election::new(ADDRESS, self.local(machine));
        self.stopped = None;
    }
}

#[test]
fn the_address_of_a_dead_holder_moves_in_230_ms_and_does_not_move_back() {
    let (mut network, mut holder) = Network::new();
    for phase in 0..50 {
        network.stopped = Some(holder);
        let next = network.holder_after(230);
        network.restart(holder);
        assert_eq!(network.holder_after(500 + phase), next);
        holder = next;
    }
}

#[test]
fn a_machine_that_was_cut_off_yields() {
    for machine in 0..4 {
        let (mut network, _) = Network::new();
        network.sides[machine] = 1;
        let holder = network.holder_after(1000);
        network.sides[machine] = 0;
        assert_eq!(network.holder_after(60), holder);
    }
}

#[test]
fn a_frozen_holder_yields_to_an_unconfirmed_successor() {
    let (mut network, frozen) = Network::new();
    network.sides[(frozen + 1) % 4] = 1;
    network.sides[(frozen + 2) % 4] = 1;
    network.stopped = Some(frozen);
    let next = network.holder_after(1000);
    let now = network.local(frozen).now;
    network.elections[frozen].stalled(Duration::from_secs(1), now);
    network.stopped = None;
    assert_eq!(network.holder_after(60), next);
}

#[test]
fn every_partition_ends_with_one_holder_in_the_clients_cache() {
    let (mut network, _) = Network::new();
    for round in 0..256 {
        network.sides = [0, 2, 4, 6].map(|shift| (round >> shift) & 3);
        network.run(150 + round);
        network.sides = [0; 4];
        network.holder_after(300);
    }
}

#[test]
fn an_outranked_holder_loses_the_address_and_is_the_last_resort() {
    let (mut network, first) = Network::new();
    network.outranked = Some(first);
    assert_ne!(network.holder_after(300), first);
    network.sides = [1; 4];
    network.sides[first] = 0;
    assert_eq!(network.holder_after(300), first);
}

#[test]
fn a_released_address_moves_without_the_timeout() {
    let (mut network, first) = Network::new();
    network.in_flight.push((first, Claim::Release));
    network.stopped = Some(first);
    assert_ne!(network.holder_after(55), first);
}

#[test]
fn an_address_waits_for_a_restart_while_the_kernel_responds_and_the_grace_lasts() {
    let (mut network, first) = Network::new();
    network.pause(first);
    assert!(network.run(4000).is_empty());
    network.restart(first);
    assert_eq!(network.holder_after(2000), first);
    network.pause(first);
    let second = network.holder_after(5230);
    network.restart(first);
    network.pause(second);
    network.kernel_responds = false;
    assert_ne!(network.holder_after(230), second);
}
