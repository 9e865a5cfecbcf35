//! `trireme forget`: removes a lost machine from the cluster.

use anyhow::{Context, Result, bail};
use client::{Client, DeleteOptions, ListOptions, Patch};
use k8s_openapi::api::core::v1::{Node, Pod};
use serde_json::json;
use std::net::SocketAddr;

use super::store_members::StoreMembers;
use super::{address, files};
use crate::target_cluster::{self, TargetCluster};
use crate::{status, terminal};

/// Remove a lost machine from the cluster.
///
/// Run this on a master, and only for a machine that is off: its Pods will start on other nodes. A machine that still
/// works is removed with `trireme uninstall` on that machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Name of the machine, as shown by `trireme status`.
    name: String,
    /// Do not ask for confirmation if the machine still responds.
    #[arg(long, short)]
    yes: bool,
}

/// Removes a lost machine from the store members and the nodes. Must run on a master.
pub(crate) async fn run(Args { name, yes }: Args) -> Result<()> {
    // The name becomes part of a path and of a selector, where an empty one would mean all nodes.
    if name.is_empty() || name.contains(['/', '?', '#', '%', ',', '=']) {
        bail!("{name:?} is not the name of a machine; see: trireme status");
    }
    if name == files::own_name()? {
        bail!("{name} is this machine: use `trireme uninstall`");
    }
    let target = target_cluster::open(None).await?;
    let report = status::report(&target).await?;
    report.ensure_quorum()?;
    report.ensure_dispensable(&name)?;
    if !yes && (report.responds(&name) || agent_responds(&target, &name).await?) {
        terminal::confirm(&format!(
            "{name} is still running, and should leave with `trireme uninstall`"
        ))?;
    }
    match remove(&target, &name).await? {
        true => terminal::line(format!("{name} removed from the cluster")),
        false => bail!("machine {name:?} not found; see: trireme status"),
    }
    Ok(())
}

/// Whether the agent of a node listens. The Node itself stays Ready for a while after its machine is lost.
async fn agent_responds(target: &TargetCluster, name: &str) -> Result<bool> {
    let node = Client::from_kubeconfig(&target.kubeconfig)?.find::<Node>("", name).await?;
    let endpoint = node.and_then(|node| node.status).and_then(|status| {
        let ip = status.addresses?.iter().find_map(|one| one.address.parse().ok())?;
        Some(SocketAddr::new(ip, status.daemon_endpoints?.kubelet_endpoint?.port.try_into().ok()?))
    });
    let Some(endpoint) = endpoint else { return Ok(false) };
    Ok(address::accepts_connections(endpoint).await)
}

/// Removes a machine from the store members and the nodes; returns whether it was either.
pub(super) async fn remove(target: &TargetCluster, name: &str) -> Result<bool> {
    let client = Client::from_kubeconfig(&target.kubeconfig)?;
    let was_node = match client.delete::<Node>("", name, &DeleteOptions::default()).await {
        Err(error) if error.is_not_found() => false,
        deleted => deleted.map(|_| true).context("deleting the node")?,
    };
    if let Err(error) = mark_pods_unready(&client, name).await {
        terminal::note(format!("  ! Pods of {name} stay Ready until they are deleted: {error:#}"));
    }
    let others = target.masters.iter().filter(|master| master.name != name);
    let others: Vec<String> = others.map(|master| master.client_url.clone()).collect();
    if others.is_empty() || others.len() == target.masters.len() {
        return Ok(was_node);
    }
    let mut store = StoreMembers::connect(&target.store_pki, &others).await?;
    let members = store.known().await?;
    let member = members.iter().find(|member| target_cluster::name_of(member) == name);
    if let Some(member) = member {
        store.remove(member.id).await?;
    }
    Ok(was_node || member.is_some())
}

/// Takes the Pods of a node out of their Services. Deleting them is left to the Pod garbage collector, which knows
/// when they may be replaced.
async fn mark_pods_unready(client: &Client, node: &str) -> Result<()> {
    let options = ListOptions {
        field_selector: format!("spec.nodeName={node},status.phase=Running"),
        ..ListOptions::default()
    };
    let condition = json!({"type": "Ready", "status": "False", "reason": "NodeLost",
        "lastTransitionTime": api::meta::rfc3339(jiff::Timestamp::now())});
    for pod in client.list::<Pod>("", &options).await?.items {
        let status = client::pod::condition_patch(&pod, condition.clone());
        let patch =
            Patch::Strategic(json!({"metadata": {"uid": pod.metadata.uid}, "status": status}));
        let (namespace, name) =
            (pod.metadata.namespace.unwrap_or_default(), pod.metadata.name.unwrap_or_default());
        match client.patch_status::<Pod>(&namespace, &name, patch).await {
            Err(error) if !error.is_not_found() => return Err(error.into()),
            _ => {}
        }
    }
    Ok(())
}
