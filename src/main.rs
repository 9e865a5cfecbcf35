//! `trireme`: a single binary with every component as a subcommand.

mod apiserver;
mod bootstrap_token;
mod certs;
mod cli;
mod cloud_controller_manager;
mod cloud_provider;
mod completion;
mod config_file;
mod controllers;
mod dev;
mod dns;
mod doctor;
mod elected_flags;
mod env;
mod host;
mod image;
mod internal_commands;
mod kubeconfig;
mod machine;
mod metrics;
mod node;
mod process_setup;
mod proxy;
mod scheduler;
mod server;
mod shell;
mod snapshot;
mod status;
mod store;
mod target_cluster;
mod terminal;
mod token;
mod version;
mod why;

use std::{process::ExitCode, time::Duration};

/// Global allocator: fast for small allocations, and returns memory to the system. Tests install a counting one.
#[cfg(not(test))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Timeout for background tasks to finish and close their files at exit.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    if let Some(code) = internal_commands::run() {
        return code;
    }
    let cli = match cli::parse() {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    let Err(error) = run(cli) else { return ExitCode::SUCCESS };
    terminal::error(&error);
    ExitCode::FAILURE
}

/// Sets up the process and runs the command.
fn run(cli: cli::Cli) -> anyhow::Result<()> {
    process_setup::apply(&cli.process)?;
    cli.init_log();
    runtime::open_files::raise();
    let runtime = stdx::runtime::new()?;
    let outcome = runtime.block_on(cli.command.run());
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    outcome
}
