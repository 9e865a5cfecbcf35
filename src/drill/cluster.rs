//! Opens the cluster of a drill: a dev cluster, an installed one, or any other with a user's commands.

use anyhow::{Context, Result, ensure};
use client::{Client, Config};
use drill::commands::{CommandTarget, Commands};
use drill::{Api, target::Target};
use std::{path::Path, sync::Arc, time::Duration};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

use super::flags::Args;
use crate::machine::{files, store_members::with_tls};
use crate::settings::stored;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Cluster {
    pub target: Arc<dyn Target>,
    pub api: Api,
    pub name: String,
    pub is_dev: bool,
}

pub(super) fn read(path: &Path) -> Result<String> {
    stdx::file::read_text(path).with_context(|| format!("reading {}", path.display()))
}

pub(super) async fn open(args: &Args) -> Result<Cluster> {
    if let Some(commands) = &args.commands {
        return with_commands(args, commands).await;
    }
    let dev_dir = args.data_dir.as_ref().filter(|_| args.kubeconfig.is_none());
    let (target, kubeconfig) = match dev_dir {
        Some(dir) => (crate::faults::dev(dir)?, dir.join("kubeconfig")),
        None => {
            let own = Some(files::kubeconfig("admin")).filter(|path| path.exists());
            let path = args.kubeconfig.clone().or(own);
            let path = path.context(
                "run this as root on a master, or select a cluster with --data-dir or --kubeconfig",
            )?;
            (crate::faults::installed(&path)?, path)
        }
    };
    let config = client::kubeconfig::load(&kubeconfig)?;
    let settings = stored::read(&Client::remote(config.clone())?).await?;
    let config = with_common_address(config, &settings)?;
    let name = dev_dir.map_or_else(|| name_of(&config), |dir| dir.display().to_string());
    Ok(Cluster { target, api: Api::Kubernetes(Box::new(config)), name, is_dev: dev_dir.is_some() })
}

/// Puts the masters' common address first, where the drill probes it.
pub(super) fn with_common_address(mut config: Config, settings: &stored::Values) -> Result<Config> {
    if let Some(endpoint) = settings.endpoints().next() {
        config.servers.insert(0, endpoint.url().parse()?);
    }
    Ok(config)
}

pub(super) fn name_of(config: &Config) -> String {
    config.servers.first().map(|url| url.origin().ascii_serialization()).unwrap_or_default()
}

async fn with_commands(args: &Args, path: &Path) -> Result<Cluster> {
    ensure!(
        args.kubeconfig.is_some() || !args.endpoints.is_empty(),
        "--commands needs --kubeconfig or --endpoints"
    );
    let commands = Commands::parse(&read(path)?).with_context(|| path.display().to_string())?;
    let mut config = args.kubeconfig.as_deref().map(client::kubeconfig::load).transpose()?;
    if let Some(config) = &mut config {
        // In a kubeconfig that Trireme didn't write, the other servers may be those of other clusters.
        config.servers.truncate(1);
    }
    let mut endpoints = Vec::new();
    for url in &args.endpoints {
        endpoints
            .push((url.clone(), channel(args, url).with_context(|| format!("endpoint {url}"))?));
    }
    let target = CommandTarget::connect(commands, config.as_ref(), endpoints).await?;
    let (name, api) = match config {
        Some(config) => (name_of(&config), Api::Kubernetes(Box::new(config))),
        None => (args.endpoints.join(","), Api::Etcd(target.members.clone())),
    };
    Ok(Cluster { target: Arc::new(target), api, name, is_dev: false })
}

fn channel(args: &Args, url: &str) -> Result<Channel> {
    let implied = if args.cacert.is_some() { "https" } else { "http" };
    let (scheme, address) = url.split_once("://").unwrap_or((implied, url));
    let mut endpoint = Endpoint::from_shared(format!("{scheme}://{address}"))?;
    if scheme == "https" {
        let ca = read(args.cacert.as_ref().context("https needs --cacert")?)?;
        let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
        if let (Some(cert), Some(key)) = (&args.cert, &args.key) {
            tls = tls.identity(Identity::from_pem(read(cert)?, read(key)?));
        }
        endpoint = with_tls(endpoint, tls)?;
    }
    // Without pings, the watch at a member that lost its power would wait for ever.
    let endpoint = endpoint
        .http2_keep_alive_interval(CONNECT_TIMEOUT * 10)
        .keep_alive_timeout(CONNECT_TIMEOUT * 5);
    Ok(endpoint.connect_timeout(CONNECT_TIMEOUT).connect_lazy())
}
