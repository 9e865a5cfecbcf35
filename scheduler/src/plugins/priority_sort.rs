//! Orders the queue by priority, then by latest start.

use crate::{
    framework::{Plugin, SortKey},
    pod_info::PodInfo,
};
use std::cmp::Reverse;

pub(crate) struct PrioritySort;

impl Plugin for PrioritySort {
    fn sort_key(&self, pod: &PodInfo) -> SortKey {
        (Reverse(pod.priority), pod.timing.urgency(jiff::Timestamp::now()))
    }
}
