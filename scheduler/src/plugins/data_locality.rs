//! Prefers nodes near the bytes that a Pod reads, and lets it wait a bounded time for one that has them.
//!
//! A byte counts fully on the node, half in its zone and a fifth in its region (Fluid's ratios).
//! Example: of 100 GiB, node `a` has 60 and `b`, in the same zone, 40. Then `a` scores 60 + 40/2,
//! `b` 40 + 60/2, a third node of the zone 50, and one in another zone of the region 20.

use crate::{
    event::Event,
    framework::{
        Args, Failure, Finding, Fix, Plugin, PreFilter, Remedy, Scorer, Snapshot, Verdict,
        normalize_by_highest,
    },
    node_info::NodeInfo,
    pod_info::PodInfo,
    volumes::{size, volume_name, wanted_size},
};
use api::placement::locality::{DATA_NODES, DATA_SETS, LOCALITY_WAIT};
use serde::Deserialize;
use std::{collections::HashMap, time::Duration};

pub(crate) const NAME: &str = "DataLocality";
const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";
/// Size of a data set for which neither the Pod nor a node states one.
const DEFAULT_BYTES: u64 = 1 << 30;

/// Value of a byte in the zone and in the region, in percent of one on the node.
#[derive(Clone, Copy, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DataLocality {
    zone_percentage: i32,
    region_percentage: i32,
}

impl Default for DataLocality {
    fn default() -> Self {
        Self { zone_percentage: 50, region_percentage: 20 }
    }
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let plugin: DataLocality = args.parse();
    args.check_range("zonePercentage", plugin.zone_percentage.into(), 0..=100);
    args.check_range("regionPercentage", plugin.region_percentage.into(), 0..=100);
    Box::new(plugin)
}

/// A data set or volume that a Pod reads.
struct Input<'a> {
    bytes: f64,
    /// Bytes by node, by zone and by region.
    stored: [HashMap<&'a str, f64>; 3],
}

fn domains(node: &NodeInfo) -> [Option<&str>; 3] {
    [Some(&node.name), node.label(ZONE), node.label(REGION)]
}

impl<'a> Input<'a> {
    /// A holder without a size has all bytes. `None` if no node has any.
    fn new(bytes: u64, holders: &[(&'a NodeInfo, Option<u64>)]) -> Option<Self> {
        let mut input = Self { bytes: bytes as f64, stored: Default::default() };
        for (node, share) in holders.iter().filter(|(_, share)| *share != Some(0)) {
            for (sums, domain) in input.stored.iter_mut().zip(domains(node)) {
                let Some(domain) = domain else { continue };
                *sums.entry(domain).or_default() += share.unwrap_or(bytes) as f64;
            }
        }
        (bytes > 0 && !input.stored[0].is_empty()).then_some(input)
    }

    fn stored(&self, level: usize, domain: Option<&str>) -> f64 {
        domain
            .and_then(|domain| self.stored[level].get(domain))
            .map_or(0.0, |sum| sum.min(self.bytes))
    }
}

/// The inputs of a Pod whose place is known.
fn inputs<'a>(pod: &PodInfo, snapshot: &Snapshot<'a>) -> Vec<Input<'a>> {
    let sets = DATA_SETS.of(pod.pod.metadata.annotations.as_ref()).unwrap_or_default();
    let sets = sets.iter().filter_map(|wanted| {
        let holders = Vec::from_iter(snapshot.nodes().filter_map(|node| {
            let share = node.data_sets.as_ref()?.iter().find(|one| one.name == wanted.name)?;
            Some((node, share.bytes))
        }));
        let largest = holders.iter().filter_map(|(_, bytes)| *bytes).max();
        Input::new(wanted.bytes.or(largest).unwrap_or(DEFAULT_BYTES), &holders)
    });
    let volumes = pod.claims.iter().filter_map(|claim| {
        let claim = snapshot.volumes.claim(&pod.namespace, &claim.name)?;
        let volume = volume_name(&claim).and_then(|name| snapshot.volumes.volume(name));
        let of_volume =
            volume.as_ref().and_then(|one| DATA_NODES.of(one.metadata.annotations.as_ref()));
        let shares = of_volume.or_else(|| DATA_NODES.of(claim.metadata.annotations.as_ref()))?;
        let holders = Vec::from_iter(
            shares.iter().filter_map(|one| Some((snapshot.named(&one.name)?, one.bytes))),
        );
        let bytes = volume.map_or_else(|| wanted_size(&claim), |volume| size(&volume));
        Input::new(bytes.unsigned_abs(), &holders)
    });
    sets.chain(volumes).collect()
}

fn local_bytes(inputs: &[Input], node: &str) -> f64 {
    inputs.iter().map(|input| input.stored(0, Some(node))).sum()
}

/// The node with the most bytes, and these.
fn best_node<'a>(inputs: &[Input<'a>]) -> Option<(&'a str, f64)> {
    let holders = inputs.iter().flat_map(|input| input.stored[0].keys());
    holders
        .map(|node| (*node, local_bytes(inputs, node)))
        .max_by(|one, other| one.1.total_cmp(&other.1).then(other.0.cmp(one.0)))
}

/// Rest of the Pod's wait. It counts from the creation, so a new leader doesn't begin it again.
fn remaining_wait(pod: &PodInfo, snapshot: &Snapshot) -> Option<Duration> {
    let meta = &pod.pod.metadata;
    let wait = LOCALITY_WAIT.of(meta.annotations.as_ref())?;
    let end = meta.creation_timestamp.as_ref()?.0.checked_add(wait).ok()?;
    Duration::try_from(end.duration_since(snapshot.now)).ok().filter(|rest| !rest.is_zero())
}

struct Nearness<'a> {
    inputs: Vec<Input<'a>>,
    ratios: DataLocality,
}

impl Scorer for Nearness<'_> {
    fn score(&self, node: &NodeInfo) -> i64 {
        let percentages = [100, self.ratios.zone_percentage, self.ratios.region_percentage];
        let (domains, mut sum, mut total) = (domains(node), 0.0, 0.0);
        for input in &self.inputs {
            let mut nearer = 0.0;
            for (level, domain) in domains.into_iter().enumerate() {
                let within = input.stored(level, domain).max(nearer);
                sum += (within - nearer) * f64::from(percentages[level]);
                nearer = within;
            }
            total += input.bytes;
        }
        (sum / total * 1e4) as i64
    }

    fn normalize(&self, scores: &mut [i64]) {
        normalize_by_highest(scores, false);
    }
}

impl Plugin for DataLocality {
    /// During its wait a Pod accepts nodes with at least half the bytes of the best one. A Pod that
    /// has to preempt doesn't wait: the room of its victims would stay empty.
    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        if remaining_wait(pod, snapshot).is_none()
            || snapshot.is_hypothetical()
            || pod.nominated_node().is_some()
        {
            return PreFilter::Skip;
        }
        let inputs = inputs(pod, snapshot);
        let Some((_, most)) = best_node(&inputs) else { return PreFilter::Skip };
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            if local_bytes(&inputs, &node.name) >= most / 2.0 {
                Verdict::Pass
            } else {
                Verdict::unresolvable("node(s) didn't have the pod's data")
            }
        }))
    }

    /// Nothing is preempted for a preference.
    fn post_filter(&self, _pod: &PodInfo, _view: &Snapshot, failure: &Failure) -> Option<Remedy> {
        failure.fit_error.nodes.iter().any(|one| one.plugin == NAME).then(|| Remedy {
            message: "The pod accepts other nodes after its locality-wait.".into(),
            ..Remedy::default()
        })
    }

    fn scores_all_nodes(&self, pod: &PodInfo, snapshot: &Snapshot) -> bool {
        !inputs(pod, snapshot).is_empty()
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let inputs = Some(inputs(pod, snapshot)).filter(|all| !all.is_empty())?;
        Some(Box::new(Nearness { inputs, ratios: *self }))
    }

    fn retry_after(&self, pod: &PodInfo, snapshot: &Snapshot) -> Option<Duration> {
        Some(remaining_wait(pod, snapshot).unwrap_or_default())
    }

    fn explain_node(&self, pod: &PodInfo, snapshot: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        let inputs = inputs(pod, snapshot);
        let total: f64 = inputs.iter().map(|input| input.bytes).sum();
        let (best, most) = best_node(&inputs).unwrap_or_default();
        let [here, most] =
            [local_bytes(&inputs, &node.name), most].map(|bytes| 100.0 * bytes / total);
        let (seconds, name) =
            (remaining_wait(pod, snapshot).unwrap_or_default().as_secs(), &node.name);
        let message =
            format!("waits {seconds}s more for its data: {name} has {here:.0}%, {best} {most:.0}%");
        let key = LOCALITY_WAIT.key;
        let path = format!("/metadata/annotations/{}", key.replace('/', "~1"));
        let fix = Fix::remove(format!("wait, or remove the annotation {key}"), &path);
        vec![Finding::new(message).with(Fix { cost: 1, ..fix })]
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        match event {
            Event::NodeAdded(_) | Event::NodeRemoved | Event::StorageChanged => true,
            Event::NodeChanged { old, new } => {
                old.metadata.annotations != new.object().metadata.annotations
            }
            Event::SelfChanged { old } => {
                old.pod.metadata.annotations != pod.pod.metadata.annotations
                    || old.nominated_node() != pod.nominated_node()
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests;
