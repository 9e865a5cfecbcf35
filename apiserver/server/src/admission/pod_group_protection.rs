//! Adds the finalizer that keeps a PodGroup while it has active Pods.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;

use super::{Plugin, Review};
use crate::fields;

const FINALIZER: &str = "scheduling.k8s.io/podgroup-protection";

pub(super) struct PodGroupProtection;

#[async_trait]
impl Plugin for PodGroupProtection {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.creates("scheduling.k8s.io", "podgroups")
    }

    async fn mutate(&self, _: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        if let Some(group) = object
            && !fields::texts(group, "/metadata/finalizers").contains(&FINALIZER)
        {
            fields::push(group, "/metadata/finalizers", FINALIZER.into());
        }
        Ok(())
    }
}
