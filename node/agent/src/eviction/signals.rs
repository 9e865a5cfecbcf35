//! Measures the eviction signals. The cost is a few files, whatever the number of Pods.

use crate::config::Config;
use crate::node::machine;
use crate::node::resources::NodeResources;
use crate::threshold::Signal;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Level {
    pub(super) available: u64,
    pub(super) capacity: u64,
}

#[derive(Debug, Default)]
pub(super) struct Observation {
    /// Without signals that the machine lacks, such as the inodes of Btrfs.
    pub(super) levels: BTreeMap<Signal, Level>,
    /// Whether images and writable layers have a file system of their own.
    pub(super) has_image_fs: bool,
}

impl Observation {
    /// Adds a level; of two for one signal, the one with less available counts.
    fn add(&mut self, signal: Signal, available: u64, capacity: u64) {
        let is_lowest = self.levels.get(&signal).is_none_or(|known| available < known.available);
        if capacity > 0 && is_lowest {
            self.levels.insert(signal, Level { available, capacity });
        }
    }
}

/// Measures the machine, and all Pods together against their limit.
pub(super) fn observe(config: &Config, node: &NodeResources, images: Option<&Path>) -> Observation {
    let device = |path: &Path| path.metadata().ok().map(|meta| meta.dev());
    let own = config.data_dir.as_path();
    let images = images.filter(|dir| device(dir).is_some_and(|found| Some(found) != device(own)));
    let mut seen = Observation { has_image_fs: images.is_some(), ..Observation::default() };
    for (dir, space, inodes) in [
        (own, Signal::NodeFs, Signal::NodeFsInodes),
        (images.unwrap_or(own), Signal::ImageFs, Signal::ImageFsInodes),
    ] {
        let disk = machine::disk(dir).unwrap_or_default();
        seen.add(space, disk.free, disk.total);
        seen.add(inodes, disk.inodes_free, disk.inodes);
    }
    if let Some(available) = machine::meminfo("MemAvailable") {
        seen.add(Signal::Memory, available, node.machine.memory_bytes);
    }
    if let Some((used, most)) = machine::pids() {
        seen.add(Signal::Pids, most.saturating_sub(used), most);
    }
    if let Some(pods) = node.pods.as_ref().filter(|_| config.resources.enforces_allocatable) {
        let path = pods.path("");
        for (signal, used, limit) in [
            (Signal::Memory, pods.hierarchy.working_set(&path), pods.limit.memory_bytes),
            (Signal::Pids, pods.hierarchy.threads(&path), pods.limit.pids),
        ] {
            let limit = u64::try_from(limit).unwrap_or(0);
            seen.add(signal, limit.saturating_sub(used), limit);
        }
    }
    seen
}
