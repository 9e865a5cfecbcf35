//! The components of a master that work while they hold a leader Lease, with their ports.

use anyhow::Result;
use client::{Client, Informers, election};
use std::time::Duration;
use stdx::Shutdown;
use tokio::task::JoinHandle;

use super::{Args, DATA_DIR};
use crate::cloud_controller_manager;
use crate::component_port::{CONTROLLERS, SCHEDULER, Served};

#[derive(Debug, clap::Args)]
pub(super) struct ElectedPorts {
    /// HTTPS port on --bind-address for the health checks and metrics of the controllers; 0 for none.
    #[arg(long, default_value_t = CONTROLLERS.default_port, value_name = "PORT")]
    controllers_secure_port: u16,
    /// HTTPS port on --bind-address for the health checks and metrics of the scheduler; 0 for none.
    #[arg(long, default_value_t = SCHEDULER.default_port, value_name = "PORT")]
    scheduler_secure_port: u16,
}

/// The running components. Each starts only if `--components` names it.
pub(super) struct Elected<'a> {
    args: &'a Args,
    api: &'a server::Config,
    /// Shared, so that each Pod is in memory once.
    informers: Informers,
    shutdown: Shutdown,
    tasks: Vec<JoinHandle<()>>,
}

impl<'a> Elected<'a> {
    /// The client is that of the informers and the controllers.
    pub(super) fn new(args: &'a Args, api: &'a server::Config, client: Client) -> Self {
        let shutdown = Shutdown::new();
        Self {
            args,
            api,
            informers: Informers::new(client, shutdown.clone()),
            shutdown,
            tasks: Vec::new(),
        }
    }

    fn election(&self, lease: &str) -> election::Config {
        let config = election::Config::new(lease, &self.args.store.name);
        if self.informers.client().is_local() {
            return config;
        }
        // Without a session, a standby waits for the Lease to expire. Writes are fenced, so it may be shorter than the
        // renew deadline: a slow holder goes on until it is replaced.
        let [lease_duration, retry_period] = [5, 1].map(Duration::from_secs);
        election::Config { lease_duration, retry_period, ..config }
    }

    fn serve(&self, served: Served, port: u16, client: &Client) -> Result<()> {
        let tls = (self.api.tls.clone(), &self.api.tls_limits);
        served.start((self.api.listen.ip(), port).into(), tls, client, &self.shutdown)
    }

    /// Starts the controllers, and the directory of manifests with its own client.
    pub(super) fn start_controllers(&mut self, manifests: Client) -> Result<()> {
        let (args, informers, shutdown) =
            (self.args, self.informers.clone(), self.shutdown.clone());
        if !args.wants("controllers") {
            return Ok(());
        }
        let mut flags = args.elected.clone().with_signing_authority(&args.api.cert_dir);
        flags.external_cloud_provider = args.cloud.provider.is_external();
        let (name, services) = (&args.store.name, args.api.service_cluster_ip_range);
        let config = crate::controllers::configuration(flags, name, &args.api.ca_file(), services)?;
        let (client, election) =
            (informers.client().clone(), self.election("kube-controller-manager"));
        self.serve(CONTROLLERS, args.ports.controllers_secure_port, &client)?;
        controllers::start_informers(&informers);
        self.tasks.push(stdx::task::spawn("controllers", async move {
            election::run(election, client, shutdown, move |term| {
                crate::controllers::lead(config.clone(), informers.clone(), term)
            })
            .await;
        }));
        let data_dir = args.store.data_dir.as_deref().unwrap_or(DATA_DIR.as_ref());
        self.tasks.push(args.manifests.start(data_dir, name, manifests, self.shutdown.clone()));
        Ok(())
    }

    pub(super) fn start_cloud(&mut self, config: Option<cloud::Config>) {
        let Some(config) = config.filter(|_| self.args.wants("cloud-controller-manager")) else {
            return;
        };
        // No short Lease: calls of a cloud are not fenced.
        let election = election::Config::new(&config.lease, &self.args.store.name);
        let running = cloud_controller_manager::elect(
            config,
            election,
            self.informers.clone(),
            self.shutdown.clone(),
        );
        self.tasks.push(stdx::task::spawn("cloud-controller-manager", running));
    }

    pub(super) fn start_scheduler(&mut self, client: Client) -> Result<()> {
        let (args, informers, shutdown) =
            (self.args, self.informers.clone(), self.shutdown.clone());
        if !args.wants("scheduler") {
            return Ok(());
        }
        self.serve(SCHEDULER, args.ports.scheduler_secure_port, &client)?;
        let election = self.election("kube-scheduler");
        let config = scheduler::Config {
            instance: format!("default-scheduler-{}", args.store.name),
            ..scheduler::Config::default()
        };
        let data_dir = args.store.data_dir.as_deref().unwrap_or(DATA_DIR.as_ref());
        let copy = Some(data_dir.join("scheduler-config.last-valid"));
        let source = match &args.scheduler_config {
            Some(path) => scheduler::Source::file(path.clone(), copy, &shutdown),
            None => scheduler::Source::cluster(&informers, &config.instance, &shutdown),
        };
        let running =
            crate::scheduler::elect(config, source, Some(election), client, informers, shutdown);
        self.tasks.push(stdx::task::spawn("scheduler", Box::pin(running)));
        Ok(())
    }

    /// Stops the components, which release their Leases.
    pub(super) async fn stop(self) {
        self.shutdown.trigger();
        for task in self.tasks {
            let _ = task.await;
        }
    }
}
