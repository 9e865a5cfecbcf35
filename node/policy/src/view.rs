//! Everything from which a node's rules follow.

use crate::endpoint::{Endpoint, Party};
use crate::policy::{Direction, Policy};
use client::selector::Labels;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct View {
    /// By namespace, ordered by name.
    pub(crate) policies: HashMap<String, Vec<Arc<Policy>>>,
    /// Revision up to which `policies` has all changes.
    #[serde(skip)]
    pub(crate) revision: Option<u64>,
    pub(crate) namespaces: HashMap<String, Arc<Labels>>,
    /// Owners of addresses according to the API server.
    pub(crate) reported: HashMap<IpAddr, Arc<Endpoint>>,
    /// Pods of this node according to its agent, which takes precedence.
    pub(crate) local: BTreeMap<IpAddr, Arc<Endpoint>>,
}

/// Changes of a view that the table lacks.
#[derive(Default)]
pub(crate) struct Changes {
    /// Policies or local Pods have changed.
    pub(crate) chains: bool,
    /// Addresses whose owner, or its namespace, has changed.
    pub(crate) addresses: HashSet<IpAddr>,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        !self.chains && self.addresses.is_empty()
    }
}

impl View {
    pub(crate) fn party(&self, address: IpAddr) -> Party<'_> {
        let pod = self.local.get(&address).or_else(|| self.reported.get(&address)).map(Arc::as_ref);
        let namespace_labels =
            pod.and_then(|pod| self.namespaces.get(&pod.namespace)).map(Arc::as_ref);
        Party { address, pod, namespace_labels }
    }

    /// Addresses of all Pods.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        let others = self.reported.keys().filter(|address| !self.local.contains_key(address));
        self.local.keys().chain(others).copied()
    }

    pub(crate) fn policies_in<'a>(
        &'a self,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Policy> + use<'a> {
        self.policies.get(namespace).into_iter().flatten().map(Arc::as_ref)
    }

    pub(crate) fn isolates(&self, pod: &Endpoint) -> bool {
        let selects = |policy: &Policy| {
            Direction::BOTH.iter().any(|one| policy.rules_for(pod, *one).is_some())
        };
        self.policies_in(&pod.namespace).any(selects)
    }

    pub(crate) fn set_policies(&mut self, mut policies: Vec<Arc<Policy>>, changes: &mut Changes) {
        policies.sort_by(|a, b| a.name().cmp(b.name()));
        self.policies.clear();
        for policy in policies {
            self.policies.entry(policy.namespace().to_owned()).or_default().push(policy);
        }
        changes.chains = true;
    }

    /// Adds or replaces a local Pod, which takes its addresses from any other.
    pub(crate) fn set_local(&mut self, pod: &Arc<Endpoint>, changes: &mut Changes) {
        self.retain_local(|uid| uid != pod.uid, changes);
        self.local.extend(pod.addresses.iter().map(|address| (*address, pod.clone())));
        changes.addresses.extend(&pod.addresses);
        changes.chains = true;
    }

    pub(crate) fn retain_local(&mut self, keep: impl Fn(&str) -> bool, changes: &mut Changes) {
        self.local.retain(|address, pod| {
            let is_kept = keep(&pod.uid);
            if !is_kept {
                changes.addresses.insert(*address);
                changes.chains = true;
            }
            is_kept
        });
    }

    /// Records the Pods that report an address. One that several report has no owner: it must not get the permissions
    /// of a Pod whose status is outdated.
    pub(crate) fn set_reported(
        &mut self,
        address: IpAddr,
        pods: &[Arc<Endpoint>],
        changes: &mut Changes,
    ) {
        match pods {
            [only] => self.reported.insert(address, only.clone()),
            _ => self.reported.remove(&address),
        };
        changes.addresses.insert(address);
    }

    pub(crate) fn set_namespaces(
        &mut self,
        namespaces: HashMap<String, Arc<Labels>>,
        changes: &mut Changes,
    ) {
        let names = namespaces.keys().chain(self.namespaces.keys());
        let changed: HashSet<&String> =
            names.filter(|name| namespaces.get(*name) != self.namespaces.get(*name)).collect();
        let pods = self.reported.iter().chain(&self.local);
        changes.addresses.extend(
            pods.filter(|(_, pod)| changed.contains(&pod.namespace)).map(|(address, _)| *address),
        );
        self.namespaces = namespaces;
    }
}
