//! Fuzzing of decoders with mutated valid encodings: changed bits, bytes, numbers and lengths.
//! Crates that decode data from disk or network have a table of [`Target`]s in their unit tests.
//! `cargo test` runs each for a short time with a fixed seed, `make fuzz` for a long time with
//! random ones.
//!
//! A decoder must return an error for invalid input. It must not panic (also by overflow, which
//! tests check), allocate memory out of proportion to its input, or loop forever.

mod mutate;

use std::{
    env,
    io::Write,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::{Duration, Instant},
};

use mutate::Mutator;

/// Bytes that a decoder may allocate for any input.
const MEMORY: u64 = 1 << 20;
/// Additional bytes that it may allocate for each byte of input.
const MEMORY_PER_BYTE: u64 = 256;
/// Timeout for one input in a long run. Short runs have none.
const INPUT_TIMEOUT: Duration = Duration::from_secs(10);

/// Environment variable with the name of the only target to run.
const TARGET: &str = "FUZZ_TARGET";
/// Environment variable with the seconds for each target.
const SECONDS: &str = "FUZZ_SECONDS";

/// A decoder under test.
pub struct Target {
    /// Name for `make fuzz TARGET=…`.
    pub name: &'static str,
    /// Valid encodings, from which inputs are mutated.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Decodes an input. Panics if the value is wrong, such as one that changes when it is encoded
    /// and decoded again.
    pub decode: fn(&[u8]) -> Outcome,
    /// Regression inputs.
    pub found: &'static [&'static [u8]],
    /// Number of inputs in a short run.
    pub rounds: usize,
}

/// Result of decoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The input is valid.
    Taken,
    /// The input was rejected with an error.
    Refused,
}

impl<T, E> From<&Result<T, E>> for Outcome {
    fn from(result: &Result<T, E>) -> Self {
        if result.is_ok() { Self::Taken } else { Self::Refused }
    }
}

impl<T> From<&Option<T>> for Outcome {
    fn from(value: &Option<T>) -> Self {
        if value.is_some() { Self::Taken } else { Self::Refused }
    }
}

/// Runs all targets of a table, or the one that `FUZZ_TARGET` names.
pub fn run(targets: &[Target]) {
    let only = env::var(TARGET).ok().filter(|name| !name.is_empty());
    let seconds = env::var(SECONDS).ok().filter(|text| !text.is_empty());
    let seconds = seconds.map(|text| text.parse().expect("FUZZ_SECONDS is a number"));
    for target in targets {
        if only.as_deref().is_some_and(|only| only != target.name) {
            continue;
        }
        match seconds {
            None => short(target),
            Some(seconds) => long(target, Duration::from_secs(seconds)),
        }
    }
}

/// Runs a target with a fixed seed.
fn short(target: &Target) {
    let mut mutator = Mutator::new(seed(target.name), (target.seeds)());
    let mut taken = 0;
    begin(target, &mutator);
    for _ in 0..target.rounds {
        let input = mutator.next_input();
        if try_one(target, &input) == Outcome::Taken {
            taken += 1;
            mutator.keep(input);
        }
    }
    let name = target.name;
    // Otherwise the decoder validates nothing, or the mutations change nothing.
    assert!(taken < target.rounds, "{name}: nothing was refused of {} inputs", target.rounds);
}

/// Runs a target with random seeds for `time`.
fn long(target: &Target, time: Duration) {
    let start = Instant::now();
    let first: u64 = rand::random();
    let mut mutator = Mutator::new(first, (target.seeds)());
    begin(target, &mutator);
    let (mut tried, mut taken, mut slowest) = (0_u64, 0_u64, Duration::ZERO);
    let current = Current::watched(target.name);
    while start.elapsed() < time {
        let input = mutator.next_input();
        current.set(Some(&input));
        let begun = Instant::now();
        let outcome = try_one(target, &input);
        slowest = slowest.max(begun.elapsed());
        tried += 1;
        if outcome == Outcome::Taken {
            taken += 1;
            mutator.keep(input);
        }
    }
    current.set(None);
    let name = target.name;
    say(&format!("{name}: {tried} inputs, {taken} taken, slowest {slowest:?}, seed {first}"));
}

/// Checks that valid encodings are accepted and that regression inputs no longer fail.
fn begin(target: &Target, mutator: &Mutator) {
    for seed in mutator.seeds() {
        // Lazily initialized statics must not count as memory of an input.
        (target.decode)(seed);
        let outcome = try_one(target, seed);
        assert_eq!(outcome, Outcome::Taken, "{}: {}", target.name, hex::encode(seed));
    }
    for input in target.found {
        try_one(target, input);
    }
}

fn try_one(target: &Target, input: &[u8]) -> Outcome {
    let mut outcome = None;
    let memory = allocation_counter::measure(|| {
        outcome = catch_unwind(AssertUnwindSafe(|| (target.decode)(input))).ok();
    });
    let name = target.name;
    let Some(outcome) = outcome else { panic!("{name} panics: {}", hex::encode(input)) };
    let limit = MEMORY + MEMORY_PER_BYTE * input.len() as u64;
    let most = memory.bytes_max;
    assert!(most <= limit, "{name} takes {most} bytes of memory: {}", hex::encode(input));
    outcome
}

/// Seed derived from a name.
fn seed(name: &str) -> u64 {
    name.bytes().fold(7, |seed, byte| seed * 31 % 1_000_000_007 + u64::from(byte))
}

/// Current input and its start time. A watchdog thread aborts the process if an input exceeds
/// [`INPUT_TIMEOUT`].
#[derive(Clone, Default)]
struct Current(Arc<Mutex<Option<Trial>>>);

/// Input and its start time.
type Trial = (Vec<u8>, Instant);

impl Current {
    fn watched(name: &'static str) -> Self {
        let current = Self::default();
        let watched = current.clone();
        thread::spawn(move || {
            loop {
                thread::park_timeout(INPUT_TIMEOUT / 10);
                if let Some((input, since)) = watched.get()
                    && since.elapsed() > INPUT_TIMEOUT
                {
                    say(&format!("{name} does not end: {}", hex::encode(input)));
                    std::process::exit(1);
                }
            }
        });
        current
    }

    fn get(&self) -> Option<Trial> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, input: Option<&[u8]>) {
        let now = input.map(|input| (input.to_vec(), Instant::now()));
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = now;
    }
}

fn say(text: &str) {
    writeln!(std::io::stderr(), "{text}").expect("stderr can be written");
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH_AND_BYTES: Target = Target {
        name: "length-and-bytes",
        seeds: || vec![vec![3, b'a', b'b', b'c'], vec![0]],
        decode: |input| match input.split_first() {
            Some((length, rest)) if usize::from(*length) == rest.len() => Outcome::Taken,
            _ => Outcome::Refused,
        },
        found: &[&[255]],
        rounds: 500,
    };

    fn breaks(target: Target) -> bool {
        catch_unwind(|| short(&target)).is_err()
    }

    #[test]
    fn correct_decoder_passes() {
        short(&LENGTH_AND_BYTES);
    }

    #[test]
    fn panics_memory_and_missing_validation_are_detected() {
        let panics = |input: &[u8]| Outcome::from(&input.get(usize::from(input[0])).map(|_| ()));
        assert!(breaks(Target { decode: panics, ..LENGTH_AND_BYTES }));
        let greedy = |input: &[u8]| {
            let bytes = vec![0_u8; usize::from(input.first().copied().unwrap_or(0)) << 16];
            if bytes.len() > 1 << 20 { Outcome::Refused } else { Outcome::Taken }
        };
        assert!(breaks(Target { decode: greedy, ..LENGTH_AND_BYTES }));
        assert!(breaks(Target { decode: |_| Outcome::Taken, ..LENGTH_AND_BYTES }));
        assert!(breaks(Target { decode: |_| Outcome::Refused, ..LENGTH_AND_BYTES }));
    }
}
