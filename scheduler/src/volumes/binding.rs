//! Reserves volumes for a Pod's claims, and binds them before the Pod.

use super::{AssumedVolumes, Plan, SELECTED_NODE, is_bound, is_given_up, key};
use crate::{
    framework::{Handle, PluginData, Reservation},
    pod_info::PodInfo,
};
use client::Patch;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolume, PersistentVolumeClaim};
use serde_json::json;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

const CLAIM_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Annotation of volumes that a controller, not a user, has reserved for a claim.
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

pub(crate) struct Binding {
    pub(crate) plan: Plan,
    /// Time for the claims to be bound.
    pub(crate) timeout: Duration,
}

impl Reservation for Binding {
    fn hold(&self, data: &mut PluginData) {
        for (volume, claim) in &self.plan.bind {
            let name = volume.metadata.name.clone().unwrap_or_default();
            data.get_mut::<AssumedVolumes>().0.insert(name, key(claim));
        }
    }

    fn release(&self, data: &mut PluginData, _bound: bool) {
        for (volume, _) in &self.plan.bind {
            let name = volume.metadata.name.as_deref().unwrap_or_default();
            data.get_mut::<AssumedVolumes>().0.remove(name);
        }
    }

    fn is_slow(&self) -> bool {
        !self.plan.provision.is_empty()
    }

    fn pre_bind<'a>(
        &'a self,
        handle: &'a Handle,
        _pod: &'a PodInfo,
        node: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            self.write(handle, node).await.map_err(|why| format!("binding volumes: {why}"))
        })
    }
}

impl Binding {
    /// Binds the claims that wait for the Pod's node, and waits until they are bound.
    async fn write(&self, handle: &Handle, node: &str) -> Result<(), String> {
        let plan = &self.plan;
        for (volume, claim) in &plan.bind {
            let written = handle.client.update(&reserved(volume, claim)).await;
            written.map_err(|error| stdx::chain(&error))?;
        }
        for claim in &plan.provision {
            let meta = &claim.metadata;
            let annotations = json!({SELECTED_NODE: node});
            let patch = json!({"metadata": {
                "resourceVersion": meta.resource_version, "annotations": annotations}});
            let namespace = meta.namespace.as_deref().unwrap_or_default();
            let name = meta.name.as_deref().unwrap_or_default();
            let patched = handle
                .client
                .patch::<PersistentVolumeClaim>(namespace, name, Patch::Merge(patch))
                .await;
            patched.map_err(|error| stdx::chain(&error))?;
        }
        self.wait_until_bound(handle, node).await
    }

    /// Waits until all claims of a plan are bound; `Err` if that can't happen any more or takes too
    /// long.
    async fn wait_until_bound(&self, handle: &Handle, node: &str) -> Result<(), String> {
        let (plan, begin) = (&self.plan, Instant::now());
        for claim in plan.claims() {
            let namespace = claim.metadata.namespace.as_deref().unwrap_or_default();
            let name = claim.metadata.name.as_deref().unwrap_or_default();
            let is_provisioned = plan.provision.iter().any(|one| Arc::ptr_eq(one, claim));
            loop {
                let now = handle.volumes.claim(namespace, name);
                let now = now.ok_or_else(|| format!("claim {namespace}/{name} is gone"))?;
                if is_bound(&now) {
                    break;
                }
                if is_provisioned && is_given_up(claim, &now, node) {
                    return Err(format!("no volume could be made for {namespace}/{name}"));
                }
                if begin.elapsed() > self.timeout {
                    return Err(format!("claim {namespace}/{name} was not bound in time"));
                }
                tokio::time::sleep(CLAIM_POLL_INTERVAL).await;
            }
        }
        Ok(())
    }
}

/// The volume, reserved for a claim.
fn reserved(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> PersistentVolume {
    let mut volume = volume.clone();
    let meta = &claim.metadata;
    volume.spec.get_or_insert_default().claim_ref = Some(ObjectReference {
        api_version: Some("v1".into()),
        kind: Some("PersistentVolumeClaim".into()),
        namespace: meta.namespace.clone(),
        name: meta.name.clone(),
        uid: meta.uid.clone(),
        resource_version: meta.resource_version.clone(),
        field_path: None,
    });
    let annotations = volume.metadata.annotations.get_or_insert_default();
    annotations.insert(BOUND_BY_CONTROLLER.into(), "yes".into());
    volume
}
