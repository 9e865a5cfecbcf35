//! The node's heartbeat: a Lease in `kube-node-lease`, renewed as long as the agent runs.
//!
//! Pods with self-fencing end with the Lease ([`client::self_fencing`]). A renewal is valid
//! from the moment it was sent; the control plane counts from the moment it sees it, which is
//! later. The runtime gets the resulting term and stops the containers when it expires, even if
//! this agent has ended ([`runtime::lease`]).

use super::fenced_pods::FencedPods;
use crate::config::Config;
use client::self_fencing::Promise;
use client::{Client, Patch};
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta, OwnerReference};
use parking_lot::Mutex;
use runtime::Runtime;
use runtime::lease::{self, Term};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::FailureLog;
use tokio::sync::{Notify, watch};
use tokio::time::MissedTickBehavior;

const NAMESPACE: &str = "kube-node-lease";
/// Length of a term without a promise of self-fencing: the control plane never replaces the node's
/// Pods by force.
const UNLIMITED: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Lower bound of the timeout for a renewal.
const MIN_RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct NodeLease {
    /// The current term, as the runtime has it.
    term: watch::Sender<Option<Term>>,
    pub(crate) pods: Mutex<FencedPods>,
    /// Version of the last promise that this agent has stored.
    stored_version: watch::Sender<Option<u64>>,
    /// Requests a renewal before the interval is over.
    is_awaited: Notify,
}

impl NodeLease {
    /// Continues the term of an earlier agent.
    pub(crate) fn new(runtime: &dyn Runtime) -> Self {
        Self {
            term: watch::Sender::new(runtime.lease()),
            pods: Mutex::default(),
            stored_version: watch::Sender::new(None),
            is_awaited: Notify::new(),
        }
    }

    /// Replaces the promise of an earlier agent, now that all of its Pods are decided.
    pub(crate) fn complete(&self) {
        self.pods.lock().is_complete = true;
        self.is_awaited.notify_one();
    }

    pub(crate) fn terms(&self) -> watch::Receiver<Option<Term>> {
        self.term.subscribe()
    }

    /// Waits until the Lease has this version of the promise, or a later one.
    pub(crate) async fn promised(&self, version: u64) {
        let mut stored = self.stored_version.subscribe();
        if *stored.borrow() < Some(version) {
            self.is_awaited.notify_one();
        }
        // Fails only without a sender, which is in `self`.
        let _ = stored.wait_for(|stored| *stored >= Some(version)).await;
    }

    /// Waits for the next successful renewal.
    pub(crate) async fn next_renewal(&self) {
        let _ = self.stored_version.subscribe().changed().await;
    }

    /// Waits until the node holds its Lease.
    pub(crate) async fn held(&self) -> Term {
        let mut term = self.term.subscribe();
        let is_held = |term: &Option<Term>| term.is_some_and(|term| term.is_held(lease::now()));
        let held = term.wait_for(is_held).await.map(|term| *term);
        match held {
            Ok(Some(term)) => term,
            // Fails only without a sender, which is in `self`.
            _ => std::future::pending().await,
        }
    }

    /// Renews the Lease until the future is dropped.
    pub(crate) async fn run(&self, config: &Config, client: &Client, runtime: &dyn Runtime) {
        let interval = config.profile.heartbeat_interval();
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut failures = FailureLog::new(format!("lease renewal of node {}", config.name));
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                () = self.is_awaited.notified() => {}
            }
            match self.renew_once(config, client, runtime).await {
                Ok(()) => failures.succeeded(),
                Err(error) => failures.failed(error),
            }
        }
    }

    async fn renew_once(
        &self,
        config: &Config,
        client: &Client,
        runtime: &dyn Runtime,
    ) -> Result<(), String> {
        let (version, mut promise) = {
            let pods = self.pods.lock();
            if pods.is_complete { (Some(pods.version), pods.promise(config)) } else { (None, None) }
        };
        let (sent_at, now) = (lease::now(), MicroTime(Timestamp::now()));
        if let Some(timeout) = promise.as_ref().map(|promise| promise.timeout)
            && self.limit_term(runtime, sent_at, timeout).await.is_err()
        {
            // The shims would not keep it. `renewed` reports why the term can't be written.
            promise = None;
        }
        // While the node's Pods are unknown, the annotations of an earlier agent stay, if the runtime keeps its promise.
        let is_decided = version.is_some() || !runtime.features().self_fencing;
        let annotations = is_decided.then(|| Promise::annotations(promise.as_ref(), &now));
        // An API server that does not respond must leave time to try another one.
        let timeout = config.profile.heartbeat_interval().max(MIN_RENEWAL_TIMEOUT);
        let renewal = tokio::time::timeout(timeout, renew(config, client, now, annotations)).await;
        let stored = renewal.map_err(|_| "timeout")?.map_err(|error| stdx::chain(&error))?;
        let extended = self.renewed(config, runtime, &stored, sent_at).await;
        self.stored_version.send_replace(version);
        extended.map_err(|error| format!("passing it on to the runtime: {}", stdx::chain(&error)))
    }

    /// Shortens the term before a promise is sent: it binds the node even if the response is lost.
    async fn limit_term(
        &self,
        runtime: &dyn Runtime,
        sent_at: i64,
        timeout: Duration,
    ) -> runtime::Result<()> {
        let last = *self.term.borrow();
        let limited = Term::renewed(last, sent_at, timeout, sent_at);
        if last.is_some_and(|last| last.expires > limited.expires) {
            self.set_term(runtime, limited).await?;
        }
        Ok(())
    }

    async fn set_term(&self, runtime: &dyn Runtime, term: Term) -> runtime::Result<()> {
        if !runtime.features().self_fencing {
            return Ok(());
        }
        runtime.set_lease(term).await?;
        self.term.send_replace(Some(term));
        Ok(())
    }

    /// Extends the term after a renewal that was sent at `sent_at`.
    async fn renewed(
        &self,
        config: &Config,
        runtime: &dyn Runtime,
        stored: &Lease,
        sent_at: i64,
    ) -> runtime::Result<()> {
        let length = Promise::of(stored).map_or(UNLIMITED, |promise| promise.timeout);
        let last = *self.term.borrow();
        let term = Term::renewed(last, sent_at, length, lease::now());
        let node = config.name.as_str();
        if let Some(last) = last.filter(|last| last.began != term.began) {
            let expired = lease::now().saturating_sub(last.expires);
            let expired_seconds = u64::try_from(expired).map(Duration::from_nanos);
            let expired_seconds = expired_seconds.unwrap_or_default().as_secs();
            tracing::warn!(node, expired_seconds, "node lease renewed after it had expired");
        }
        self.set_term(runtime, term).await
    }
}

/// Renews the Lease, or creates it; returns it as it is stored.
async fn renew(
    config: &Config,
    client: &Client,
    now: MicroTime,
    annotations: Option<Value>,
) -> Result<Lease, client::Error> {
    let mut patch = json!({"spec": {"renewTime": now, "holderIdentity": config.name}});
    if let Some(annotations) = &annotations {
        patch["metadata"] = json!({"annotations": annotations});
    }
    match client.patch::<Lease>(NAMESPACE, &config.name, Patch::Merge(patch)).await {
        Err(error) if error.is_not_found() => create(config, client, now, annotations).await,
        renewed => renewed,
    }
}

/// Creates the Lease with the Node as its owner.
async fn create(
    config: &Config,
    client: &Client,
    now: MicroTime,
    annotations: Option<Value>,
) -> Result<Lease, client::Error> {
    let node = client.find::<Node>("", &config.name).await?;
    let owner = node.and_then(|node| node.metadata.uid).map(|uid| OwnerReference {
        api_version: "v1".into(),
        kind: "Node".into(),
        name: config.name.clone(),
        uid,
        ..OwnerReference::default()
    });
    let annotations = annotations.as_ref().and_then(Value::as_object).into_iter().flatten();
    let annotations =
        annotations.filter_map(|(name, text)| Some((name.clone(), text.as_str()?.into())));
    let annotations: BTreeMap<String, String> = annotations.collect();
    let lease = Lease {
        metadata: ObjectMeta {
            name: Some(config.name.clone()),
            namespace: Some(NAMESPACE.into()),
            owner_references: owner.map(|owner| vec![owner]),
            annotations: (!annotations.is_empty()).then_some(annotations),
            ..ObjectMeta::default()
        },
        spec: Some(LeaseSpec {
            holder_identity: Some(config.name.clone()),
            lease_duration_seconds: Some(config.profile.lease_seconds()),
            renew_time: Some(now),
            ..LeaseSpec::default()
        }),
    };
    client.create(&lease).await
}
