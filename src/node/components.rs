//! Flags and start of the node's health port and of its static Pods.

use anyhow::{Context, Result};
use client::{Client, Informers};
use std::net::IpAddr;
use std::path::Path;
use stdx::Shutdown;

use crate::machine::static_pods::{self, Component, PROXY_TABLE};

#[derive(Debug, clap::Args)]
pub(super) struct ComponentArgs {
    /// Port of the agent's /healthz on 127.0.0.1; 0 for none.
    #[arg(long, default_value_t = 10248, value_name = "PORT")]
    healthz_port: u16,
    /// Run the service proxy, and on a master the components of /etc/trireme/server.yaml, as static Pods.
    #[arg(long)]
    pub(super) static_pods: bool,
    /// Run only the Services of this node, as its static Pod does.
    #[arg(long, hide = true)]
    pub(super) only_proxy: bool,
}

impl ComponentArgs {
    pub(super) fn start(&self, has_proxy: bool, shutdown: &Shutdown) -> Result<()> {
        let address = (IpAddr::from([127, 0, 0, 1]), self.healthz_port).into();
        crate::component_port::serve_health("agent", address, shutdown);
        if self.static_pods {
            static_pods::prepare(has_proxy).context("--static-pods")?;
        }
        Ok(())
    }
}

/// Runs the part of a node's proxy that implements Services, until SIGINT or SIGTERM.
pub(super) async fn run_proxy(config: proxy::Config, kubeconfig: &Path) -> Result<()> {
    let state_file =
        config.state_file.as_ref().map(|file| file.with_file_name("service-rules.json"));
    let config = proxy::Config {
        services: true,
        pod_network: false,
        table: PROXY_TABLE.into(),
        state_file,
        ..config
    };
    let shutdown = Shutdown::new();
    let running = async {
        if !shutdown.guard(Component::Proxy.occupy()).await.unwrap_or(Ok(false))? {
            return Ok(());
        }
        let informers = Informers::new(Client::from_kubeconfig(kubeconfig)?, shutdown.clone());
        proxy::run(config, informers, proxy::HostPorts::default(), shutdown.clone())
            .await
            .context("service proxy stopped")
    };
    crate::proxy::until_interrupted(running, &shutdown).await.unwrap_or(Ok(()))
}
