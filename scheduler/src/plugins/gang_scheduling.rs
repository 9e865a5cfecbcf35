//! Schedules the Pods of a PodGroup together; [`crate::gang`] has their cycle.

use crate::{
    event::Event,
    framework::{Feeds, Plugin, PreFilter, Snapshot, Verdict},
    gang::groups::Groups,
    pod_info::PodInfo,
};

pub(crate) use crate::gang::groups::NAME;

pub(crate) struct GangScheduling;

pub(crate) fn feeds(feeds: &mut Feeds) {
    feeds.watch(|data, change| {
        data.get_mut::<Groups>().apply(change);
        false
    });
}

impl Plugin for GangScheduling {
    fn pre_filter<'a>(&self, pod: &'a PodInfo, view: &Snapshot<'a>) -> PreFilter<'a> {
        match Groups::of(view.data, pod).map(|group| group.check(pod)) {
            Some(Err(cause)) => PreFilter::Reject(Verdict::Unresolvable(vec![cause.into()])),
            _ => PreFilter::Skip,
        }
    }

    /// Room for any member may make room for the one that didn't fit.
    fn is_registered_for(&self, event: &Event) -> bool {
        matches!(event, Event::PodRemoved(_)) || event.changes_topology()
    }

    fn queueing_hint(&self, event: &Event, pod: &PodInfo) -> bool {
        pod.is_stand_in() && self.is_registered_for(event)
    }
}
