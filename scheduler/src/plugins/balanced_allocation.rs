//! Prefers nodes whose cpu and memory would be used to the same degree, so that neither is left
//! over.

use crate::{
    framework::{Args, MAX_SCORE, Plugin, Scorer, Snapshot},
    node_info::NodeInfo,
    pod_info::PodInfo,
    scoring::{Resource, Weighted, set_defaults},
};
use api::status::FieldError;
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default)]
struct BalancedAllocation {
    resources: Vec<Weighted>,
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let BalancedAllocation { mut resources } = args.parse();
    set_defaults(&mut resources);
    for (at, one) in resources.iter().enumerate() {
        if resources[..at].iter().any(|other| other.name == one.name) {
            args.reject(FieldError::duplicate(&format!("resources[{at}].name"), one.name.name()));
        }
        if one.weight != 1 {
            args.invalid(&format!("resources[{at}].weight"), one.weight, "must be 1");
        }
    }
    Box::new(BalancedAllocation { resources })
}

/// Scores balanced use of resources, each with the Pod's request.
struct Evenness(Vec<(Resource, i64)>);

impl Plugin for BalancedAllocation {
    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        _view: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let counted = self.resources.iter().filter(|one| one.name.counts_for(&pod.requests));
        let asked: Vec<_> =
            counted.map(|one| (one.name.clone(), one.name.of(&pod.requests))).collect();
        let best_effort = asked.iter().all(|(_, amount)| *amount == 0);
        (!best_effort).then(|| Box::new(Evenness(asked)) as Box<dyn Scorer>)
    }
}

impl Scorer for Evenness {
    #[expect(clippy::cast_precision_loss, reason = "a score needs no more than 52 bits")]
    #[expect(clippy::cast_possible_truncation, reason = "the result is between 0 and 100")]
    fn score(&self, node: &NodeInfo) -> i64 {
        let part = |(resource, asked): &(Resource, i64)| {
            let (wanted, all) =
                (resource.of(&node.requested) + asked, resource.of(&node.allocatable));
            (all > 0).then(|| (wanted as f64 / all as f64).min(1.0))
        };
        let deviation = if let [one, other] = &self.0[..] {
            part(one).zip(part(other)).map_or(0.0, |(one, other)| (one - other).abs() / 2.0)
        } else {
            let parts = || self.0.iter().filter_map(part);
            let count = parts().count().max(1) as f64;
            let mean = parts().sum::<f64>() / count;
            (parts().map(|part| (part - mean).powi(2)).sum::<f64>() / count).sqrt()
        };
        ((1.0 - deviation) * MAX_SCORE as f64) as i64
    }
}
