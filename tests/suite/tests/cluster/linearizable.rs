//! Linearizability and durability of three store processes under concurrent clients and injected faults.
//!
//! Each nemesis has a test, which runs it with the first seed. `SEEDS` is the number of seeds, and `TRIREME_SEED` repeats a
//! run's choices (not its timing).

#![allow(clippy::print_stdout, reason = "it prints figures")]

use anyhow::{Context, Result};
use harness::nemeses::{self, NEMESES};
use requirements::require;
use std::time::Duration;

/// Duration of the faults of one run.
const TIME: Duration = Duration::from_secs(9);

/// Defines a test for each nemesis, and `TESTED` with their names.
macro_rules! tests {
    ($($test:ident: $nemesis:literal,)+) => {
        pub(super) const TESTED: &[&str] = &[$($nemesis),+];
        $(
            #[tokio::test(flavor = "multi_thread")]
            async fn $test() -> anyhow::Result<()> {
                crate::linearizable::check($nemesis).await
            }
        )+
    };
}

tests! {
    kill: "kill",
    partition: "partition",
}

mod slow {
    tests! {
        clock: "clock",
        compact: "compact",
        failing_fsync: "failing-fsync",
        freeze: "freeze",
        full_disk: "full-disk",
        power: "power",
        replace: "replace",
        slow_fsync: "slow-fsync",
    }
}

#[test]
fn every_nemesis_has_a_test() {
    let tested = [TESTED, slow::TESTED].concat();
    for nemesis in NEMESES {
        assert!(tested.contains(&nemesis.name), "{} has no test", nemesis.name);
    }
}

fn number(name: &str) -> Result<Option<u64>> {
    match std::env::var(name) {
        Ok(text) => Ok(Some(text.parse().with_context(|| format!("{name} is a number"))?)),
        Err(_) => Ok(None),
    }
}

async fn check(name: &str) -> Result<()> {
    let nemesis = NEMESES.iter().find(|nemesis| nemesis.name == name).context("no such nemesis")?;
    for need in nemesis.needs {
        require!(*need);
    }
    let seeds = number("SEEDS")?.unwrap_or(1);
    let first = number("TRIREME_SEED")?.unwrap_or(1);
    let mut violations = 0;
    for seed in first..first + seeds {
        let run = format!("{name}, TRIREME_SEED={seed}");
        println!("{run}: {}", nemesis.description);
        let outcome = nemeses::run(nemesis, seed, TIME).await.with_context(|| run.clone())?;
        let report = outcome.report;
        println!(
            "{run}: {:?}; {} operations ({} without a response, {} refused for space), {} others, \
             {} revisions, watchers resumed {} times, {} violations",
            outcome.done,
            report.operations,
            report.unknown,
            report.refused_for_space,
            report.others,
            report.revisions,
            report.resumed,
            report.violations.len(),
        );
        for text in &report.violations {
            println!("  WRONG: {text}");
        }
        violations += report.violations.len();
    }
    assert_eq!(violations, 0, "violations, printed above");
    Ok(())
}
