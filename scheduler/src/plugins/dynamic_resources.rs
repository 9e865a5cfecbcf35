//! Allocates the devices of a Pod's ResourceClaims. The crate `dra` has the rules.

use crate::{
    event::Event,
    framework::{
        Args, Failure, Feeds, Finding, Fix, Handle, Plugin, PluginData, PreFilter, Remedy,
        Reservation, Scorer, Snapshot, Verdict, Write, normalize_by_highest,
    },
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use client::resource_claim::{self as claims, Source};
use dra::{Demand, Error, Inventory, Plan, writes};
use futures::future::BoxFuture;
use k8s_openapi::api::{core::v1::Pod, resource::v1::ResourceClaim};
use serde::Deserialize;
use std::{cell::RefCell, sync::Arc, time::Duration};
use tokio::sync::watch;

pub(crate) const NAME: &str = "DynamicResources";
const FILTER_TIMEOUT: Duration = Duration::from_secs(10);
const BINDING_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(crate) struct Devices {
    pub(crate) inventory: Inventory,
    claims_changed: watch::Sender<()>,
    /// Failure of a selector in the current cycle. As upstream, it keeps the Pod from all nodes, so that it is noticed.
    failure: RefCell<Option<String>>,
}

pub(crate) fn feeds(feeds: &mut Feeds) {
    feeds.watch(|data, change| data.get_mut::<Devices>().inventory.class_changed(&change));
    feeds.watch(|data, change| data.get_mut::<Devices>().inventory.rule_changed(&change));
    feeds.watch(|data, change| data.get_mut::<Devices>().inventory.slice_changed(&change));
    feeds.watch(|data, change| {
        let devices = data.get_mut::<Devices>();
        devices.claims_changed.send_replace(());
        devices.inventory.claim_changed(&change)
    });
}

/// Whether this plugin provides an extended resource on nodes that don't advertise it.
pub(crate) fn provides(view: &Snapshot, resource: &str) -> bool {
    view.data.get::<Devices>().is_some_and(|all| all.inventory.class_of(resource).is_some())
        && view.profile.has(NAME)
}

/// Whether the controller has yet to make a claim from one of the Pod's templates.
pub(crate) fn lacks_claims(pod: &PodInfo) -> bool {
    claims::entries(&pod.pod)
        .iter()
        .any(|entry| matches!(claims::source(&pod.pod, entry), Source::Template(_)))
}

/// The devices that a Pod asks for, if any, and if its claims are valid.
pub(crate) fn demand_of<'a>(data: &'a PluginData, pod: &'a PodInfo) -> Option<Demand<'a>> {
    Demand::new(&data.get::<Devices>()?.inventory, &pod.pod, FILTER_TIMEOUT).ok()?
}

/// Frees the devices that an interrupted binding has left with an unschedulable Pod.
pub(crate) fn cleanup(data: &PluginData, pod: &PodInfo) -> Option<Write> {
    let (stale, pod) =
        (Demand::stale_claims(&data.get::<Devices>()?.inventory, &pod.pod), pod.pod.clone());
    (!stale.is_empty()).then(|| Write {
        plugin: NAME,
        run: Box::new(|handle| Box::pin(async move { release_all(&handle, stale, &pod).await })),
    })
}

async fn release_all(handle: &Handle, claims: Vec<Arc<ResourceClaim>>, pod: &Pod) {
    for claim in claims {
        if let Err(error) = writes::release(&handle.client, &claim, pod).await {
            let (meta, error) = (&claim.metadata, stdx::chain(&error));
            tracing::warn!(
                namespace = meta.namespace,
                claim = meta.name,
                error,
                "claim of unbound pod not released"
            );
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    filter_timeout: String,
    binding_timeout: String,
}

struct DynamicResources {
    filter_timeout: Duration,
    binding_timeout: Duration,
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let settings: Settings = args.parse();
    Box::new(DynamicResources {
        filter_timeout: args
            .duration("filterTimeout", &settings.filter_timeout)
            .unwrap_or(FILTER_TIMEOUT),
        binding_timeout: args
            .duration("bindingTimeout", &settings.binding_timeout)
            .unwrap_or(BINDING_TIMEOUT),
    })
}

/// As upstream, no Pod is preempted for its devices.
fn verdict(error: Error) -> Verdict {
    match error {
        Error::Shortage(_) => Verdict::unresolvable("cannot allocate all claims"),
        Error::Elsewhere(_) => Verdict::unresolvable("resourceclaim not available on the node"),
        other => Verdict::Unresolvable(vec![other.to_string().into()]),
    }
}

impl DynamicResources {
    fn demand<'a>(
        &self,
        pod: &'a PodInfo,
        view: &Snapshot<'a>,
    ) -> Result<Option<(&'a Devices, Demand<'a>)>, Error> {
        if claims::entries(&pod.pod).is_empty() && pod.requests.scalars.is_empty() {
            return Ok(None);
        }
        let Some(devices) = view.data.get::<Devices>() else {
            return Demand::new(&Inventory::default(), &pod.pod, self.filter_timeout).map(|_| None);
        };
        Ok(Demand::new(&devices.inventory, &pod.pod, self.filter_timeout)?
            .map(|demand| (devices, demand)))
    }
}

impl Plugin for DynamicResources {
    fn is_gated(&self, pod: &PodInfo) -> bool {
        lacks_claims(pod)
    }

    fn pre_filter<'a>(&self, pod: &'a PodInfo, view: &Snapshot<'a>) -> PreFilter<'a> {
        let (devices, demand) = match self.demand(pod, view) {
            Ok(Some(found)) => found,
            Ok(None) => return PreFilter::Skip,
            Err(error) => return PreFilter::Reject(verdict(error)),
        };
        devices.failure.borrow_mut().take_if(|_| !view.is_hypothetical());
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            let Err(error) = demand.plan(node.object()) else { return Verdict::Pass };
            let Error::Invalid(why) = error else { return verdict(error) };
            // One message for all nodes.
            verdict(Error::Invalid(devices.failure.borrow_mut().get_or_insert(why).clone()))
        }))
    }

    fn post_filter(&self, pod: &PodInfo, view: &Snapshot, _: &Failure) -> Option<Remedy> {
        let write = Some(cleanup(view.data, pod)?);
        Some(Remedy { message: "deallocating ResourceClaims".into(), write, ..Remedy::default() })
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        view: &Snapshot<'a>,
        _: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let (_, demand) =
            self.demand(pod, view).ok()?.filter(|(_, demand)| demand.has_alternatives())?;
        Some(Box::new(demand))
    }

    fn reserve(
        &self,
        pod: &PodInfo,
        view: &Snapshot,
        node: &NodeInfo,
    ) -> Result<Option<Box<dyn Reservation>>, Verdict> {
        let Some((devices, demand)) = self.demand(pod, view).map_err(verdict)? else {
            return Ok(None);
        };
        if let Some(why) = devices.failure.take() {
            return Err(verdict(Error::Invalid(why)));
        }
        let plan = demand.plan(node.object()).map_err(verdict)?;
        Ok(Some(Box::new(Allocation {
            plan,
            changes: devices.claims_changed.subscribe(),
            timeout: self.binding_timeout,
        })))
    }

    fn explain_node(&self, pod: &PodInfo, view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let error = self
            .demand(pod, view)
            .ok()
            .flatten()
            .and_then(|(_, demand)| demand.plan(node.object()).err());
        let finding = |error: Error| {
            let advice = "free or add matching devices, tolerate their taints, or ask for fewer";
            Finding::new(error.to_string())
                .with(matches!(error, Error::Shortage(_)).then(|| Fix::advice(advice)))
        };
        error.map(finding).into_iter().collect()
    }

    fn explain_pod(&self, pod: &PodInfo, view: &Snapshot) -> Vec<Finding> {
        let error = match self.demand(pod, view) {
            Ok(Some((_, demand))) => {
                let errors = view.nodes().filter_map(|node| demand.plan(node.object()).err());
                // It counts only on nodes that pass the other filters, which the scheduler's verdict shows.
                let conditions =
                    pod.pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
                let messages: String =
                    conditions.filter_map(|one| one.message.as_deref()).collect();
                errors
                    .filter(|error| matches!(error, Error::Invalid(_)))
                    .find(|error| messages.contains(&error.to_string()))
            }
            other => other.err(),
        };
        let fix = match &error {
            Some(Error::MissingClaim { name, .. }) => {
                Some(Fix::advice(format!("create the ResourceClaim {name}")))
            }
            _ => None,
        };
        error.map(|error| Finding::new(error.to_string()).with(fix)).into_iter().collect()
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        event.node().is_some() || matches!(event, Event::SelfChanged { .. })
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::NodeChanged { old, new } => {
                let [old, new] = [*old, new.object()]
                    .map(|node| node.status.as_ref().map(|status| &status.allocatable));
                event.changes_topology() || old != new
            }
            Event::SelfChanged { old } => self.is_gated(old) != self.is_gated(pod),
            _ => event.changes_topology(),
        }
    }
}

impl Scorer for Demand<'_> {
    fn score(&self, node: &NodeInfo) -> i64 {
        self.plan(node.object()).map_or(0, |plan| plan.score())
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize_by_highest(scores, false);
    }
}

pub(crate) struct Allocation {
    pub(crate) plan: Plan,
    changes: watch::Receiver<()>,
    timeout: Duration,
}

/// `None` if the leader's term is over.
fn inspect<T>(handle: &Handle, read: impl FnOnce(&Inventory) -> T) -> Option<T> {
    let mut found = None;
    handle.update(|data| {
        found = Some(read(&data.get_mut::<Devices>().inventory));
        false
    });
    found
}

impl Allocation {
    async fn write(&self, handle: &Handle, pod: &Pod) -> Result<(), Error> {
        let (mut changes, ended) =
            (self.changes.clone(), || Error::Outdated("leadership has ended".into()));
        for written in writes::reserve(&handle.client, &self.plan, pod).await? {
            while !inspect(handle, |inventory| written.is_ready(inventory, pod))
                .ok_or_else(ended)??
            {
                changes.changed().await.map_err(|_| ended())?;
            }
        }
        Ok(())
    }
}

impl Reservation for Allocation {
    fn hold(&self, data: &mut PluginData) {
        data.get_mut::<Devices>().inventory.hold(&self.plan);
    }

    fn release(&self, data: &mut PluginData, _bound: bool) {
        data.get_mut::<Devices>().inventory.release(&self.plan);
    }

    fn is_slow(&self) -> bool {
        self.plan.has_binding_conditions()
    }

    fn pre_bind<'a>(
        &'a self,
        handle: &'a Handle,
        pod: &'a PodInfo,
        _node: &'a str,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async {
            let written = tokio::time::timeout(self.timeout, self.write(handle, &pod.pod)).await;
            written.map_err(|_| "device binding timeout")?.map_err(|error| stdx::chain(&error))
        })
    }

    fn undo<'a>(&'a self, handle: &'a Handle, pod: &'a PodInfo) -> BoxFuture<'a, ()> {
        let touched = inspect(handle, |inventory| writes::touched(inventory, &self.plan, &pod.pod));
        Box::pin(release_all(handle, touched.unwrap_or_default(), &pod.pod))
    }
}
