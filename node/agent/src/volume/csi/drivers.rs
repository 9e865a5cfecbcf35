//! Drivers that have registered with this node, and the node's CSINode object.

use super::published::Published;
use super::resize_status::Mounted;
use super::volumes_in_use::VolumesInUse;
use crate::config::Config;
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::pod::manager::PodManager;
use crate::volume::kubelet_dir;
use client::Patch;
use csi::registration::{Change, Directory, Event, Plugin, SCAN_INTERVAL};
use csi::{Driver, NodeInfo};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::api::storage::v1::{
    CSIDriver, CSINode, CSINodeDriver, CSINodeSpec, VolumeNodeResources,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use parking_lot::{Mutex, RwLock};
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Annotation of nodes with their ids in all drivers.
const NODE_ID: &str = "csi.volume.kubernetes.io/nodeid";
/// Timeout of a driver's answers during registration. Other drivers wait meanwhile.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which a CSIDriver without `nodeAllocatableUpdatePeriodSeconds` is read again.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(300);
/// Attempts to write the CSINode while others write it.
const MAX_ATTEMPTS: usize = 5;

#[derive(Debug, Default)]
pub(crate) struct Drivers {
    /// Connected drivers by name.
    connected: RwLock<BTreeMap<String, Driver>>,
    /// By volume: the interface wants one call at a time for each.
    locks: Mutex<HashMap<String, Arc<tokio::sync::Mutex<()>>>>,
    /// State of expandable volumes, by [`Published::unique_name`].
    pub(super) expandable: Mutex<HashMap<String, Mounted>>,
    pub(crate) volumes_in_use: VolumesInUse,
}

impl Drivers {
    pub(super) fn find(&self, name: &str) -> Result<Driver> {
        self.connected.read().get(name).cloned().ok_or_else(|| {
            Error::Pod(format!(
                "driver name {name} not found in the list of registered CSI drivers"
            ))
        })
    }

    /// Waits for other calls for a volume to end, and holds back new ones.
    pub(super) async fn lock(&self, volume: &Published) -> tokio::sync::OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            locks.entry(volume.unique_name()).or_default().clone()
        };
        lock.lock_owned().await
    }
}

/// Registers new drivers, and removes those whose socket is gone, until the future is dropped.
pub(crate) async fn run(ctx: &Ctx, pods: &PodManager) {
    let registry = match create_directories(&ctx.config) {
        Ok(registry) => registry,
        Err(error) => {
            let error = error.text();
            return tracing::error!(error, "CSI drivers are not supported on this node");
        }
    };
    let mut directory = Directory::new(registry);
    let mut limits = LimitUpdates::default();
    loop {
        for change in directory.scan_all().await {
            match change {
                Event::Csi(Change::Added(plugin)) => {
                    if register(ctx, &plugin).await {
                        // Pods that wait for the driver try again at once.
                        pods.active().iter().for_each(|pod| pod.objects_changed());
                    } else {
                        directory.forget(&plugin);
                    }
                }
                Event::DevicePlugin(plugin) => {
                    crate::device_plugins::register(&ctx.devices, &plugin).await
                }
                Event::DraPlugin(plugin, services) => {
                    crate::dra_drivers::register(ctx, pods, plugin, &services);
                }
                Event::DraPluginRemoved(plugin) => {
                    ctx.devices.manager.claims.drivers.remove(&plugin)
                }
                Event::Csi(Change::Removed(name)) => {
                    ctx.csi.connected.write().remove(&name);
                    tracing::info!(driver = name, "CSI driver removed");
                    if let Err(error) = write(ctx, &name, None).await {
                        tracing::warn!(error = error.text(), driver = name, "CSINode not updated");
                    }
                }
            }
        }
        limits.run_due(ctx).await;
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

/// Next updates of the number of volumes that drivers can attach, by driver.
#[derive(Default)]
struct LimitUpdates(HashMap<String, (Instant, stdx::FailureLog)>);

impl LimitUpdates {
    async fn run_due(&mut self, ctx: &Ctx) {
        let drivers = ctx.csi.connected.read().clone();
        self.0.retain(|name, _| drivers.contains_key(name));
        for (name, driver) in drivers {
            let (due, failures) = self.0.entry(name.clone()).or_insert_with(|| {
                let operation = format!("update of the volume limit of CSI driver {name}");
                (Instant::now(), stdx::FailureLog::new(operation))
            });
            if *due > Instant::now() {
                continue;
            }
            let update =
                tokio::time::timeout(REGISTRATION_TIMEOUT, update_limit(ctx, &name, driver));
            let period = update.await.unwrap_or_else(|_| Err(Error::Pod("timed out".into())));
            failures.record(&period);
            *due = Instant::now() + period.unwrap_or(REGISTRATION_TIMEOUT);
        }
    }
}

/// Asks a driver for its limit again, if it wants that. Returns the time until the next update.
async fn update_limit(ctx: &Ctx, name: &str, driver: Driver) -> Result<Duration> {
    let settings = ctx.client.find::<CSIDriver>("", name).await?;
    let period = settings.and_then(|one| one.spec.node_allocatable_update_period_seconds);
    let Some(period) = period else { return Ok(SETTINGS_INTERVAL) };
    let info = driver.node_info().await.map_err(|error| Error::Pod(error.to_string()))?;
    write(ctx, name, Some(&info)).await?;
    Ok(crate::timestamps::seconds(period.min(i32::MAX.into())))
}

/// Creates the directories in which drivers register and mount; returns the first one.
fn create_directories(config: &Config) -> Result<PathBuf> {
    let registry = config.kubelet_dir.join("plugins_registry");
    fs::create_dir_all(&registry).map_err(Error::io("create", &registry))?;
    kubelet_dir::create(&config.kubelet_dir)?;
    Ok(registry)
}

/// Connects to a driver and adds it to the CSINode; returns whether that has succeeded.
async fn register(ctx: &Ctx, plugin: &Plugin) -> bool {
    let registered = tokio::time::timeout(REGISTRATION_TIMEOUT, connect(ctx, plugin)).await;
    let registered = registered.unwrap_or_else(|_| Err("the driver does not answer".into()));
    let has_succeeded = registered.is_ok();
    match &registered {
        Ok(()) => tracing::info!(driver = plugin.name, "CSI driver registered"),
        Err(error) => tracing::warn!(driver = plugin.name, error, "CSI driver not registered"),
    }
    if let Err(error) = plugin.notify(registered).await {
        tracing::warn!(%error, driver = plugin.name, "registrar not notified");
        return false;
    }
    has_succeeded
}

async fn connect(ctx: &Ctx, plugin: &Plugin) -> Result<(), String> {
    let driver = Driver::connect(&plugin.socket).await.map_err(|error| error.to_string())?;
    let info = driver.node_info().await.map_err(|error| error.to_string())?;
    write(ctx, &plugin.name, Some(&info)).await.map_err(|error| error.text())?;
    ctx.csi.connected.write().insert(plugin.name.clone(), driver);
    Ok(())
}

/// Adds a driver to the CSINode and the Node's labels and annotation, or removes it. Labels stay,
/// because volumes may refer to them.
async fn write(ctx: &Ctx, name: &str, info: Option<&NodeInfo>) -> Result<()> {
    let node = ctx.client.get::<Node>("", &ctx.config.name).await?;
    let annotation = node.metadata.annotations.as_ref().and_then(|all| all.get(NODE_ID));
    let mut ids: BTreeMap<String, String> =
        annotation.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    match info {
        Some(info) => ids.insert(name.to_owned(), info.id.clone()),
        None => ids.remove(name),
    };
    let ids = (!ids.is_empty()).then(|| json!(ids).to_string());
    let labels = info.map(|info| info.topology.clone()).unwrap_or_default();
    let patch = json!({"metadata": {"annotations": {NODE_ID: ids}, "labels": labels}});
    ctx.client.patch::<Node>("", &ctx.config.name, Patch::Merge(patch)).await?;
    // After the labels: provisioners expect those that the CSINode names.
    let mut attempt = 1;
    loop {
        match write_csi_node(ctx, &node, name, info).await {
            Err(error)
                if attempt < MAX_ATTEMPTS && (error.is_conflict() || error.is_already_exists()) =>
            {
                attempt += 1;
            }
            written => break written?,
        }
    }
    Ok(())
}

async fn write_csi_node(
    ctx: &Ctx,
    node: &Node,
    name: &str,
    info: Option<&NodeInfo>,
) -> Result<(), client::Error> {
    let stored = ctx.client.find::<CSINode>("", &ctx.config.name).await?;
    let is_new = stored.is_none();
    let mut object = stored.unwrap_or_else(|| new_csi_node(node));
    let before = object.spec.drivers.clone();
    object.spec.drivers.retain(|driver| driver.name != name);
    object.spec.drivers.extend(info.map(|info| CSINodeDriver {
        name: name.to_owned(),
        node_id: info.id.clone(),
        topology_keys: Some(info.topology.keys().cloned().collect()),
        allocatable: info.max_volumes.map(|count| VolumeNodeResources {
            count: Some(i32::try_from(count).unwrap_or(i32::MAX)),
        }),
    }));
    object.spec.drivers.sort_by(|one, other| one.name.cmp(&other.name));
    if is_new {
        ctx.client.create(&object).await?;
    } else if object.spec.drivers != before {
        ctx.client.update(&object).await?;
    }
    Ok(())
}

fn new_csi_node(node: &Node) -> CSINode {
    let owner = OwnerReference {
        api_version: "v1".into(),
        kind: "Node".into(),
        name: node.metadata.name.clone().unwrap_or_default(),
        uid: node.metadata.uid.clone().unwrap_or_default(),
        ..OwnerReference::default()
    };
    CSINode {
        metadata: ObjectMeta {
            name: node.metadata.name.clone(),
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        },
        spec: CSINodeSpec { drivers: Vec::new() },
        ..CSINode::default()
    }
}
