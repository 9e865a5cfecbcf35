//! Registration of the node, and the wait for its pod CIDR.

use super::conditions::{Pressure, conditions};
use super::{cloud_provider, machine, object};
use crate::config::Config;
use crate::error::{Error, Result};
use client::{Client, Informers, Patch, Selection};
use ipnet::IpNet;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, NodeSpec, NodeStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use runtime::Version;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use stdx::PerFamily;
use stdx::Shutdown;
use stdx::backoff::Backoff;
use tokio::sync::Notify;

const RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);
/// File in the data directory with the pod CIDR of the last registration.
const POD_CIDR_FILE: &str = "pod-cidr";

/// Pod CIDR of the last registration, for a start without masters.
pub(crate) fn last_pod_cidr(config: &Config) -> Option<PerFamily<IpNet>> {
    std::fs::read_to_string(config.data_dir.join(POD_CIDR_FILE)).ok()?.parse().ok()
}

/// Stores the value of [`last_pod_cidr`]. A full disk must not keep the agent from starting.
pub(crate) fn save_pod_cidr(config: &Config, pod_cidr: PerFamily<IpNet>) {
    let path = config.data_dir.join(POD_CIDR_FILE);
    if last_pod_cidr(config) != Some(pod_cidr)
        && let Err(error) = stdx::file::replace(&path, pod_cidr.to_string().as_bytes(), 0o600)
    {
        tracing::warn!(%error, path = %path.display(), "pod CIDR not saved");
    }
}

/// Registers the node and waits until it has a pod CIDR, which the pod network needs.
pub(crate) async fn register(
    config: &Config,
    client: &Client,
    runtime: &Version,
    shutdown: &Shutdown,
) -> Result<PerFamily<IpNet>> {
    let registration = async {
        let node = register_with_retry(config, client, runtime, None).await?;
        match pod_cidr(&node)? {
            Some(pod_cidr) => Ok(pod_cidr),
            None => wait_for_pod_cidr(config, client, shutdown).await,
        }
    };
    let stopped = || Error::Config("stopped before the node was registered".into());
    shutdown.guard(Box::pin(registration)).await.ok_or_else(stopped)?
}

/// Registers a node whose object was deleted while its agent runs. It requests its old pod CIDR,
/// because its Pods keep their addresses.
pub(crate) async fn register_again(
    config: &Config,
    client: &Client,
    runtime: &Version,
    pod_cidr: PerFamily<IpNet>,
) -> Result<()> {
    tracing::info!(node = config.name, "node object is gone, registering again");
    register_with_retry(config, client, runtime, Some(pod_cidr)).await.map(drop)
}

/// The pod CIDRs of a Node; `None` while it has none at all.
fn pod_cidr(node: &Node) -> Result<Option<PerFamily<IpNet>>> {
    let spec = node.spec.as_ref();
    let all = spec.and_then(|spec| spec.pod_cidrs.clone()).unwrap_or_default();
    let first = spec.and_then(|spec| spec.pod_cidr.clone());
    let parse = |cidr: &String| {
        cidr.parse::<IpNet>()
            .map_err(|_| Error::Config(format!("the node's pod CIDR {cidr:?} is invalid")))
    };
    let cidrs = all.iter().chain(&first).filter(|cidr| !cidr.is_empty());
    Ok(PerFamily::first_of(cidrs.map(parse).collect::<Result<Vec<_>>>()?))
}

/// Creates or updates the Node, with retries unless the API server finds it invalid.
async fn register_with_retry(
    config: &Config,
    client: &Client,
    runtime: &Version,
    pod_cidr: Option<PerFamily<IpNet>>,
) -> Result<Node> {
    let mut backoff = Backoff::new(RETRY_DELAY, MAX_RETRY_DELAY);
    let mut failures = stdx::FailureLog::new(format!("registration of node {}", config.name));
    loop {
        let registered = create_or_update(config, client, runtime, pod_cidr).await;
        failures.record(&registered);
        match registered {
            Ok(node) => return Ok(node),
            Err(Error::Api(error)) if error.is_invalid() => return Err(Error::Api(error)),
            Err(_) => backoff.sleep().await,
        }
    }
}

/// Creates the Node, or adds missing labels and cloud settings to the existing one.
async fn create_or_update(
    config: &Config,
    client: &Client,
    runtime: &Version,
    pod_cidr: Option<PerFamily<IpNet>>,
) -> Result<Node> {
    if let Some(node) = client.find::<Node>("", &config.name).await? {
        let labels = object::labels(config);
        let stored = node.metadata.labels.clone().unwrap_or_default();
        let for_cloud = cloud_provider::patch(config, &node);
        if for_cloud.is_none() && labels.iter().all(|(name, value)| stored.get(name) == Some(value))
        {
            return Ok(node);
        }
        let mut patch = for_cloud.unwrap_or_default();
        patch["metadata"]["labels"] = json!(labels);
        return match client.patch("", &config.name, Patch::Strategic(patch)).await {
            // A webhook must not keep a known node from renewing its Lease.
            Err(error) if matches!(error.code(), 400 | 403 | 422 | 500) => {
                let error = stdx::chain(&error);
                tracing::warn!(
                    node = config.name,
                    error,
                    "node labels not updated until the next start"
                );
                Ok(node)
            }
            patched => Ok(patched?),
        };
    }
    let capacity = object::capacity(config, machine::resources(&config.data_dir));
    let system_info = machine::system_info(&config.version, runtime);
    let not_ready = Some("the node's agent is starting");
    let now = Time(Timestamp::now());
    let status = NodeStatus {
        conditions: Some(conditions(Pressure::default(), not_ready, &[], &now)),
        ..object::status(config, &capacity, &system_info, &[])
    };
    let mut node = object::node(config, status);
    cloud_provider::prepare(config, &mut node);
    if let Some(pod_cidr) = pod_cidr {
        node.spec = Some(NodeSpec {
            pod_cidr: Some(pod_cidr.primary().to_string()),
            pod_cidrs: Some(pod_cidr.iter().map(|cidr| cidr.to_string()).collect()),
            ..node.spec.unwrap_or_default()
        });
    }
    match client.create(&node).await {
        Err(error) if error.is_already_exists() => Ok(client.get("", &config.name).await?),
        created => Ok(created?),
    }
}

async fn wait_for_pod_cidr(
    config: &Config,
    client: &Client,
    shutdown: &Shutdown,
) -> Result<PerFamily<IpNet>> {
    let stop = shutdown.child();
    let informers = Informers::new(client.clone(), stop.clone());
    let fields = format!("metadata.name={}", config.name);
    let nodes = informers.selected::<Node>(Selection { fields, ..Selection::default() });
    let changed = Arc::new(Notify::new());
    let notify = changed.clone();
    nodes.on_event(move |_| notify.notify_one());
    tracing::info!(node = config.name, "waiting for a pod CIDR");
    let found = loop {
        let node = nodes.get("", &config.name);
        match node.map(|node| pod_cidr(&node)).transpose() {
            Ok(Some(Some(pod_cidr))) => break Ok(pod_cidr),
            Err(error) => break Err(error),
            Ok(_) => changed.notified().await,
        }
    };
    stop.trigger();
    found
}
