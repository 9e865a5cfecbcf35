//! A Pod's network: its address, its network namespace and its host ports.

use super::host_port;
use super::spec::{self, PodId};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use k8s_openapi::api::core::v1::Pod;
use std::net::IpAddr;
use std::path::PathBuf;

pub(super) struct NetworkAttachment {
    pub(super) ips: Vec<IpAddr>,
    /// Path of the network namespace; `None` on the node's own network, without a pod network, or if the
    /// runtime creates it.
    pub(super) netns: Option<PathBuf>,
}

fn netns_path(ctx: &Ctx, id: &PodId) -> PathBuf {
    ctx.config.netns_dir.join(&id.uid)
}

/// Gives a Pod an address and connects its network namespace. Idempotent.
pub(super) async fn attach(ctx: &Ctx, id: &PodId, pod: &Pod) -> Result<NetworkAttachment> {
    if spec::host_network(pod) {
        return Ok(NetworkAttachment { ips: vec![ctx.config.node_ip], netns: None });
    }
    let Some(network) = &ctx.network else {
        if ctx.pod_cidr.is_none() {
            return Err(Error::Pod("the node has no pod CIDR before it is registered".into()));
        }
        let ip = ctx.ip_allocator.allocate(&id.uid);
        let ip = ip.ok_or_else(|| Error::Pod("no address is left for the pod".into()))?;
        return Ok(NetworkAttachment { ips: vec![IpAddr::V4(ip)], netns: None });
    };
    if ctx.runtime.features().owns_network {
        let ips = vec![IpAddr::V4(network.reserve(&id.uid, &id.to_string())?.ip)];
        open_host_ports(ctx, id, pod, &ips);
        return Ok(NetworkAttachment { ips, netns: None });
    }
    let netns = netns_path(ctx, id);
    if super::user_namespace::is_requested(pod) {
        let ids = super::user_namespace::ids(&ctx.config, &id.uid).await?;
        ctx.runtime.create_owned_netns(&netns, ids).await?;
    } else {
        network::netns::create(&netns).await?;
    }
    let request =
        network::PodRequest { uid: id.uid.clone(), name: id.to_string(), netns: netns.clone() };
    let address = network.setup_pod(&request).await?;
    let ips = vec![IpAddr::V4(address.ip)];
    open_host_ports(ctx, id, pod, &ips);
    Ok(NetworkAttachment { ips, netns: Some(netns) })
}

/// Removes a new sandbox that its engine has connected to another network, which no other node could reach.
pub(super) async fn verify(ctx: &Ctx, sandbox: runtime::Sandbox) -> Result<runtime::Sandbox> {
    let reserved = ctx.network.as_ref().and_then(|network| network.address(&sandbox.config.uid));
    match (sandbox.ips.first(), reserved) {
        (Some(ip), Some(reserved)) if *ip != IpAddr::V4(reserved.ip) => {
            ctx.runtime.remove_pod_sandbox(&sandbox.id).await?;
            Err(Error::Pod(format!(
                "the container runtime has given the pod {ip} instead of {}: it uses another CNI configuration",
                reserved.ip
            )))
        }
        _ => Ok(sandbox),
    }
}

/// Addresses that an earlier agent has given a Pod whose sandbox is ready.
pub(super) fn existing_ips(ctx: &Ctx, id: &PodId, pod: &Pod) -> Vec<IpAddr> {
    if spec::host_network(pod) {
        return vec![ctx.config.node_ip];
    }
    if let Some(network) = &ctx.network {
        return network.address(&id.uid).map(|address| address.ip.into()).into_iter().collect();
    }
    let reported = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref());
    let ip: Option<IpAddr> = reported.and_then(|ip| ip.parse().ok());
    if let Some(IpAddr::V4(ip)) = ip {
        ctx.ip_allocator.reserve(&id.uid, ip);
    }
    ip.into_iter().collect()
}

/// Opens the host ports of a Pod with these addresses, and closes its others. Idempotent.
pub(super) fn open_host_ports(ctx: &Ctx, id: &PodId, pod: &Pod, ips: &[IpAddr]) {
    if let Some(host_ports) = &ctx.host_ports {
        host_ports.set(&id.uid, host_port::of_pod(pod, ips));
    }
}

/// Removes a Pod's network namespace, and the user namespace that owns it.
pub(crate) async fn remove_netns(netns: &std::path::Path) -> Result<()> {
    network::netns::remove(&runtime::user_namespace::owner_of(netns)).await?;
    Ok(network::netns::remove(netns).await?)
}

/// Disconnects a Pod and releases its address. Idempotent.
pub(super) async fn detach(ctx: &Ctx, id: &PodId, pod: &Pod) -> Result<()> {
    open_host_ports(ctx, id, pod, &[]);
    match &ctx.network {
        Some(network) if !spec::host_network(pod) => {
            network.teardown_pod(&id.uid).await?;
            remove_netns(&netns_path(ctx, id)).await?;
        }
        _ => ctx.ip_allocator.release(&id.uid),
    }
    Ok(())
}
