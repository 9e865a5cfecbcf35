//! Set-up of the master and the node, and the node's resource usage.

use anyhow::{Context, Result, ensure};
use harness::site::Machine;
use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;
use tokio::process::Command;

/// Name of the node's machine.
pub(super) const NODE: &str = "node";

/// Software of the node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Trireme,
    Kubelet,
}

/// Starts both machines' programs and waits until the node is Ready; returns the node's description.
pub(super) async fn set_up(side: Side, master: &Machine, node: &Machine) -> Result<String> {
    let script = harness::repository_file("tests/bench/src/pods/setup.sh");
    for machine in [master, node] {
        // Copies, because processes that share the pages of a file have a smaller PSS.
        fs::copy(harness::binary(), machine.root().join("usr/bin/trireme"))?;
        fs::copy(&script, machine.root().join("setup.sh"))?;
    }
    if side == Side::Kubelet {
        let mut install = Command::new("bash");
        install.arg(&script).arg("install").arg(node.root()).arg(requirements::oracles());
        ensure!(install.status().await?.success(), "the kubelet's node was not installed");
    }
    master.run("bash /setup.sh master").await?;
    for file in ["tmp/join", "tmp/kubelet.conf"] {
        fs::copy(master.root().join(file), node.root().join(file))?;
    }
    let step = if side == Side::Kubelet { "kubelet" } else { "trireme" };
    node.run(&format!("bash /setup.sh {step}")).await
}

/// Processor time of the machine's cgroup, which includes processes that have ended.
pub(super) fn processor_time(machine: &Machine) -> Result<Duration> {
    let cgroups = machine.root().join("sys/fs/cgroup");
    if let Ok(nanos) = fs::read_to_string(cgroups.join("cpuacct/cpuacct.usage")) {
        return Ok(Duration::from_nanos(nanos.trim().parse()?));
    }
    let stat = fs::read_to_string(cgroups.join("cpu.stat"))?;
    Ok(Duration::from_micros(number(&stat, "usage_usec").context("no usage_usec in cpu.stat")?))
}

/// Proportional set size in bytes of each process but the machine's own, by program and subcommand.
pub(super) fn memory(machine: &Machine) -> Result<BTreeMap<String, Vec<u64>>> {
    let mut programs: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for entry in fs::read_dir(machine.root().join("proc"))? {
        let dir = entry?.path();
        let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap_or_default();
        let Some(kibibytes) = number(&read("smaps_rollup"), "Pss:") else { continue };
        let line = read("cmdline");
        let mut words = line.split('\0');
        let program = words.next().and_then(|path| path.rsplit('/').next());
        let subcommand = words.next().filter(|word| word.starts_with(char::is_alphabetic));
        let name = program.into_iter().chain(subcommand).collect::<Vec<_>>().join(" ");
        // Process 1 and its child.
        if !matches!(name.as_str(), "bash" | "sleep") {
            programs.entry(name).or_default().push(kibibytes * 1024);
        }
    }
    Ok(programs)
}

fn number(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
}
