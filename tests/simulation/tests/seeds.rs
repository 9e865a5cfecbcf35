//! Simulates many seeds. `make test` runs the first ones, and `make sim` any number.
//!
//! Environment variables: `SEEDS` is the number of seeds, `FROM` the first one, and `LASTS` the
//! virtual time with faults, in milliseconds.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

/// Default number of seeds, which covers each procedure once. One takes about two seconds of a core.
const DEFAULT_SEEDS: u64 = 25;
/// Failed runs after which no more are started.
const MAX_FAILURES: usize = 5;

fn number(name: &str, default: u64) -> u64 {
    let text = std::env::var(name).unwrap_or_default();
    if text.is_empty() { default } else { text.parse().expect("a number") }
}

#[test]
fn every_invariant_holds_whatever_happens() {
    if std::env::var("TRACE").is_ok() {
        tracing_subscriber::fmt()
            .with_env_filter(std::env::var("TRACE").unwrap())
            .with_writer(std::io::stderr)
            .init();
    }
    let (from, seeds) = (number("FROM", 0), number("SEEDS", DEFAULT_SEEDS));
    let fault_ms = number("LASTS", simulation::DEFAULT_FAULT_MS);
    let next = AtomicU64::new(from);
    let failed = Mutex::new(Vec::new());
    let began = Instant::now();
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= from + seeds || failed.lock().unwrap().len() >= MAX_FAILURES {
                return;
            }
            let Ok(report) = std::panic::catch_unwind(|| simulation::run(seed, fault_ms)) else {
                println!("seed {seed} panicked");
                failed.lock().unwrap().push(seed);
                continue;
            };
            if !report.violations.is_empty() {
                println!("{report}\n");
                failed.lock().unwrap().push(seed);
            } else if seeds == 1 {
                println!("{report}\n");
            }
        }
    };
    std::thread::scope(|scope| {
        let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        for _ in 0..threads {
            scope.spawn(work);
        }
    });
    let failed = failed.into_inner().unwrap();
    println!("{seeds} seeds from {from} on in {:?}, failed: {failed:?}", began.elapsed());
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
}
