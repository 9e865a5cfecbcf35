//! Schedule of faults, derived from the seed before the run.

use std::fmt;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

pub(crate) const INITIAL_MEMBERS: usize = 3;
/// Members that may exist in the course of a run, removed ones included.
pub(crate) const MAX_MEMBERS: usize = 5;
/// Virtual time before the first fault.
const FIRST_FAULT_MS: u64 = 400;
/// Every seed of so many has a [`Procedure`].
const PROCEDURE_INTERVAL: u64 = 5;

/// A fault of several steps, each of which waits for the one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Procedure {
    /// Two members in turn are replaced at their addresses.
    Replace { first: usize },
    /// A member starts on an empty disk, with its usual flags or as one that `joins`, and is then replaced. In an
    /// `outage`, the only other member that runs lacks acknowledged writes.
    Wipe { member: usize, joins: bool, outage: bool },
    /// The leader loses power some milliseconds `after` the first entry of a change of voters.
    CrashInChange { adds: bool, after: u64 },
    /// One member continues alone and keeps the flag for it. The others return, and are then replaced.
    ForceNewCluster { times: u32 },
    /// All links are slow from the start, and nothing fails.
    LongRoundTrip { millis: u64 },
}

/// Target of a fault, determined when the fault happens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Leader,
    /// One of the followers, by number.
    Follower(usize),
}

/// A fault, or an action of an operator. Times are in virtual milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The process is killed, and started again later.
    Kill {
        target: Target,
        down: u64,
    },
    /// The process is shut down, and started again later.
    Restart {
        target: Target,
        down: u64,
    },
    /// The host loses power, and the log all that was not synced.
    PowerLoss {
        target: Target,
        down: u64,
    },
    TotalPowerLoss {
        down: u64,
    },
    /// The host is cut off.
    Isolate {
        target: Target,
        lasts: u64,
    },
    /// The host is cut off in one direction.
    OneWay {
        target: Target,
        inbound: bool,
        lasts: u64,
    },
    /// The link between two members is cut.
    Split {
        one: usize,
        other: usize,
        lasts: u64,
    },
    /// All links are slow and lose packets, `loss` in a thousand.
    DegradedNetwork {
        delay: u64,
        loss: u32,
        lasts: u64,
    },
    /// All connections between two members are reset.
    Reset {
        one: usize,
        other: usize,
    },
    /// The process does not run.
    Pause {
        target: Target,
        lasts: u64,
    },
    /// Syncs of the log take `by` longer.
    SlowDisk {
        target: Target,
        by: u64,
        lasts: u64,
    },
    DiskError {
        target: Target,
        down: u64,
    },
    Transfer {
        to: usize,
    },
    Add,
    Remove {
        target: Target,
    },
    /// A member compacts its log.
    CompactLog {
        target: Target,
    },
    /// The store compacts all but the last revisions.
    CompactKeys {
        keep: i64,
    },
}

/// A fault at a virtual time in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    pub(crate) at: u64,
    pub(crate) fault: Fault,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6} ms {:?}", self.at, self.fault)
    }
}

/// Everything that is determined before a run.
#[derive(Debug, Clone, PartialEq)]
pub struct Schedule {
    /// Members that found the cluster; the others join it.
    pub(crate) founders: usize,
    pub(crate) procedure: Option<Procedure>,
    /// Faults in the order of their times. With a procedure, these count from its last step.
    pub events: Vec<Event>,
    /// Speed of each member's clock, as a multiple of true time.
    pub rates: Vec<f64>,
    pub keep_entries: u64,
    /// End of the time with faults, in virtual milliseconds.
    pub end: u64,
}

impl Schedule {
    /// Derives the schedule with faults up to `end`.
    pub fn of(seed: u64, lasts: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed ^ 0x7363_6865_6475_6c65);
        let skew = *pick(&mut random, &[0.0, 0.0, 0.02, 0.25]);
        let rates = (0..MAX_MEMBERS).map(|_| 1.0 + skew * random.random_range(-0.8..1.0)).collect();
        let keep_entries = *pick(&mut random, &[10, 40, 1000]);
        // Some runs repeat one kind of fault, some combine a few, and most have all kinds.
        let pause = *pick(&mut random, &[150, 400, 900]);
        let kinds: Vec<u32> = match random.random_range(0..4) {
            0 => vec![random.random_range(0..FAULT_KINDS)],
            1 => (0..3).map(|_| random.random_range(0..FAULT_KINDS)).collect(),
            _ => (0..FAULT_KINDS).collect(),
        };
        let mut events = Vec::new();
        let mut at = FIRST_FAULT_MS;
        while at < lasts {
            let kind = *pick(&mut random, &kinds);
            events.push(Event { at, fault: fault(&mut random, kind) });
            at += random.random_range(pause / 3..pause * 2);
        }
        let founders = INITIAL_MEMBERS;
        let mut schedule =
            Self { founders, procedure: None, events, rates, keep_entries, end: lasts };
        if (seed + 1).is_multiple_of(PROCEDURE_INTERVAL) {
            schedule.add_procedure(&mut random, seed / PROCEDURE_INTERVAL);
        }
        schedule
    }

    /// Gives most of the run to a procedure, which alone changes the membership.
    fn add_procedure(&mut self, random: &mut StdRng, number: u64) {
        self.founders = *pick(random, &[1, INITIAL_MEMBERS]);
        let member = *pick(random, &[0, 0, 1, 2]);
        self.end /= 4;
        self.procedure = Some(match number % 5 {
            0 => {
                self.keep_entries = *pick(random, &[40, 10_000, 10_000]);
                Procedure::Replace { first: member }
            }
            1 => Procedure::Wipe { member, joins: random.random(), outage: random.random() },
            2 => {
                Procedure::CrashInChange { adds: random.random(), after: random.random_range(0..8) }
            }
            3 => {
                self.end = 0;
                Procedure::ForceNewCluster { times: random.random_range(1..=2) }
            }
            _ => {
                self.end = 0;
                Procedure::LongRoundTrip { millis: *pick(random, &[60, 100, 150, 220, 300]) }
            }
        });
        self.events.iter_mut().for_each(|event| event.at -= FIRST_FAULT_MS);
        self.events.retain(|event| {
            event.at < self.end && !matches!(event.fault, Fault::Add | Fault::Remove { .. })
        });
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "clocks {:.3?}, {} entries kept", self.rates, self.keep_entries)?;
        if let Some(procedure) = self.procedure {
            writeln!(f, "{procedure:?}, {} founders", self.founders)?;
        }
        self.events.iter().try_for_each(|event| writeln!(f, "{event}"))
    }
}

fn pick<'a, T>(random: &mut StdRng, from: &'a [T]) -> &'a T {
    &from[random.random_range(0..from.len())]
}

const FAULT_KINDS: u32 = 17;

fn fault(random: &mut StdRng, kind: u32) -> Fault {
    let target = match random.random_range(0..3) {
        0 => Target::Follower(random.random_range(0..MAX_MEMBERS)),
        _ => Target::Leader,
    };
    let (one, other) = (random.random_range(0..MAX_MEMBERS), random.random_range(0..MAX_MEMBERS));
    let down = random.random_range(1..1500);
    let lasts = random.random_range(20..2500);
    match kind {
        0 => Fault::Kill { target, down },
        1 => Fault::Restart { target, down },
        2 => Fault::PowerLoss { target, down },
        3 => Fault::TotalPowerLoss { down },
        4 => Fault::Isolate { target, lasts },
        5 => Fault::OneWay { target, inbound: random.random(), lasts },
        6 => Fault::Split { one, other, lasts },
        7 => {
            let delay = random.random_range(2..120);
            Fault::DegradedNetwork { delay, loss: random.random_range(0..60), lasts }
        }
        8 => Fault::Reset { one, other },
        9 => Fault::Pause { target, lasts },
        10 => Fault::SlowDisk { target, by: random.random_range(5..500), lasts },
        11 => Fault::DiskError { target, down },
        12 => Fault::Transfer { to: one },
        13 => Fault::Add,
        14 => Fault::Remove { target },
        15 => Fault::CompactLog { target },
        _ => Fault::CompactKeys { keep: random.random_range(0..30) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_depends_on_its_seed_alone() {
        assert_eq!(Schedule::of(5, 4000), Schedule::of(5, 4000));
        assert_ne!(Schedule::of(5, 4000), Schedule::of(6, 4000));
    }

    #[test]
    fn every_kind_of_fault_is_scheduled() {
        let mut kinds: Vec<String> = (0..200)
            .flat_map(|seed| Schedule::of(seed, 4000).events)
            .map(|event| format!("{:?}", event.fault))
            .map(|text| text.split([' ', '{']).next().unwrap_or_default().to_owned())
            .collect();
        kinds.sort();
        kinds.dedup();
        assert_eq!(kinds.len(), FAULT_KINDS as usize, "{kinds:?}");
    }
}
