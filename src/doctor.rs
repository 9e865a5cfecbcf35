//! `trireme doctor`: preflight checks of this machine, which `init` and `join` run too, and the health of its services.

mod checks;

use anyhow::{Result, bail};
use serde::Serialize;
use std::time::Duration;

use self::checks::CHECKS;
use crate::dev::requirements;
use crate::machine::{
    files,
    health::{self, Problem},
};
use crate::node::container_runtime::RuntimeFlags;
use crate::terminal::{self, Output};
use crate::{status, target_cluster};

/// Check whether this machine can run a cluster, and how to fix what is wrong.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Check the requirements of a node without a master.
    #[arg(long)]
    node_only: bool,
    /// Check the requirements of a master that runs no Pods.
    #[arg(long, conflicts_with = "node_only")]
    no_node: bool,
    // On a node, the default is the runtime that it uses.
    #[command(flatten)]
    runtime: RuntimeFlags,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    output: Output,
}

/// Planned roles of this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Purpose {
    pub master: bool,
    pub node: bool,
}

/// Result of a check.
#[derive(Debug, Serialize)]
#[serde(tag = "state", rename_all = "lowercase")]
enum Finding {
    Good {
        detail: String,
    },
    /// Usable, but slow or about to fail.
    Warning {
        detail: String,
        remedy: String,
    },
    /// Not usable.
    Error {
        detail: String,
        remedy: String,
    },
}

impl Finding {
    fn good(detail: impl Into<String>) -> Self {
        Self::Good { detail: detail.into() }
    }

    fn warning(detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Warning { detail: detail.into(), remedy: remedy.into() }
    }

    fn error(detail: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self::Error { detail: detail.into(), remedy: remedy.into() }
    }
}

#[derive(Debug, Serialize)]
struct Row {
    name: &'static str,
    #[serde(flatten)]
    finding: Finding,
}

/// Runs all checks and prints the results.
pub(crate) async fn run(args: Args) -> Result<()> {
    let may_have = |config: &str| !files::is_member() || files::config(config).exists();
    let purpose = Purpose {
        master: !args.node_only && may_have("server.yaml"),
        node: !args.no_node && may_have("node.yaml"),
    };
    let mut rows = examine(purpose).await;
    let recorded = || RuntimeFlags::recorded(files::NODE_DIR.as_ref()).unwrap_or_default();
    let runtime = if args.runtime == RuntimeFlags::default() { recorded() } else { args.runtime };
    let node_flags = files::read_flags("node").unwrap_or_default();
    let node_flags = node_flags.as_object().cloned().unwrap_or_default();
    rows.extend(examine_runtime(purpose, &runtime, &node_flags).await);
    rows.extend(examine_services().await);
    match args.output {
        Output::Json => terminal::line(serde_json::to_string_pretty(&rows)?),
        Output::Text => rows.iter().for_each(|row| terminal::line(text(row))),
    }
    let errors = rows.iter().filter(|row| matches!(row.finding, Finding::Error { .. })).count();
    if errors > 0 {
        bail!("{errors} of {} checks failed", rows.len());
    }
    Ok(())
}

/// Runs the checks before a machine is set up: prints problems, fails on errors.
pub(crate) async fn preflight(
    purpose: Purpose,
    runtime: &RuntimeFlags,
    node_flags: &files::Flags,
) -> Result<()> {
    runtime.check()?;
    let mut rows = examine(purpose).await;
    rows.extend(examine_runtime(purpose, runtime, node_flags).await);
    let found = rows.iter().filter(|row| !matches!(row.finding, Finding::Good { .. }));
    found.for_each(|row| terminal::note(text(row)));
    if rows.iter().any(|row| matches!(row.finding, Finding::Error { .. })) {
        bail!(
            "this machine does not meet the requirements; after fixing it, check with: trireme doctor"
        );
    }
    Ok(())
}

async fn examine(purpose: Purpose) -> Vec<Row> {
    let mut rows = Vec::new();
    for check in CHECKS.iter().filter(|check| (check.applies)(purpose)) {
        rows.push(Row { name: check.name, finding: (check.examine)(purpose).await });
    }
    rows
}

/// The row of a node's container runtime.
async fn examine_runtime(
    purpose: Purpose,
    flags: &RuntimeFlags,
    node_flags: &files::Flags,
) -> Option<Row> {
    // The agent checks another OCI runtime than runc when it starts.
    if !purpose.node || flags.runtime == "simulated" || node_flags.contains_key("oci-runtime") {
        return None;
    }
    let examined = async {
        flags.check()?;
        if !flags.has_engine() {
            return requirements::check_program(&flags.runtime)
                .map(|()| "runc is installed".to_owned());
        }
        let dir = tempfile::tempdir()?;
        let config = runtime::Config {
            state_dir: dir.path().into(),
            ..runtime::Config::new("doctor", dir.path())
        };
        let version = flags.open(config)?.version().await?;
        Ok(format!("{} {} responds", version.name, version.version))
    };
    let remedy = match flags.has_engine() {
        true => "start the engine, or name its socket with --container-runtime-endpoint",
        false => "install it, or select an engine with --runtime",
    };
    let finding = examined
        .await
        .map_or_else(|error| Finding::error(format!("{error:#}"), remedy), Finding::good);
    Some(Row { name: "runtime", finding })
}

/// A row for each service that is set up, and on a master one for the cluster.
async fn examine_services() -> Vec<Row> {
    let row = |name, result: Result<&str, Problem>| Row {
        name,
        finding: result
            .map_or_else(|problem| Finding::error(problem.cause, problem.remedy), Finding::good),
    };
    let cluster = async { status::report(&target_cluster::open(None).await?).await };
    let (services, cluster) = tokio::join!(health::of_machine(), Box::pin(cluster));
    let services = services
        .into_iter()
        .map(|(service, result)| row(service.command(), result.map(|()| "running and ready")));
    // Without a report this is no master, or the row of its server has the cause.
    services.chain(cluster.ok().map(|report| row("cluster", report.health()))).collect()
}

fn text(row: &Row) -> String {
    let name = row.name;
    match &row.finding {
        Finding::Good { detail } => format!("  \u{2713} {name:<14} {detail}"),
        Finding::Warning { detail, remedy } => {
            format!("  ! {name:<14} {detail}\n{:19}{remedy}", "")
        }
        Finding::Error { detail, remedy } => {
            format!("  \u{2717} {name:<14} {detail}\n{:19}{remedy}", "")
        }
    }
}

/// Formats a duration in milliseconds.
fn millis(time: Duration) -> String {
    format!("{:.1} ms", time.as_secs_f64() * 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_check_has_a_result() {
        let rows = examine(Purpose { master: true, node: true }).await;
        let names: std::collections::BTreeSet<&str> = rows.iter().map(|row| row.name).collect();
        assert_eq!(names.len(), CHECKS.len(), "each has a name of its own");
        let is_root = rows.iter().any(|row| row.name == "root" && text(row).ends_with("yes"));
        assert_eq!(is_root, nix::unistd::geteuid().is_root());
    }

    #[test]
    fn a_problem_comes_with_its_remedy() {
        let row = Row {
            name: "clock",
            finding: Finding::warning("not synchronised", "apt install chrony"),
        };
        assert!(text(&row).ends_with("apt install chrony"));
        let json = serde_json::to_value(&row).expect("JSON");
        assert_eq!(json["state"], "warning");
    }
}
