//! The node's Pods and policies, as the collector of flows needs them.

use super::handle::PodHandle;
use super::manager::PodManager;
use super::{networking, spec};
use crate::ctx::Ctx;
use runtime::ContainerState;
use std::net::IpAddr;
use std::sync::Arc;

/// Time after a container's exit in which its connections may still be counted.
const RECENT_EXIT_NANOS: i128 = 5_000_000_000;

/// Returns `None` on a node without a Pod network, such as a simulated one.
pub(crate) fn collector(
    ctx: &Arc<Ctx>,
    manager: &Arc<PodManager>,
) -> Option<Arc<flows::Collector>> {
    ctx.network.as_ref()?;
    let owners = Arc::new(FlowOwners { ctx: ctx.clone(), manager: manager.clone() });
    Some(Arc::new(flows::Collector::new(owners, ctx.config.netns_dir.with_file_name("flows"))))
}

struct FlowOwners {
    ctx: Arc<Ctx>,
    manager: Arc<PodManager>,
}

impl FlowOwners {
    fn pod(&self, handle: &PodHandle) -> Option<flows::Pod> {
        let (pod, runtime_pod, id) = (handle.pod(), handle.runtime_pod(), &handle.id);
        let containers = runtime_pod.running().filter_map(|one| {
            Some(flows::Container {
                name: one.config.name.clone(),
                id: one.id.clone(),
                pid: one.pid?,
            })
        });
        let containers: Vec<_> = containers.collect();
        let (first, sandbox) = (containers.first()?, runtime_pod.sandbox.as_ref()?);
        let recently = jiff::Timestamp::now().as_nanosecond() - RECENT_EXIT_NANOS;
        let is_alone = runtime_pod.containers.iter().all(|one| {
            one.config.name == first.name
                || matches!(&one.state, ContainerState::Exited(exit) if i128::from(exit.finished_at) < recently)
        });
        let netns =
            sandbox.netns.clone().unwrap_or_else(|| format!("/proc/{}/ns/net", first.pid).into());
        Some(flows::Pod {
            name: flows::PodName { namespace: id.namespace.clone(), name: id.name.clone() },
            netns: (!spec::host_network(&pod)).then_some(netns),
            addresses: networking::existing_ips(&self.ctx, id, &pod, Some(sandbox)),
            sole_container: is_alone.then(|| first.name.clone()),
            containers,
        })
    }
}

impl flows::Node for FlowOwners {
    fn pods(&self) -> Vec<flows::Pod> {
        self.manager.all().iter().filter_map(|handle| self.pod(handle)).collect()
    }

    fn tunnel_port(&self) -> u16 {
        network::TUNNEL_PORT
    }

    fn denial_log(&self) -> Option<u16> {
        self.ctx.policies.as_ref()?.denial_log()
    }

    fn isolating_policies(&self, address: IpAddr, direction: flows::Direction) -> Vec<String> {
        self.ctx.policies.as_ref().map(|one| one.isolating(address, direction)).unwrap_or_default()
    }
}
