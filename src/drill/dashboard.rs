//! Opens the cluster of a drill that is started in the dashboard, which has only a user's credentials.

use anyhow::{Context, Result, ensure};
use client::{Client, Config, UserConfig};
use dashboard::DrillCluster;
use drill::faults::installed::InstalledCluster;
use drill::{Api, target::Target};
use futures::future::BoxFuture;
use http::Method;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::cluster::{name_of, with_common_address};
use crate::settings::stored;

const NAMESPACE_FILE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

type Opening = BoxFuture<'static, Result<DrillCluster, String>>;

pub(crate) fn open_on_machine(config: UserConfig) -> Opening {
    Box::pin(async { open(config, false).await.map_err(|error| format!("{error:#}")) })
}

pub(crate) fn open_in_addon(config: UserConfig) -> Opening {
    let is_in_pod = std::env::var_os("KUBERNETES_SERVICE_HOST").is_some();
    Box::pin(async move { open(config, is_in_pod).await.map_err(|error| format!("{error:#}")) })
}

async fn open(config: UserConfig, is_in_pod: bool) -> Result<DrillCluster> {
    // A drill connects to each master at its own address.
    ensure!(
        config.server_name.is_none() && !config.base.tls.ca_pem()?.is_empty(),
        "drills need a kubeconfig with a certificate-authority, and without tls-server-name"
    );
    let config = config.base;
    let client = Client::remote(config.clone())?;
    let (dev_dir, settings) = (dev_dir(&client).await?, stored::read(&client).await?);
    let mut note = None;
    let target = match &dev_dir {
        Some(dir) => dev_target(dir, &config)?,
        None if is_in_pod => {
            let node = own_node(&client)
                .await
                .context("finding the dashboard's own node; run this instead: trireme dashboard")?;
            note = Some(format!(
                "this dashboard runs on {node}, which it can only restart; for other faults of {node}, run: trireme dashboard"
            ));
            Arc::new(InstalledCluster::new(config.clone(), None)?.in_pod_on(node))
        }
        None => crate::faults::installed_with(config.clone())?,
    };
    let obstacle = crate::faults::api::obstacle(&settings).filter(|_| dev_dir.is_none());
    let config = with_common_address(config, &settings)?;
    let name = dev_dir.map_or_else(|| name_of(&config), |dir| dir.display().to_string());
    let (api, image) = (Api::Kubernetes(Box::new(config)), runtime::image::node_binary::name());
    Ok(DrillCluster { target, api, name, image, obstacle, note })
}

/// The data directory that the masters of a dev cluster report.
async fn dev_dir(client: &Client) -> Result<Option<PathBuf>> {
    match client.request(Method::GET, server::cluster_status::PATH, None).await {
        Ok(status) => Ok(status["dev_data_dir"].as_str().map(PathBuf::from)),
        Err(error) if error.is_not_found() || error.is_forbidden() => Ok(None),
        Err(error) => Err(error).context("reading the status of the masters"),
    }
}

/// On another machine, the same directory may hold another cluster, which must get no fault.
fn dev_target(dir: &Path, config: &Config) -> Result<Arc<dyn Target>> {
    let kubeconfig = dir.join("kubeconfig");
    let own = client::kubeconfig::load(&kubeconfig).and_then(|own| own.tls.ca_pem());
    let trusted = config.tls.ca_pem()?;
    ensure!(
        own.is_ok_and(|own| own.trim_ascii() == trusted.trim_ascii()),
        "a dev cluster takes faults only from its own machine and user; open the URL that `trireme dev` has printed, \
         or run there: trireme dashboard --kubeconfig {}",
        kubeconfig.display()
    );
    crate::faults::dev(dir)
}

async fn own_node(client: &Client) -> Result<String> {
    let namespace = std::fs::read_to_string(NAMESPACE_FILE).unwrap_or("kube-system".into());
    let name = nix::unistd::gethostname()?;
    let path = format!("/api/v1/namespaces/{}/pods/{}", namespace.trim(), name.display());
    let pod = client.request(Method::GET, &path, None).await?;
    Ok(pod["spec"]["nodeName"].as_str().context("its Pod has no node")?.to_owned())
}
