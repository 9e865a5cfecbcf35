//! `trireme scheduler`: the scheduler alone, against any API server.

use anyhow::{Context, Result};
use client::{Client, Informers, election};
use std::path::PathBuf;
use stdx::Shutdown;

/// Run the scheduler alone, against any API server.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Kubeconfig with the API servers and credentials.
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: PathBuf,
    /// Schedule Pods with this `spec.schedulerName`. Schedulers with different names elect separate leaders.
    #[arg(long, default_value = "default-scheduler")]
    scheduler_name: String,
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    let host = nix::unistd::gethostname().context("reading the host name")?;
    let host = host.to_string_lossy().into_owned();
    let client = Client::from_kubeconfig(&args.kubeconfig)?;
    let shutdown = Shutdown::new();
    let informers = Informers::new(client.clone(), shutdown.clone());
    scheduler::start_informers(&informers);
    let name = match args.scheduler_name.as_str() {
        "default-scheduler" => "kube-scheduler".to_owned(),
        other => other.to_owned(),
    };
    let config = scheduler::Config {
        instance: format!("{}-{host}", args.scheduler_name),
        scheduler_name: args.scheduler_name,
        ..scheduler::Config::default()
    };
    let election = election::Config::new(&name, &host);
    let running = election::run(election, client, shutdown.clone(), move |term| {
        let (config, informers) = (config.clone(), informers.clone());
        async move {
            if let Err(error) = scheduler::run(config, term.client, informers, term.shutdown).await
            {
                tracing::error!(error = stdx::chain(&error), "scheduler stopped");
            }
        }
    });
    crate::proxy::until_interrupted(Box::pin(running), &shutdown).await;
    Ok(())
}
