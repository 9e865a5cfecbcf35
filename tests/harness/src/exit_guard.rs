//! Teardown of a cluster that outlives its test program: one in a `static`, or any after the program was killed.

use anyhow::{Context, Result};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Its input ends with this program. `trireme dev` holds the lock until it has removed its containers and mounts.
const SCRIPT: &str = r#"
read -r _
flock -n "$2/lock" true || kill "$1"
flock -w 60 "$2/lock" true && ! grep -qF "$2" /proc/mounts && rm -rf --one-file-system "$2"
"#;

/// A process that stops `trireme dev` and deletes its directory when this program ends. Dropping it cancels that.
pub(crate) struct ExitGuard(Child);

impl ExitGuard {
    pub(crate) fn start(dev: &Child, dir: &Path) -> Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT, "exit-guard", &dev.id().to_string()]).arg(dir);
        // In a process group of its own, it survives Ctrl-C.
        let child = command.stdin(Stdio::piped()).process_group(0).spawn();
        Ok(Self(child.context("starting the exit guard")?))
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
