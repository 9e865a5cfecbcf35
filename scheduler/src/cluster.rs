//! The cluster as scheduling cycles read it, and the stages that change it.

use crate::{
    cache::Cache,
    framework::{Instance, Listers, PluginData, Reserved, Snapshot, Stage, Verdict},
    pod_info::PodInfo,
    profiles::Profiles,
};
use std::sync::Arc;

pub(crate) struct Cluster {
    pub(crate) cache: Cache,
    pub(crate) data: PluginData,
    pub(crate) profiles: Arc<Profiles>,
}

impl Cluster {
    pub(crate) fn new(profiles: Arc<Profiles>) -> Self {
        Self { cache: Cache::default(), data: PluginData::default(), profiles }
    }

    /// A snapshot with the profile of a Pod.
    pub(crate) fn snapshot<'a>(&'a self, pod: &PodInfo, listers: Listers<'a>) -> Snapshot<'a> {
        Snapshot::of(&self.cache, &self.data, listers, self.profiles.of(pod))
    }

    /// Runs Reserve and Permit, and assumes the Pod on the node. A rejection changes nothing.
    pub(crate) fn reserve(
        &mut self,
        pod: &Arc<PodInfo>,
        node: &str,
        listers: Listers,
    ) -> Result<Reserved, (&'static str, Verdict)> {
        let reserved = self.plan(pod, node, listers)?;
        reserved.0.iter().for_each(|(_, one)| one.hold(&mut self.data));
        self.cache.assume(pod.clone(), node);
        Ok(reserved)
    }

    /// Takes [`Self::reserve`] back, before any write.
    pub(crate) fn unreserve(&mut self, uid: &str, reserved: &Reserved) {
        reserved.release(&mut self.data, false);
        self.cache.forget_assumed(uid);
    }

    fn plan(
        &self,
        pod: &PodInfo,
        node: &str,
        listers: Listers,
    ) -> Result<Reserved, (&'static str, Verdict)> {
        let snapshot = self.snapshot(pod, listers);
        let node = snapshot
            .named(node)
            .ok_or_else(|| ("NodeName", Verdict::unresolvable("node not found")))?;
        let mut reserved = Reserved::default();
        for Instance { name, plugin, .. } in snapshot.profile.at(Stage::Reserve) {
            let one = plugin.reserve(pod, &snapshot, node).map_err(|verdict| (*name, verdict))?;
            reserved.0.extend(one.map(|one| (*name, one)));
        }
        for Instance { name, plugin, .. } in snapshot.profile.at(Stage::Permit) {
            match plugin.permit(pod, &snapshot, node) {
                Verdict::Pass => {}
                verdict => return Err((name, verdict)),
            }
        }
        Ok(reserved)
    }
}
