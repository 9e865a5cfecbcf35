//! Default selector of a Pod, from its Services and its owner: default topology spreading applies
//! to the Pods that it matches.

use crate::pod_info::PodInfo;
use client::selector::Selector;
use client::{Informer, Informers};
use k8s_openapi::{
    api::{
        apps::v1::{ReplicaSet, StatefulSet},
        core::v1::{ReplicationController, Service},
    },
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};

/// Finds the selectors of Services and of Pods' owners.
pub trait Workloads: Send + Sync {
    /// Combined selector of the Services and the owner of `pod`; `None` without any.
    fn selector(&self, pod: &PodInfo) -> Option<Selector>;
}

pub(crate) struct FromInformers {
    services: Informer<Service>,
    replica_sets: Informer<ReplicaSet>,
    stateful_sets: Informer<StatefulSet>,
    replication_controllers: Informer<ReplicationController>,
}

impl FromInformers {
    pub(crate) fn new(informers: &Informers) -> Self {
        Self {
            services: informers.of(),
            replica_sets: informers.of(),
            stateful_sets: informers.of(),
            replication_controllers: informers.of(),
        }
    }

    pub(crate) async fn synced(&self) {
        self.services.synced().await;
        self.replica_sets.synced().await;
        self.stateful_sets.synced().await;
        self.replication_controllers.synced().await;
    }

    fn owner(&self, namespace: &str, owner: &OwnerReference) -> Option<Selector> {
        match (owner.api_version.as_str(), owner.kind.as_str()) {
            ("apps/v1", "ReplicaSet") => {
                let set = self.replica_sets.get(namespace, &owner.name)?;
                Some(Selector::compile(Some(&set.spec.selector)))
            }
            ("apps/v1", "StatefulSet") => {
                let set = self.stateful_sets.get(namespace, &owner.name)?;
                Some(Selector::compile(Some(&set.spec.selector)))
            }
            ("v1", "ReplicationController") => {
                let controller = self.replication_controllers.get(namespace, &owner.name)?;
                Some(Selector::from_map(controller.spec.as_ref()?.selector.iter().flatten()))
            }
            _ => None,
        }
    }
}

impl Workloads for FromInformers {
    fn selector(&self, pod: &PodInfo) -> Option<Selector> {
        let mut all = Selector::default();
        for service in client::pod::services(&self.services, &pod.pod) {
            let wanted = service.spec.as_ref().and_then(|spec| spec.selector.as_ref());
            all.and(Selector::from_map(wanted.into_iter().flatten()));
        }
        let owners = pod.pod.metadata.owner_references.iter().flatten();
        if let Some(owner) = owners.into_iter().find(|owner| owner.controller == Some(true))
            && let Some(selector) = self.owner(&pod.namespace, owner)
        {
            all.and(selector);
        }
        (!all.is_everything()).then_some(all)
    }
}
