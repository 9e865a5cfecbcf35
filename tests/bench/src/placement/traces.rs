//! Synthetic traces. A change of one makes figures incomparable, so none is changed to suit a scheduler.

use rand::{RngExt, SeedableRng, rngs::Xoshiro256PlusPlus, seq::index::sample};
use std::time::Duration;

/// Work for nodes with four CPUs each. Times count from the start of the trace.
#[derive(Default)]
pub(super) struct Trace {
    pub nodes: usize,
    /// In the order of their arrival.
    pub tasks: Vec<Task>,
    /// Sizes of the gangs.
    pub gangs: Vec<usize>,
    pub data_sets: Vec<DataSet>,
    /// Whether Pods prefer the nodes of their data by node affinity.
    pub has_node_affinity: bool,
}

/// One Pod.
#[derive(Clone, Default)]
pub(super) struct Task {
    pub arrival: Duration,
    pub milli_cpu: u32,
    /// Absent if it never ends.
    pub duration: Option<Duration>,
    pub deadline: Option<Duration>,
    pub gang: Option<usize>,
    pub data_set: Option<usize>,
}

pub(super) struct DataSet {
    pub gibibytes: u32,
    pub nodes: Vec<usize>,
}

/// Two nodes with one Pod each, whose requests say nothing about their use.
pub(super) struct Neighbours {
    pub stressed_node: usize,
    pub milli_cpu: [u32; 2],
}

fn generator() -> Xoshiro256PlusPlus {
    Xoshiro256PlusPlus::seed_from_u64(1)
}

/// 400 gangs of 2 to 32 Pods, which all fit on 1,000 nodes.
pub(super) fn gangs() -> Trace {
    let mut random = generator();
    let gangs: Vec<usize> = (0..400).map(|_| 1 << random.random_range(1..=5)).collect();
    let members = |(gang, size): (usize, &usize)| {
        vec![Task { milli_cpu: 500, gang: Some(gang), ..Task::default() }; *size]
    };
    Trace {
        nodes: 1000,
        tasks: gangs.iter().enumerate().flat_map(members).collect(),
        gangs,
        ..Trace::default()
    }
}

/// Three bursts of 90 Pods, 15 s apart, that use 90 % of 10 nodes on average. Each may wait for 2 to 20 s.
pub(super) fn deadlines() -> Trace {
    let mut random = generator();
    let task = |number: u64| {
        let arrival = Duration::from_millis(number / 90 * 15_000 + number % 90 * 10);
        let duration = Duration::from_secs(random.random_range(1..=5));
        let deadline = Some(arrival + duration + Duration::from_secs(random.random_range(2..=20)));
        let milli_cpu = [1000, 1000, 2000, 4000][random.random_range(0..4)];
        Task { arrival, milli_cpu, duration: Some(duration), deadline, ..Task::default() }
    };
    Trace { nodes: 10, tasks: (0..270).map(task).collect(), ..Trace::default() }
}

/// 600 Pods that use two thirds of 30 nodes. Each reads one of 60 data sets with three replicas; some are popular.
pub(super) fn locality() -> Trace {
    let (mut random, nodes) = (generator(), 30);
    let data_set = |_| DataSet {
        gibibytes: random.random_range(1..=20),
        nodes: sample(&mut random, nodes, 3).into_vec(),
    };
    let data_sets: Vec<_> = (0..60).map(data_set).collect();
    let task = |number: u64| Task {
        arrival: Duration::from_millis(number * 25),
        milli_cpu: 1000,
        duration: Some(Duration::from_secs(random.random_range(1..=3))),
        data_set: Some((random.random::<f64>().powi(2) * data_sets.len() as f64) as usize),
        ..Task::default()
    };
    Trace { nodes, tasks: (0..600).map(task).collect(), data_sets, ..Trace::default() }
}

pub(super) fn neighbours() -> Vec<Neighbours> {
    let mut random = generator();
    let round = |_| Neighbours {
        stressed_node: random.random_range(0..2),
        milli_cpu: [(); 2].map(|()| random.random_range(100..=600)),
    };
    (0..6).map(round).collect()
}
