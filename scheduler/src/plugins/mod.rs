//! The scheduling plugins, one per file, and their order. Nodes are filtered in this order, so it
//! determines which of several reasons users see.

pub(crate) mod balanced_allocation;
pub(crate) mod data_locality;
pub(crate) mod deadline;
pub(crate) mod default_binder;
pub(crate) mod default_preemption;
pub(crate) mod dynamic_resources;
pub(crate) mod extenders;
pub(crate) mod gang_scheduling;
pub(crate) mod image_locality;
pub(crate) mod inter_pod_affinity;
mod interference;
pub(crate) mod node_affinity;
pub(crate) mod node_name;
pub(crate) mod node_ports;
pub(crate) mod node_resources_fit;
pub(crate) mod node_unschedulable;
pub(crate) mod node_volume_limits;
pub(crate) mod pod_topology_spread;
pub(crate) mod priority_sort;
pub(crate) mod scheduling_gates;
pub(crate) mod taint_toleration;
pub(crate) mod volume_binding;
pub(crate) mod volume_restrictions;
pub(crate) mod volume_zone;

use crate::framework::{
    Args, Feeds, Plugin,
    Stage::{self, Bind, Filter, PostFilter, PreEnqueue, QueueSort, Reserve, Score},
};
use client::Informers;

/// A plugin as the configuration knows it.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) stages: &'static [Stage],
    pub(crate) build: fn(&mut Args) -> Box<dyn Plugin>,
    /// Default weight of its score.
    pub(crate) weight: i64,
    feeds: fn(&mut Feeds),
}

impl Row {
    const fn new(
        name: &'static str,
        stages: &'static [Stage],
        build: fn(&mut Args) -> Box<dyn Plugin>,
    ) -> Self {
        Self { name, stages, build, weight: 1, feeds: |_| {} }
    }

    const fn weight(self, weight: i64) -> Self {
        Self { weight, ..self }
    }

    const fn feeds(self, feeds: fn(&mut Feeds)) -> Self {
        Self { feeds, ..self }
    }
}

pub(crate) const REGISTRY: &[Row] = &[
    Row::new("SchedulingGates", &[PreEnqueue], |_| Box::new(scheduling_gates::SchedulingGates)),
    Row::new("PrioritySort", &[QueueSort], |_| Box::new(priority_sort::PrioritySort)),
    Row::new("NodeUnschedulable", &[Filter], |_| Box::new(node_unschedulable::NodeUnschedulable)),
    Row::new("NodeName", &[Filter], |_| Box::new(node_name::NodeName)),
    Row::new("TaintToleration", &[Filter, Score], |_| Box::new(taint_toleration::TaintToleration))
        .weight(3),
    Row::new("NodeAffinity", &[Filter, Score], node_affinity::build).weight(2),
    Row::new("NodePorts", &[Filter], |_| Box::new(node_ports::NodePorts)),
    Row::new("NodeResourcesFit", &[Filter, Score], node_resources_fit::build),
    Row::new("VolumeRestrictions", &[Filter], |_| {
        Box::new(volume_restrictions::VolumeRestrictions)
    }),
    Row::new("NodeVolumeLimits", &[Filter], |_| Box::new(node_volume_limits::NodeVolumeLimits)),
    Row::new("VolumeBinding", &[Filter, Score, Reserve], volume_binding::build),
    Row::new("VolumeZone", &[Filter], |_| Box::new(volume_zone::VolumeZone)),
    Row::new("PodTopologySpread", &[Filter, Score], pod_topology_spread::build).weight(2),
    Row::new("InterPodAffinity", &[Filter, Score], inter_pod_affinity::build).weight(2),
    Row::new(
        dynamic_resources::NAME,
        &[PreEnqueue, Filter, PostFilter, Score, Reserve],
        dynamic_resources::build,
    )
    .weight(2)
    .feeds(dynamic_resources::feeds),
    Row::new(gang_scheduling::NAME, &[Filter], |_| Box::new(gang_scheduling::GangScheduling))
        .feeds(gang_scheduling::feeds),
    Row::new(deadline::NAME, &[Filter], |_| Box::new(deadline::Deadline)),
    // The last filter: a node that it rejects fits otherwise.
    Row::new(data_locality::NAME, &[Filter, PostFilter, Score], data_locality::build).weight(5),
    Row::new("DefaultPreemption", &[PostFilter], default_preemption::build),
    Row::new("NodeResourcesBalancedAllocation", &[Score], balanced_allocation::build),
    Row::new("ImageLocality", &[Score], |_| Box::new(image_locality::ImageLocality)),
    Row::new("Interference", &[Score], |_| Box::new(interference::Interference))
        .weight(4)
        .feeds(interference::feeds),
    Row::new("DefaultBinder", &[Bind], |_| Box::new(default_binder::DefaultBinder)),
    // Enabled by `extenders` in the configuration.
    Row::new(extenders::NAME, &[], |_| Box::<extenders::Extenders>::default()),
];

/// Index of a plugin in [`REGISTRY`].
pub(crate) fn index(name: &str) -> Option<usize> {
    REGISTRY.iter().position(|row| row.name == name)
}

/// Starts the informers of all plugins.
pub(crate) fn feeds(informers: &Informers) -> Feeds {
    let mut feeds = Feeds::new(informers);
    for row in REGISTRY {
        feeds.plugin = row.name;
        (row.feeds)(&mut feeds);
    }
    feeds
}

#[cfg(test)]
mod tests;
