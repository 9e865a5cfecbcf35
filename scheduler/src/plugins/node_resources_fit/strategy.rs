//! `scoringStrategy`: spreads Pods over nodes, packs them, or aims at a utilization.

use crate::{
    framework::{Args, MAX_SCORE, Scorer},
    node_info::NodeInfo,
    pod_info::PodInfo,
    scoring::{Resource, Shape, Weighted, set_defaults},
};
use api::status::FieldError;
use serde::Deserialize;

const TYPES: [&str; 3] = ["LeastAllocated", "MostAllocated", "RequestedToCapacityRatio"];

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Settings {
    r#type: String,
    resources: Vec<Weighted>,
    requested_to_capacity_ratio: Option<Ratio>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Ratio {
    shape: Shape,
}

#[derive(Clone)]
enum Function {
    Least,
    Most,
    Ratio(Shape),
}

pub(super) struct Strategy {
    function: Function,
    resources: Vec<Weighted>,
}

impl Strategy {
    pub(super) fn new(settings: Option<Settings>, args: &mut Args) -> Self {
        let Settings { r#type, mut resources, requested_to_capacity_ratio: ratio } =
            settings.unwrap_or_else(|| Settings { r#type: TYPES[0].into(), ..Settings::default() });
        set_defaults(&mut resources);
        for (at, one) in resources.iter().enumerate() {
            if !(1..=100).contains(&one.weight) {
                let detail =
                    format!("resource weight of {} not in valid range (0, 100]", one.name.name());
                args.invalid(
                    &format!("scoringStrategy.resources[{at}].weight"),
                    one.weight,
                    &detail,
                );
            }
        }
        let field = "scoringStrategy.requestedToCapacityRatio";
        let function = match (r#type.as_str(), ratio) {
            ("LeastAllocated", None) => Ok(Function::Least),
            ("MostAllocated", None) => Ok(Function::Most),
            ("RequestedToCapacityRatio", Some(Ratio { shape })) => {
                shape.validate(&format!("{field}.shape"), args);
                Ok(Function::Ratio(shape))
            }
            ("RequestedToCapacityRatio", None) => Err(FieldError::required(
                field,
                "must be specified when type is RequestedToCapacityRatio",
            )),
            (known, _) if TYPES.contains(&known) => Err(FieldError::forbidden(
                field,
                "must be nil when type is not RequestedToCapacityRatio",
            )),
            (other, _) => Err(FieldError::not_supported("scoringStrategy.type", other, &TYPES)),
        };
        let function = function.map_err(|error| args.reject(error)).unwrap_or(Function::Least);
        Self { function, resources }
    }

    pub(super) fn scorer<'a>(&self, pod: &'a PodInfo) -> Allocation<'a> {
        let counted = self.resources.iter().filter(|one| one.name.counts_for(&pod.requests));
        Allocation { pod, function: self.function.clone(), resources: counted.cloned().collect() }
    }
}

/// Weighted mean of the scores of the resources that a node has.
pub(super) struct Allocation<'a> {
    pod: &'a PodInfo,
    function: Function,
    resources: Vec<Weighted>,
}

impl Scorer for Allocation<'_> {
    fn score(&self, node: &NodeInfo) -> i64 {
        let is_ratio = matches!(self.function, Function::Ratio(_));
        let (mut sum, mut weights) = (0, 0);
        for Weighted { name, weight } in &self.resources {
            let (wanted, all) = match name {
                Resource::Cpu => (node.scoring.0 + self.pod.scoring.0, node.allocatable.milli_cpu),
                Resource::Memory => (node.scoring.1 + self.pod.scoring.1, node.allocatable.memory),
                _ => (
                    name.of(&node.requested) + name.of(&self.pod.requests),
                    name.of(&node.allocatable),
                ),
            };
            if all <= 0 {
                continue;
            }
            let wanted = wanted.min(all);
            let score = match &self.function {
                Function::Least => (all - wanted) * MAX_SCORE / all,
                Function::Most => wanted * MAX_SCORE / all,
                Function::Ratio(shape) => shape.score(wanted * 100 / all),
            };
            // Upstream's requested_to_capacity_ratio.go skips scores of 0, and rounds.
            if score > 0 || !is_ratio {
                sum += score * weight;
                weights += weight;
            }
        }
        (sum + if is_ratio { weights / 2 } else { 0 }) / weights.max(1)
    }
}
