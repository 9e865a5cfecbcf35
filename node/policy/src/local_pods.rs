//! The agent's handle: it reports the Pods of the node, and waits for their rules.

use crate::endpoint::Endpoint;
use crate::error::Error;
use crate::policy::{Direction, Policy};
use crate::view::View;
use crate::watches::Cached;
use client::{Client, Kind, List, ListOptions, Partial};
use k8s_openapi::api::core::v1::Pod;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// Timeout of the list of policies, and of the wait for the rules.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of the list for a Pod that can start without it.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Occasion on which a Pod gets a sandbox. Except for the first, it starts with the last known policies if no master
/// responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    First,
    Repeated,
    /// A static Pod, which may have no object at the API server.
    Static,
}

/// Message to the main loop.
pub(crate) enum Message {
    Set(Arc<Endpoint>),
    Remove(String),
    Retain(HashSet<String>),
    Wait(Waiter),
}

/// A Pod whose first container waits for its rules.
pub(crate) struct Waiter {
    pub(crate) pod: Arc<Endpoint>,
    pub(crate) start: Start,
    /// Policies of its namespace, if a master has listed them.
    pub(crate) listed: Option<List<Partial>>,
    /// Reason to wait, if any.
    pub(crate) pending: watch::Sender<Option<String>>,
}

impl Waiter {
    /// Reason for which the view is too old for the Pod, if any. `is_watched`: the view is not just the saved one.
    pub(crate) fn obstacle(&self, view: &View, is_watched: bool) -> Option<String> {
        let listed = self.listed.as_ref()?;
        if listed.items.is_empty() && view.policies.is_empty() {
            return None;
        }
        if !is_watched || !has_caught_up(view, &self.pod.namespace, listed) {
            return Some("the node has not received the latest network policies".into());
        }
        let address = self.pod.addresses.first()?;
        let is_reported = view.reported.get(address).is_some_and(|owner| owner.uid == self.pod.uid);
        (!is_reported && self.start != Start::Static && !view.policies.is_empty()).then(|| {
            format!("the API server does not show this pod as the only one with {address}")
        })
    }
}

/// Whether the view has every change up to a list. The revision of a quiet watch lags, so the objects are compared.
fn has_caught_up(view: &View, namespace: &str, listed: &List<Partial>) -> bool {
    let known: HashMap<&str, _> =
        view.policies_in(namespace).map(|one| (one.name(), one.revision())).collect();
    let is_known = |one: &Partial| {
        let revision =
            one.metadata.resource_version.as_deref().and_then(|text| text.parse::<u64>().ok());
        known.get(one.metadata.name.as_deref().unwrap_or_default()) == Some(&revision)
    };
    view.revision > listed.revision().parse().ok()
        || (known.len() == listed.items.len() && listed.items.iter().all(is_known))
}

/// Pods of this node. Clones share their state.
#[derive(Clone)]
pub struct LocalPods {
    pub(crate) client: Client,
    pub(crate) messages: Arc<Mutex<Vec<Message>>>,
    pub(crate) wake: Arc<Notify>,
    pub(crate) has_policies: Arc<AtomicBool>,
    /// Only the main loop changes it.
    pub(crate) view: Arc<Mutex<View>>,
}

impl LocalPods {
    /// The client needs the credentials of a node.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            messages: Arc::default(),
            wake: Arc::default(),
            has_policies: Arc::default(),
            view: Arc::default(),
        }
    }

    fn send(&self, message: Message) {
        self.messages.lock().push(message);
        self.wake.notify_one();
    }

    /// Adds or updates a Pod.
    pub fn set(&self, pod: &Pod, addresses: &[IpAddr]) {
        self.send(Message::Set(endpoint(pod, addresses)));
    }

    /// Removes a Pod that is disconnected.
    pub fn remove(&self, uid: &str) {
        self.send(Message::Remove(uid.to_owned()));
    }

    /// Declares that all running Pods are set. Of the Pods of an earlier process, only these stay.
    pub fn complete(&self, uids: HashSet<String>) {
        self.send(Message::Retain(uids));
    }

    /// Whether the cluster has any policy.
    pub fn has_policies(&self) -> bool {
        self.has_policies.load(Ordering::Relaxed)
    }

    /// Names of the policies that isolate the local Pod with an address. Blocks while rules are written.
    pub fn isolating(&self, address: IpAddr, direction: Direction) -> Vec<String> {
        let view = self.view.lock();
        let Some(pod) = view.local.get(&address) else { return Vec::new() };
        let all = view.policies_in(&pod.namespace);
        let isolating = all.filter(|policy| policy.rules_for(pod, direction).is_some());
        isolating.map(|policy| policy.name().to_owned()).collect()
    }

    /// Sets a Pod and waits until its rules are in place. With policies, that needs its addresses in its status.
    pub async fn enforced(
        &self,
        pod: &Pod,
        addresses: &[IpAddr],
        start: Start,
    ) -> Result<(), Error> {
        let endpoint = endpoint(pod, addresses);
        self.send(Message::Set(endpoint.clone()));
        let listed = match self.list_policies(pod, start).await {
            Ok(listed) => Some(listed),
            // Masters of earlier releases. The failing watch logs a warning.
            Err(Error::List(error)) if matches!(error.code(), 403 | 404) => None,
            Err(error) if start == Start::First => return Err(error),
            Err(_) => None,
        };
        let (pending, mut reason) =
            watch::channel(Some("the node is writing other rules".to_owned()));
        self.send(Message::Wait(Waiter { pod: endpoint, start, listed, pending }));
        drop(timeout(TIMEOUT, reason.wait_for(Option::is_none)).await);
        let reason = reason.borrow().clone();
        reason.map_or(Ok(()), |reason| Err(Error::Pending(reason)))
    }

    /// Lists the policies that are not older than a Pod, which a master can do without a quorum.
    async fn list_policies(&self, pod: &Pod, start: Start) -> Result<List<Partial>, Error> {
        let revision = pod.metadata.resource_version.clone().filter(|_| start == Start::First);
        let options = ListOptions {
            resource_version: revision.unwrap_or_default(),
            ..ListOptions::default()
        };
        let resource = Cached::<Policy>::resource();
        let list = self.client.list_of(
            &resource,
            pod.metadata.namespace.as_deref().unwrap_or_default(),
            &options,
        );
        let listed =
            timeout(if start == Start::First { TIMEOUT } else { SHORT_TIMEOUT }, list).await;
        listed.map_err(|_| Error::ListTimeout)?.map_err(|error| Error::List(Box::new(error)))
    }
}

fn endpoint(pod: &Pod, addresses: &[IpAddr]) -> Arc<Endpoint> {
    let mut endpoint = Endpoint::of(pod);
    endpoint.addresses = addresses.to_vec();
    Arc::new(endpoint)
}
