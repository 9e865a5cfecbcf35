//! Runs a parsed command in an async runtime.

use crate::machine::address_change::service::Follower;
use crate::{cli, process_setup};
use std::time::Duration;

/// Timeout for background tasks to finish and close their files at exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Sets up the process and runs the command.
pub(crate) fn run(cli: cli::Cli, mut follower: Option<Follower>) -> anyhow::Result<()> {
    process_setup::apply(&cli.process)?;
    cli.init_log();
    crate::version::register_metric();
    runtime::open_files::raise();
    let runtime = stdx::runtime::new()?;
    let command = Box::pin(cli.command.run());
    let outcome = match &mut follower {
        Some(follower) => runtime.block_on(follower.supervise(command)),
        None => runtime.block_on(command),
    };
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    follower.map_or(Ok(()), Follower::restart_if_moved).and(outcome)
}
