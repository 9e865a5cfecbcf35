//! Prefers nodes that have a Pod's images; larger images count more. Images that few nodes have
//! count less, so that not all Pods of an image end up on one node.

use crate::{
    framework::{MAX_SCORE, Plugin, Scorer, Snapshot},
    node_info::NodeInfo,
    pod_info::PodInfo,
};

/// Total image size that doesn't count yet.
const MIN_SIZE: i64 = 23 * 1024 * 1024;
/// Maximum image size that counts per container.
const MAX_SIZE_PER_CONTAINER: i64 = 1000 * 1024 * 1024;

pub(crate) struct ImageLocality;

/// Sums up the sizes of the images that a node has.
struct Sizes {
    /// Images of the Pod, each with the share of nodes that have it.
    images: Vec<(String, f64)>,
    max: i64,
}

/// Image name with a tag, as nodes list it.
fn normalized(image: &str) -> String {
    let path = image.rsplit('/').next().unwrap_or(image);
    if path.contains(':') || path.contains('@') {
        image.to_owned()
    } else {
        format!("{image}:latest")
    }
}

impl Plugin for ImageLocality {
    #[expect(clippy::cast_precision_loss, reason = "counts of nodes are far below 2^52")]
    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        if feasible.iter().all(|node| node.images.is_empty()) {
            return None;
        }
        let spec = pod.pod.spec.as_ref()?;
        let containers = spec.init_containers.iter().flatten().chain(&spec.containers);
        let images: Vec<_> = containers
            .filter_map(|container| container.image.as_deref())
            .map(|image| {
                let image = normalized(image);
                let share = snapshot.nodes_with_image(&image) as f64 / snapshot.total() as f64;
                (image, share)
            })
            .collect();
        let max = MAX_SIZE_PER_CONTAINER * i64::try_from(images.len()).unwrap_or(1);
        Some(Box::new(Sizes { images, max }))
    }
}

impl Scorer for Sizes {
    #[expect(clippy::cast_precision_loss, reason = "a score needs no more than 52 bits")]
    #[expect(clippy::cast_possible_truncation, reason = "an image size times a share below 1")]
    fn score(&self, node: &NodeInfo) -> i64 {
        let present = self.images.iter().filter_map(|(image, share)| {
            let size = *node.images.get(image)?;
            Some((size as f64 * share) as i64)
        });
        let sum = present.sum::<i64>().clamp(MIN_SIZE, self.max);
        MAX_SCORE * (sum - MIN_SIZE) / (self.max - MIN_SIZE)
    }
}
