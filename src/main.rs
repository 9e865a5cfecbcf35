//! `trireme`: a single binary with every component as a subcommand.

mod api_address;
mod apiserver;
mod backup;
mod bootstrap_token;
mod certificate_metrics;
mod certs;
mod cli;
mod cloud_controller_manager;
mod cloud_provider;
mod completion;
mod component_port;
mod config_file;
mod controllers;
mod dashboard;
mod dev;
mod dns;
mod doctor;
mod drill;
mod elected_flags;
mod env;
mod faults;
mod history;
mod host;
mod image;
mod internal_commands;
mod kubeconfig;
mod machine;
mod metrics;
mod node;
mod process_setup;
mod proxy;
mod restore;
mod run;
mod scheduler;
mod server;
mod settings;
mod shell;
mod snapshot;
mod status;
mod store;
mod target_cluster;
mod terminal;
mod token;
mod user_kubeconfig;
mod version;
mod watched;
mod why;

use std::process::ExitCode;

/// Global allocator: fast for small allocations, and returns memory to the system. Tests install a counting one.
#[cfg(not(test))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = internal_commands::run() {
        return code;
    }
    let follower = machine::address_change::service::Follower::of_process();
    let cli = match cli::parse() {
        Ok(cli) => cli,
        Err(code) => return code,
    };
    let Err(error) = run::run(cli, follower) else { return ExitCode::SUCCESS };
    terminal::error(&error);
    ExitCode::FAILURE
}
