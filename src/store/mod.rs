//! `trireme store`: a store member with etcd's API and flags. A binary or link named `etcd` behaves as this command.

mod command_line;
mod config_file;
mod dump_log;
pub(crate) mod duration;
mod flags;
#[cfg(test)]
mod fuzz;
pub(crate) mod initial_cluster;
pub(crate) mod listen_url;
mod switch;
mod tls;

use anyhow::{Context, Result};
use std::time::Duration;
use stdx::Shutdown;
use stdx::telemetry::Format;
use tokio::task::JoinHandle;

pub(crate) use command_line::prepare;
pub(crate) use flags::StoreFlags;

/// Suffix of the default data directory, after the member's name.
const DATA_DIR_SUFFIX: &str = ".etcd";
/// etcd's log message that supervisors and tests wait for.
const READY: &str = "ready to serve client requests";
/// Interval between two checks whether the cluster responds.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Run the store alone, as a replacement for etcd.
///
/// Accepts etcd's flags, environment variables and config file. A binary or link named `etcd` behaves as this
/// command.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, args_override_self = true)]
pub(crate) struct Args {
    #[command(flatten)]
    store: StoreFlags,
    #[command(subcommand)]
    command: Option<Command>,
}

/// Subcommands for the data of a member.
#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Print the Raft log of a member, one request per line as JSON.
    DumpLog(dump_log::Args),
}

impl Args {
    /// Log filter from etcd's flags, if given.
    pub(crate) fn log_filter(&self) -> Option<String> {
        self.store.log_filter()
    }
}

/// Runs until SIGINT, SIGTERM or a failure of the store.
pub(crate) async fn run(args: Args) -> Result<()> {
    if let Some(Command::DumpLog(args)) = &args.command {
        return dump_log::run(args).await;
    }
    let shutdown = Shutdown::new();
    let default = format!("{}{DATA_DIR_SUFFIX}", args.store.name);
    let config = args.store.config(default.into())?;
    let urls = config.client_urls.join(",");
    let clients = store::Serving::from(&config);
    let handle = store::start(config, shutdown.clone()).await?;
    let serving = serve_store(clients, &handle, &shutdown).await?;
    let requested = handle.clone();
    stdx::task::spawn("store-ready", async move {
        let mut failures = stdx::FailureLog::new("first read of the store");
        while let Err(error) = requested.barrier().await {
            failures.failed(error);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        failures.succeeded();
        crate::process_setup::notify_ready();
        match stdx::telemetry::format() {
            Format::Text => crate::terminal::note(format!("{READY} at {urls}")),
            Format::Json => tracing::info!(urls, "{READY}"),
        }
    });
    tokio::select! {
        closed = handle.closed() => return closed.context("store stopped"),
        () = crate::dev::interrupted() => {}
    }
    shutdown.trigger();
    let _ = serving.await;
    handle.closed().await.context("store stopped")
}

/// Output of `etcd --version`, for programs that parse it.
pub(crate) fn version() -> String {
    let (system, machine) = (std::env::consts::OS, std::env::consts::ARCH);
    let machine = if machine == "x86_64" { "amd64" } else { machine };
    format!(
        "etcd Version: {}\nGit SHA: trireme {}\nGo Version: none\nGo OS/Arch: {system}/{machine}",
        store::VERSION,
        env!("CARGO_PKG_VERSION"),
    )
}

/// Serves etcd clients in the background. Returns once it listens; stops the store if a port is unavailable.
pub(crate) async fn serve_store(
    clients: store::Serving,
    handle: &store::Handle,
    shutdown: &Shutdown,
) -> anyhow::Result<JoinHandle<()>> {
    match store::bind(clients, handle.clone(), shutdown.clone()).await {
        Ok(serving) => Ok(stdx::task::spawn("store-clients", serving)),
        Err(error) => {
            shutdown.trigger();
            let _ = handle.closed().await;
            Err(error).context("listening for etcd clients")
        }
    }
}
