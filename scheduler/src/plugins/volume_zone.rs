//! Rejects nodes outside the zone or region of a Pod's volumes.

use crate::{
    event::Event,
    framework::{Plugin, PreFilter, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
    volumes::Claims,
};

/// Topology labels of volumes and nodes, each with its former name.
const LABELS: [(&str, &str); 2] = [
    ("topology.kubernetes.io/zone", "failure-domain.beta.kubernetes.io/zone"),
    ("topology.kubernetes.io/region", "failure-domain.beta.kubernetes.io/region"),
];
/// Separates the zones of a volume that is in several.
const ZONE_SEPARATOR: &str = "__";

pub(crate) struct VolumeZone;

/// Topology label of a volume: name, former name, and the values that a node may have.
type Wanted = (&'static str, &'static str, Vec<String>);

fn wanted(claims: &Claims) -> Vec<Wanted> {
    let volumes = claims.bound.iter().filter_map(|(_, volume)| volume.as_ref());
    let labels = volumes.filter_map(|volume| volume.metadata.labels.as_ref());
    labels
        .flat_map(|labels| {
            LABELS.into_iter().flat_map(move |(new, old)| {
                let values = [labels.get(new), labels.get(old)].into_iter().flatten();
                values.map(move |text| {
                    (new, old, text.split(ZONE_SEPARATOR).map(str::to_owned).collect())
                })
            })
        })
        .collect()
}

/// Whether a node has a zone or region label.
fn has_topology(node: &NodeInfo) -> bool {
    LABELS.iter().any(|(new, old)| node.label(new).or_else(|| node.label(old)).is_some())
}

impl Plugin for VolumeZone {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        if pod.claims.is_empty() {
            return PreFilter::Skip;
        }
        let Ok(claims) = Claims::look_up(pod, snapshot.volumes) else { return PreFilter::Skip };
        let wanted = wanted(&claims);
        if wanted.is_empty() {
            return PreFilter::Skip;
        }
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            let is_in = |(new, old, values): &Wanted| {
                let place = node.label(new).or_else(|| node.label(old));
                place.is_some_and(|place| values.iter().any(|value| value == place))
            };
            if !has_topology(node) || wanted.iter().all(is_in) {
                Verdict::Pass
            } else {
                Verdict::unresolvable("node(s) had no available volume zone")
            }
        }))
    }

    fn queueing_hint(&self, event: &Event, _pod: &PodInfo) -> bool {
        matches!(event, Event::StorageChanged) || event.changes_topology()
    }
}
