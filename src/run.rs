//! Runs a parsed command in an async runtime.

use crate::{cli, process_setup};
use std::time::Duration;

/// Timeout for background tasks to finish and close their files at exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Sets up the process and runs the command.
pub(crate) fn run(cli: cli::Cli) -> anyhow::Result<()> {
    process_setup::apply(&cli.process)?;
    cli.init_log();
    crate::version::register_metric();
    runtime::open_files::raise();
    let runtime = stdx::runtime::new()?;
    let outcome = runtime.block_on(cli.command.run());
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    outcome
}
