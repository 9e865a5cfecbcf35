//! `trireme scheduler`: the scheduler alone, against any API server.

use anyhow::{Context, Result};
use client::{Client, Informers, election};
use scheduler::{Configuration, Source};
use std::path::{Path, PathBuf};
use stdx::Shutdown;

/// Run the scheduler alone, against any API server.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Kubeconfig with the API servers and credentials.
    #[arg(
        long,
        env = "KUBECONFIG",
        value_name = "FILE",
        required_unless_present = "scheduler_config"
    )]
    kubeconfig: Option<PathBuf>,
    /// KubeSchedulerConfiguration, reloaded when it changes; --config takes one, too [default: for default-scheduler, the ConfigMap kube-system/trireme-scheduler].
    #[arg(long, value_name = "FILE", conflicts_with = "scheduler_name")]
    scheduler_config: Option<PathBuf>,
    /// Schedule Pods with this `spec.schedulerName`. Schedulers with different names elect separate leaders.
    #[arg(long, default_value = "default-scheduler")]
    scheduler_name: String,
    #[command(flatten)]
    port: crate::component_port::PortFlags,
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(args: Args) -> Result<()> {
    let host = nix::unistd::gethostname().context("reading the host name")?;
    let host = host.to_string_lossy().into_owned();
    let file = args.scheduler_config.as_deref().map(read_configuration).transpose()?;
    let kubeconfig =
        file.as_ref().and_then(|file| file.kubeconfig.as_ref()).or(args.kubeconfig.as_ref());
    let client = Client::from_kubeconfig(
        kubeconfig.context("--kubeconfig or clientConnection.kubeconfig is required")?,
    )?;
    let shutdown = Shutdown::new();
    args.port.serve(crate::component_port::SCHEDULER, &client, &shutdown)?;
    let informers = Informers::new(client.clone(), shutdown.clone());
    let election = match file {
        Some(file) => {
            file.election.map(|given| election::Config { identity: host.clone(), ..given })
        }
        None => Some(election::Config::new(scheduler::lease_name(&args.scheduler_name), &host)),
    };
    let config = scheduler::Config {
        instance: format!("{}-{host}", args.scheduler_name),
        scheduler_name: args.scheduler_name,
        ..scheduler::Config::default()
    };
    let source = match args.scheduler_config {
        Some(path) => Source::file(path, None, &shutdown),
        None if config.scheduler_name == "default-scheduler" => {
            Source::cluster(&informers, &config.instance, &shutdown)
        }
        None => Source::default(),
    };
    let running = elect(config, source, election, client, informers, shutdown.clone());
    crate::proxy::until_interrupted(Box::pin(running), &shutdown).await;
    Ok(())
}

pub(crate) fn read_configuration(path: &Path) -> Result<Configuration> {
    let context = || format!("scheduler configuration {}", path.display());
    let text = stdx::file::read_text(path).with_context(context)?;
    Configuration::of_file(&text).map_err(anyhow::Error::msg).with_context(context)
}

/// Schedules whenever this process leads; without an election, at once.
pub(crate) async fn elect(
    config: scheduler::Config,
    source: Source,
    election: Option<election::Config>,
    client: Client,
    informers: Informers,
    shutdown: Shutdown,
) {
    scheduler::start_informers(&informers);
    let lead = move |client, shutdown| {
        let running = scheduler::run_configured(
            config.clone(),
            source.clone(),
            client,
            informers.clone(),
            shutdown,
        );
        async move {
            if let Err(error) = running.await {
                tracing::error!(error = stdx::chain(&error), "scheduler stopped");
            }
        }
    };
    match election {
        Some(election) => {
            election::run(election, client, shutdown, move |term| lead(term.client, term.shutdown))
                .await
        }
        None => lead(client, shutdown).await,
    }
}
