//! The PodResources API, from which monitoring agents and network plugins learn the Pods' devices.

use crate::claims::{Claims, Granted};
use crate::manager::{Manager, Pod};
use crate::pb::v1::{self as pb, pod_resources_lister_server::PodResourcesLister};
use crate::pb::v1beta1::{CdiDevice, Empty};
use crate::state::State;
use tonic::{Request, Response, Status};

fn device(state: &State, resource: &str, id: &str) -> pb::Devices {
    let topology = state.device(resource, id).and_then(|device| device.topology.clone());
    pb::Devices { resource: resource.into(), ids: vec![id.into()], topology }
}

fn claim(Granted { claim, devices, .. }: Granted) -> pb::Claim {
    let devices = devices.into_iter().map(|one| pb::ClaimedDevice {
        cdi_devices: one.cdi_ids.into_iter().map(|name| CdiDevice { name }).collect(),
        driver: one.driver,
        pool: one.pool,
        name: one.name,
        share_id: one.share_id,
    });
    pb::Claim { name: claim.name, namespace: claim.namespace, devices: devices.collect() }
}

fn of_pod(state: &State, claims: &Claims, pod: Pod) -> pb::PodResources {
    let containers = pod.containers.into_iter().filter(|one| !one.is_init).map(|container| {
        let mut devices = Vec::new();
        for one in state.of_container(&pod.uid, &container.name) {
            devices.extend(one.ids.iter().map(|id| device(state, &one.resource, id)));
        }
        let claims =
            claims.of_container(&pod.uid, &container.name).into_iter().map(claim).collect();
        pb::ContainerResources { name: container.name, devices, claims }
    });
    pb::PodResources { containers: containers.collect(), name: pod.name, namespace: pod.namespace }
}

fn all(manager: &Manager) -> Vec<pb::PodResources> {
    let pods = manager.pods.get().map(|pods| pods.list()).unwrap_or_default();
    let state = manager.state.lock();
    pods.into_iter()
        .filter(|pod| !pod.name.is_empty())
        .map(|pod| of_pod(&state, &manager.claims, pod))
        .collect()
}

#[tonic::async_trait]
impl PodResourcesLister for Manager {
    async fn list(&self, _: Request<Empty>) -> Result<Response<pb::ListResponse>, Status> {
        Ok(Response::new(pb::ListResponse { pods: all(self) }))
    }

    async fn get_allocatable_resources(
        &self,
        _: Request<Empty>,
    ) -> Result<Response<pb::AllocatableResponse>, Status> {
        let (state, mut devices) = (self.state.lock(), Vec::new());
        for (name, resource) in &state.resources {
            devices.extend(resource.healthy().map(|one| device(&state, name, &one.id)));
        }
        Ok(Response::new(pb::AllocatableResponse { devices }))
    }

    async fn get(
        &self,
        request: Request<pb::GetRequest>,
    ) -> Result<Response<pb::GetResponse>, Status> {
        let pb::GetRequest { name, namespace } = request.into_inner();
        match all(self).into_iter().find(|pod| pod.name == name && pod.namespace == namespace) {
            None => Err(Status::unknown(format!("pod {name} in namespace {namespace} not found"))),
            pod => Ok(Response::new(pb::GetResponse { pod })),
        }
    }
}
