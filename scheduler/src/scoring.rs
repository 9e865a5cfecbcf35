//! Arguments that several scores share: lists of resources, and functions of their utilization.

use crate::{
    framework::{Args, MAX_SCORE},
    resources::Resources,
};
use api::status::FieldError;
use serde::Deserialize;

/// A resource, by a name that is compared once instead of at every node.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "String")]
pub(crate) enum Resource {
    Cpu,
    Memory,
    EphemeralStorage,
    Scalar(String),
}

impl From<String> for Resource {
    fn from(name: String) -> Self {
        let mut native = [Self::Cpu, Self::Memory, Self::EphemeralStorage].into_iter();
        native.find(|one| one.name() == name).unwrap_or(Self::Scalar(name))
    }
}

impl Resource {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Cpu => "cpu",
            Self::Memory => "memory",
            Self::EphemeralStorage => "ephemeral-storage",
            Self::Scalar(name) => name,
        }
    }

    #[inline]
    pub(crate) fn of(&self, amounts: &Resources) -> i64 {
        match self {
            Self::Cpu => amounts.milli_cpu,
            Self::Memory => amounts.memory,
            Self::EphemeralStorage => amounts.ephemeral_storage,
            Self::Scalar(name) => amounts.scalars.get(name).copied().unwrap_or(0),
        }
    }

    /// Extended resources count in scores only for Pods that request them, as upstream.
    pub(crate) fn counts_for(&self, requests: &Resources) -> bool {
        !matches!(self, Self::Scalar(_)) || self.of(requests) > 0
    }
}

#[derive(Clone, Deserialize)]
pub(crate) struct Weighted {
    pub(crate) name: Resource,
    #[serde(default)]
    pub(crate) weight: i64,
}

/// Sets the defaults of a list: cpu and memory, and weights of 1.
pub(crate) fn set_defaults(resources: &mut Vec<Weighted>) {
    if resources.is_empty() {
        resources
            .extend([Resource::Cpu, Resource::Memory].map(|name| Weighted { name, weight: 1 }));
    }
    resources.iter_mut().filter(|one| one.weight == 0).for_each(|one| one.weight = 1);
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default)]
struct Point {
    utilization: i64,
    score: i64,
}

/// Piecewise linear function from a utilization in percent to a score.
#[derive(Clone, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Shape(Vec<Point>);

impl Shape {
    const MAX_SCORE: i64 = 10;

    /// The shape that prefers low utilization, if this one is empty.
    pub(crate) fn or_falling(self) -> Self {
        let points = [(0, Self::MAX_SCORE), (100, 0)]
            .map(|(utilization, score)| Point { utilization, score });
        if self.0.is_empty() { Self(points.into()) } else { self }
    }

    pub(crate) fn validate(&self, field: &str, args: &mut Args) {
        if self.0.is_empty() {
            args.reject(FieldError::required(field, "at least one point must be specified"));
        }
        for (at, point) in self.0.iter().enumerate() {
            let utilization = format!("{field}[{at}].utilization");
            if at > 0 && self.0[at - 1].utilization >= point.utilization {
                args.invalid(
                    &utilization,
                    point.utilization,
                    "values must be sorted in increasing order",
                );
            }
            args.check_range(&utilization, point.utilization, 0..=100);
            args.check_range(&format!("{field}[{at}].score"), point.score, 0..=Self::MAX_SCORE);
        }
    }

    pub(crate) fn score(&self, utilization: i64) -> i64 {
        let score = |point: &Point| point.score * MAX_SCORE / Self::MAX_SCORE;
        let (below, above) =
            self.0.split_at(self.0.partition_point(|point| point.utilization < utilization));
        match (below.last(), above.first()) {
            (Some(left), Some(right)) => {
                let rise = (score(right) - score(left)) * (utilization - left.utilization);
                score(left) + rise / (right.utilization - left.utilization)
            }
            (left, right) => left.or(right).map_or(0, score),
        }
    }
}
