//! Faults inside a member's process: slow or failing fsync, skewed clocks. A small C library,
//! compiled on first use and preloaded into that process, reads the parameters from a file that
//! this module writes. The product is not changed for it.

use anyhow::{Context, Result, bail};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::command;

/// Parameters in the order of the C library's struct.
#[derive(Debug, Clone, Copy)]
enum Number {
    DelayMicros,
    ToFail,
    WallOffNanos,
    FastPpm,
    Failed,
}

/// Number of parameters.
const NUMBERS: usize = 5;

/// Faults of one member's process, which also apply after a restart.
#[derive(Debug)]
pub struct ProcessFaults {
    file: File,
    /// Environment variables of the process.
    pub(crate) environment: [(String, PathBuf); 2],
}

impl ProcessFaults {
    /// Parameters without any fault.
    pub async fn new(dir: &Path, at: usize) -> Result<Self> {
        let library = dir.join("faults.so");
        if !library.exists() {
            compile(&library).await?;
        }
        let path = dir.join(format!("m{at}.faults"));
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).truncate(true).open(&path)?;
        file.set_len((NUMBERS * 8) as u64)?;
        let environment = [("LD_PRELOAD".to_owned(), library), ("TRIREME_FAULTS".to_owned(), path)];
        Ok(Self { file, environment })
    }

    fn set(&self, number: Number, value: i64) -> Result<()> {
        Ok(self.file.write_all_at(&value.to_ne_bytes(), number as u64 * 8)?)
    }

    /// Delays each fsync.
    pub fn delay_fsync(&self, by: Duration) -> Result<()> {
        self.set(Number::DelayMicros, i64::try_from(by.as_micros())?)
    }

    /// Fails the next `count` fsyncs.
    pub fn fail_fsync(&self, count: i64) -> Result<()> {
        self.set(Number::ToFail, count)
    }

    /// Number of failed fsyncs.
    pub fn failed(&self) -> Result<i64> {
        let mut bytes = [0; 8];
        self.file.read_exact_at(&mut bytes, Number::Failed as u64 * 8)?;
        Ok(i64::from_ne_bytes(bytes))
    }

    /// Skews the wall clock; negative is slow.
    pub fn set_wall_clock(&self, fast_seconds: i64) -> Result<()> {
        self.set(Number::WallOffNanos, fast_seconds * 1_000_000_000)
    }

    /// Changes the rate of the monotonic clock; negative is slow. Only while the member is stopped,
    /// as its time would jump.
    pub fn set_pace(&self, fast_ppm: i64) -> Result<()> {
        self.set(Number::FastPpm, fast_ppm)
    }
}

async fn compile(library: &Path) -> Result<()> {
    let source = crate::repository_file("tests/harness/src/faults/process.c");
    let outcome = command("cc", &["-shared", "-fPIC", "-O1", "-o"])
        .arg(library)
        .arg(source)
        .arg("-ldl")
        .output()
        .await
        .context("running cc")?;
    if !outcome.status.success() {
        bail!("cc: {}", String::from_utf8_lossy(&outcome.stderr));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::ProcessFaults;
    use anyhow::Result;
    use std::time::{Duration, Instant};

    /// Variable that marks the child process with the slow clock.
    const CHILD: &str = "TRIREME_FAULTS_CHILD";
    /// Time for which the child reads its clock.
    const MEASURED_TIME: Duration = Duration::from_millis(100);

    #[tokio::test]
    async fn slow_clock_never_goes_back() -> Result<()> {
        requirements::require!(Program("cc"));
        if std::env::var_os(CHILD).is_some() {
            let began = Instant::now();
            let mut last = began;
            while last - began < MEASURED_TIME {
                let now = Instant::now();
                assert!(now >= last, "the clock went back by {:?}", last - now);
                last = now;
            }
            return Ok(());
        }
        let dir = tempfile::tempdir()?;
        let faults = ProcessFaults::new(dir.path(), 0).await?;
        faults.set_pace(-100_000)?;
        let child = tokio::process::Command::new(std::env::current_exe()?)
            .args(["--exact", "faults::process::tests::slow_clock_never_goes_back"])
            .envs(faults.environment)
            .env(CHILD, "yes")
            .output()
            .await?;
        let output = String::from_utf8_lossy(&child.stdout);
        assert!(child.status.success() && output.contains("1 passed"), "{output}");
        Ok(())
    }
}
