//! Runs preemption for a Pod that fits no node.

use crate::{
    framework::{Args, Failure, Nomination, Plugin, Remedy, Snapshot},
    metrics::METRICS,
    pod_info::PodInfo,
    preemption::{Preemption, preempt},
};
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(default)]
struct DefaultPreemption {
    #[serde(rename = "minCandidateNodesPercentage")]
    percentage: i32,
    #[serde(rename = "minCandidateNodesAbsolute")]
    absolute: i32,
}

impl Default for DefaultPreemption {
    fn default() -> Self {
        Self { percentage: 10, absolute: 100 }
    }
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let plugin: DefaultPreemption = args.parse();
    args.check_range("minCandidateNodesPercentage", plugin.percentage.into(), 0..=100);
    if plugin.absolute < 0 {
        args.invalid("minCandidateNodesAbsolute", plugin.absolute, "not in valid range [0, inf)");
    }
    if (plugin.percentage, plugin.absolute) == (0, 0) {
        let detail = "cannot be zero at the same time as minCandidateNodesAbsolute";
        args.invalid("minCandidateNodesPercentage", 0, detail);
    }
    Box::new(plugin)
}

impl Plugin for DefaultPreemption {
    fn post_filter(&self, pod: &PodInfo, snapshot: &Snapshot, failure: &Failure) -> Option<Remedy> {
        METRICS.preemption_attempts.inc();
        let share = snapshot.total() * self.percentage as usize / 100;
        let preemption = preempt(pod, snapshot, failure, share.max(self.absolute as usize).max(1));
        let message = preemption.message();
        let nomination = match preemption {
            Preemption::Candidate { node, victims } => Nomination::Preempt { node, victims },
            Preemption::VictimsTerminating => Nomination::Keep,
            _ => Nomination::Clear,
        };
        Some(Remedy { message, nomination, write: None })
    }
}
