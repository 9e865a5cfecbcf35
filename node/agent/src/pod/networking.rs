//! A Pod's network: its address, its network namespace and its host ports.
//!
//! A new Pod gets the network of the node's settings. A running one keeps the network that has connected it, so both the
//! built-in network and the CNI plugins are asked for its addresses and told of its end.

use super::spec::{self, PodId};
use super::{cni, host_port};
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use k8s_openapi::api::core::v1::Pod;
use std::net::IpAddr;
use std::path::PathBuf;
use stdx::PerFamily;

pub(super) struct NetworkAttachment {
    /// Empty if the plugins of an engine choose them.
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
        return Ok(NetworkAttachment { ips: ctx.config.node_ips().iter().collect(), netns: None });
    }
    let unregistered = || Error::Pod("the node has no pod CIDR before it is registered".into());
    let pod_cidr = ctx.pod_cidr.ok_or_else(unregistered)?;
    let Some(network) = &ctx.network else {
        let ips = ctx.ip_allocator.allocate(&id.uid, pod_cidr);
        let ips = ips.ok_or_else(|| Error::Pod("no address is left for the pod".into()))?;
        return Ok(NetworkAttachment { ips: ips.iter().collect(), netns: None });
    };
    let (netns, uses_cni) = (netns_path(ctx, id), ctx.config.cni().is_some());
    // An earlier attempt may have been made with the other network, or before a reboot.
    if uses_cni {
        network.teardown_pod(&id.uid).await?;
    }
    if !uses_cni || !network::netns::exists(&netns) {
        Box::pin(ctx.cni.delete(&id.uid)).await?;
    }
    if ctx.runtime.features().owns_network {
        let reserved =
            (!uses_cni).then(|| network.reserve(&id.uid, &id.to_string())).transpose()?;
        let ips: Vec<_> = reserved.iter().flat_map(|address| address.ips.iter()).collect();
        open_host_ports(ctx, id, pod, &ips);
        return Ok(NetworkAttachment { ips, netns: None });
    }
    if super::user_namespace::is_requested(pod) {
        let ids = super::user_namespace::ids(&ctx.config, &id.uid).await?;
        ctx.runtime.create_owned_netns(&netns, ids).await?;
    } else {
        network::netns::create(&netns).await?;
    }
    let request =
        network::PodRequest { uid: id.uid.clone(), name: id.to_string(), netns: netns.clone() };
    let address = if uses_cni {
        Box::pin(ctx.cni.add(&request, cni::capabilities(pod, pod_cidr)?)).await?
    } else {
        network.setup_pod(&request).await?
    };
    let ips = primary_first(ctx, address.ips.iter());
    open_host_ports(ctx, id, pod, &ips);
    Ok(NetworkAttachment { ips, netns: Some(netns) })
}

/// One address of each family, that of the node's primary family first, as the kubelet's `sortPodIPs`.
fn primary_first(ctx: &Ctx, ips: impl IntoIterator<Item = IpAddr>) -> Vec<IpAddr> {
    let mut ips: Vec<_> = ips.into_iter().collect();
    ips.sort_by_key(|ip| ip.is_ipv4() != ctx.config.node_ip.is_ipv4());
    ips.dedup_by_key(|ip| ip.is_ipv4());
    ips
}

/// Removes a new sandbox that its engine has connected to another network, which no other node could reach.
pub(super) async fn verify(ctx: &Ctx, sandbox: runtime::Sandbox) -> Result<runtime::Sandbox> {
    let reserved = ctx.network.as_ref().and_then(|network| network.address(&sandbox.config.uid));
    match (sandbox.ips.first(), reserved) {
        (Some(ip), Some(reserved)) if reserved.ips.iter().all(|own| own != *ip) => {
            ctx.runtime.remove_pod_sandbox(&sandbox.id).await?;
            Err(Error::Pod(format!(
                "the container runtime has given the pod {ip} instead of {}: it uses another CNI configuration",
                reserved.ip
            )))
        }
        _ => Ok(sandbox),
    }
}

/// Addresses of a Pod whose sandbox is ready, also from an earlier agent.
pub(super) fn existing_ips(
    ctx: &Ctx,
    id: &PodId,
    pod: &Pod,
    sandbox: Option<&runtime::Sandbox>,
) -> Vec<IpAddr> {
    if spec::host_network(pod) {
        return ctx.config.node_ips().iter().collect();
    }
    if let Some(network) = &ctx.network {
        return match network.address(&id.uid).or_else(|| ctx.cni.address(&id.uid)) {
            Some(address) => primary_first(ctx, address.ips.iter()),
            None => primary_first(ctx, sandbox.iter().flat_map(|sandbox| sandbox.ips.clone())),
        };
    }
    let Some(status) = &pod.status else { return Vec::new() };
    let reported = status.pod_ip.iter().chain(status.pod_ips.iter().flatten().map(|one| &one.ip));
    let Some(ips) = PerFamily::<IpAddr>::first_of(reported.filter_map(|ip| ip.parse().ok())) else {
        return Vec::new();
    };
    ctx.ip_allocator.reserve(&id.uid, ips);
    ips.iter().collect()
}

/// Opens the host ports of a Pod with these addresses, and closes its others. Idempotent.
pub(super) fn open_host_ports(ctx: &Ctx, id: &PodId, pod: &Pod, ips: &[IpAddr]) {
    if let Some(host_ports) = &ctx.host_ports {
        if !spec::host_network(pod) {
            host_ports.set_addresses(&id.uid, ips);
        }
        // CNI plugins forward the ports of the Pods that they connect.
        let by_plugins =
            ctx.network.as_ref().is_some_and(|network| network.address(&id.uid).is_none());
        host_ports.set(&id.uid, if by_plugins { Vec::new() } else { host_port::of_pod(pod, ips) });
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
            Box::pin(ctx.cni.delete(&id.uid)).await?;
            remove_netns(&netns_path(ctx, id)).await?;
        }
        _ => ctx.ip_allocator.release(&id.uid),
    }
    Ok(())
}
