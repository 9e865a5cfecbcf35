//! Rejects nodes without the requested resources, and scores nodes by their allocation.

mod shortage;
mod strategy;

use super::dynamic_resources::{self, provides};
use crate::{
    event::Event,
    framework::{Args, Finding, Plugin, PreFilter, Reason, Scorer, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
};
use serde::Deserialize;
use std::{borrow::Cow, sync::Arc};
use strategy::Strategy;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    ignored_resources: Vec<String>,
    ignored_resource_groups: Vec<String>,
    scoring_strategy: Option<strategy::Settings>,
}

impl Settings {
    /// Only extended resources can be ignored.
    fn ignores(&self, name: &str) -> bool {
        name.split_once('/').is_some_and(|(group, _)| {
            self.ignored_resources.iter().any(|one| one == name)
                || self.ignored_resource_groups.iter().any(|one| one == group)
        })
    }
}

struct NodeResourcesFit {
    settings: Arc<Settings>,
    strategy: Strategy,
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let mut settings: Settings = args.parse();
    for (at, name) in settings.ignored_resources.iter().enumerate() {
        args.check_name(&format!("ignoredResources[{at}]"), name);
    }
    for (at, group) in settings.ignored_resource_groups.iter().enumerate() {
        let field = format!("ignoredResourceGroups[{at}]");
        if group.contains('/') {
            args.invalid(&field, group.as_str(), "resource group name can't contain '/'");
        }
        args.check_name(&field, group);
    }
    let strategy = Strategy::new(settings.scoring_strategy.take(), args);
    Box::new(NodeResourcesFit { settings: Arc::new(settings), strategy })
}

fn advertises(node: &NodeInfo, resource: &str) -> bool {
    node.allocatable.scalars.get(resource).is_some_and(|amount| *amount > 0)
}

/// Compares the requests of a Pod with the free resources of a node. Claims provide the `claimed` resources that the
/// node doesn't advertise.
fn fit(pod: &PodInfo, node: &NodeInfo, settings: &Settings, claimed: &[&String]) -> Verdict {
    let mut reasons: Vec<Reason> = Vec::new();
    let mut exceeds_node = false;
    if i64::try_from(node.pods.len()).unwrap_or(i64::MAX) >= node.allowed_pods {
        reasons.push(Cow::Borrowed("Too many pods"));
    }
    let mut compare = |wanted: i64, used: i64, all: i64, reason: &dyn Fn() -> Reason| {
        if wanted > 0 && wanted > all - used {
            reasons.push(reason());
            exceeds_node |= wanted > all;
        }
    };
    let (wanted, used, all) = (&pod.requests, &node.requested, &node.allocatable);
    compare(wanted.milli_cpu, used.milli_cpu, all.milli_cpu, &|| "Insufficient cpu".into());
    compare(wanted.memory, used.memory, all.memory, &|| "Insufficient memory".into());
    compare(wanted.ephemeral_storage, used.ephemeral_storage, all.ephemeral_storage, &|| {
        "Insufficient ephemeral-storage".into()
    });
    for (name, amount) in wanted.scalars.iter().filter(|(name, _)| !settings.ignores(name)) {
        if claimed.contains(&name) && !advertises(node, name) {
            continue;
        }
        let of =
            |amounts: &crate::resources::Resources| amounts.scalars.get(name).copied().unwrap_or(0);
        compare(*amount, of(used), of(all), &|| format!("Insufficient {name}").into());
    }
    if reasons.is_empty() {
        Verdict::Pass
    } else if exceeds_node {
        Verdict::Unresolvable(reasons)
    } else {
        Verdict::Unschedulable(reasons)
    }
}

/// Whether a Pod would fit on the node without any other Pods.
fn fits_empty(pod: &PodInfo, node: &NodeInfo, settings: &Settings) -> bool {
    let mut empty = NodeInfo { node: node.node.clone(), ..NodeInfo::named(&node.name) };
    empty.allocatable = node.allocatable.clone();
    empty.allowed_pods = node.allowed_pods;
    // Hints know no DeviceClasses.
    fit(pod, &empty, settings, &Vec::from_iter(pod.requests.scalars.keys())) == Verdict::Pass
}

impl Plugin for NodeResourcesFit {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, view: &Snapshot<'a>) -> PreFilter<'a> {
        let claimed =
            Vec::from_iter(pod.requests.scalars.keys().filter(|name| provides(view, name)));
        let settings = self.settings.clone();
        PreFilter::Check(Box::new(move |node: &NodeInfo| fit(pod, node, &settings, &claimed)))
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        _view: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        Some(Box::new(self.strategy.scorer(pod)))
    }

    fn is_registered_for(&self, event: &Event) -> bool {
        match event {
            Event::PodChanged { old, new } => old.requests != new.requests,
            Event::PodRemoved(_) | Event::SelfChanged { .. } => true,
            Event::DataChanged(plugin) => *plugin == dynamic_resources::NAME,
            _ => event.node().is_some(),
        }
    }

    fn explain_node(&self, pod: &PodInfo, view: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        shortage::explain(pod, node, |name| {
            !self.settings.ignores(name) && (advertises(node, name) || !provides(view, name))
        })
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::NodeAdded(node) => fits_empty(pod, node, &self.settings),
            Event::NodeChanged { old, new } => {
                let allocatable = |node: &k8s_openapi::api::core::v1::Node| {
                    node.status.as_ref().and_then(|status| status.allocatable.clone())
                };
                allocatable(old) != allocatable(new.object())
                    && fits_empty(pod, new, &self.settings)
            }
            Event::PodRemoved(_) => true,
            Event::DataChanged(dynamic_resources::NAME) => !pod.requests.scalars.is_empty(),
            Event::PodChanged { old, new } => old.requests != new.requests,
            Event::SelfChanged { old } => old.requests != pod.requests,
            _ => false,
        }
    }
}
