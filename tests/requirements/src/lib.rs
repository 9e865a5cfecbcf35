//! Requirements of tests: root, programs and features of the kernel.
//!
//! Rust's test harness can't skip a test that has started. So [`require!`] writes the line
//! `SKIPPED TEST: needs WHAT` past the harness's capture and returns, and `make test` counts that
//! test as skipped instead of passed. With `CI=true` the test fails instead.

use std::{
    env, fmt, fs,
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::PathBuf,
    thread,
};

/// Ends the test unless this machine meets all requirements: `require!(Root, Program("runc"))`.
#[macro_export]
macro_rules! require {
    ($($requirement:expr),+ $(,)?) => {{
        #[allow(unused_imports, reason = "a requirement may be a constant")]
        use $crate::Requirement::{Condition, Containers, Oracle, Program, Root};
        if !$crate::are_met(&[$($requirement),+]) {
            return $crate::Outcome::SKIPPED;
        }
    }};
}

/// Return type of a test.
pub trait Outcome {
    /// Value that a skipped test returns.
    const SKIPPED: Self;
}

impl Outcome for () {
    const SKIPPED: Self = ();
}

impl<E> Outcome for Result<(), E> {
    const SKIPPED: Self = Ok(());
}

/// Property of the machine without which a test can't run.
#[derive(Clone, Copy, Debug)]
pub enum Requirement {
    /// The superuser, with the capabilities to mount and to create networks.
    Root,
    /// Root, runc and busybox.
    Containers,
    /// A program on the `PATH`.
    Program(&'static str),
    /// A program of upstream that `tests/oracles/build.sh` builds.
    Oracle(&'static str),
    /// Anything else: its description and its check.
    Condition(&'static str, fn() -> bool),
}

impl Requirement {
    /// Checks the requirement without reporting a skip.
    pub fn is_met(self) -> bool {
        match self {
            Self::Root => is_privileged(),
            Self::Containers => is_privileged() && is_on_path("runc") && is_on_path("busybox"),
            Self::Program(name) => is_on_path(name),
            Self::Oracle(name) => oracles().join(name).is_file(),
            Self::Condition(_, check) => check(),
        }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Root => f.write_str("root"),
            Self::Containers => f.write_str("root, runc and busybox"),
            Self::Program(name) | Self::Condition(name, _) => f.write_str(name),
            Self::Oracle(name) => write!(f, "upstream's {name} (tests/oracles/build.sh)"),
        }
    }
}

/// Checks the requirements in order and reports the test as skipped at the first that isn't met.
/// Call it on the test's own thread, which has the test's name.
///
/// # Panics
/// With `CI=true`, in place of a skip.
pub fn are_met(requirements: &[Requirement]) -> bool {
    let Some(missing) = requirements.iter().find(|one| !one.is_met()) else { return true };
    let is_ci = env::var("CI").is_ok_and(|value| value == "true");
    assert!(!is_ci, "this test needs {missing}, and CI=true allows no skips");
    let test = thread::current();
    let line = format!("SKIPPED {}: needs {missing}\n", test.name().unwrap_or("unnamed"));
    io::stderr().write_all(line.as_bytes()).expect("a skip must not go unreported");
    false
}

/// Directory of the programs that `tests/oracles/build.sh` builds.
pub fn oracles() -> PathBuf {
    let variable = |name| env::var_os(name).map(PathBuf::from);
    let default = || variable("HOME").unwrap_or_default().join(".cache/trireme-oracles");
    variable("TRIREME_ORACLES")
        .unwrap_or_else(|| variable("ORACLES").unwrap_or_else(default).join("bin"))
}

/// Root in an ordinary container lacks these capabilities.
fn is_privileged() -> bool {
    const NET_ADMIN_AND_SYS_ADMIN: u64 = (1 << 12) | (1 << 21);
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let effective = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let effective = effective.and_then(|hex| u64::from_str_radix(hex.trim(), 16).ok());
    fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
        && effective.is_some_and(|bits| bits & NET_ADMIN_AND_SYS_ADMIN == NET_ADMIN_AND_SYS_ADMIN)
}

fn is_on_path(name: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|directory| directory.join(name).is_file())
}

#[cfg(test)]
mod tests {
    use std::{env, process::Command};

    #[test]
    fn a_skip_is_reported_and_fails_in_ci() {
        const NAME: &str = "tests::a_skip_is_reported_and_fails_in_ci";
        require!(Condition("a parent", || env::var_os("AS_CHILD").is_none()));
        assert_eq!(env::var_os("AS_CHILD"), None, "a skipped test must end");
        let run = |ci| {
            let mut child = Command::new(env::current_exe().unwrap());
            child.arg(NAME).envs([("AS_CHILD", "1"), ("CI", ci)]).output().unwrap()
        };
        let skipped = run("");
        assert!(skipped.status.success());
        assert_eq!(
            String::from_utf8_lossy(&skipped.stderr),
            format!("SKIPPED {NAME}: needs a parent\n")
        );
        assert!(!run("true").status.success());
    }
}
