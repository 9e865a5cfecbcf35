//! Adds tolerations for the taints `not-ready` and `unreachable` to Pods, so that they are evicted after five minutes,
//! or the configured time, unless they have their own.

use api::status::Status;
use async_trait::async_trait;
use serde_json::{Value, json};

use super::{Operation, Plugin, Review};
use crate::fields;

const TAINTS: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];

/// The plugin, with the seconds for each of [`TAINTS`].
pub(super) struct DefaultTolerationSeconds(pub [i64; 2]);

#[async_trait]
impl Plugin for DefaultTolerationSeconds {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.is("", "pods") && review.operation != Operation::Delete
    }

    async fn mutate(&self, _review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        if let Some(pod) = object {
            complete(pod, self.0);
        }
        Ok(())
    }
}

fn complete(pod: &mut Value, seconds: [i64; 2]) {
    for (key, seconds) in TAINTS.into_iter().zip(seconds) {
        let tolerates = |toleration: &Value| {
            let own = fields::text(toleration, "/key");
            (own.is_empty() || own == key)
                && matches!(fields::text(toleration, "/effect"), "" | "NoExecute")
        };
        if !fields::list(pod, "/spec/tolerations").iter().any(tolerates) {
            let toleration = json!({"key": key, "operator": "Exists", "effect": "NoExecute",
                "tolerationSeconds": seconds});
            fields::push(pod, "/spec/tolerations", toleration);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_tolerations_are_added_unless_present() {
        let mut pod = json!({"spec": {"tolerations": [
            {"key": TAINTS[1], "operator": "Exists"},
            {"key": TAINTS[0], "operator": "Exists", "effect": "NoSchedule"}]}});
        complete(&mut pod, [10, 20]);
        let tolerations = fields::list(&pod, "/spec/tolerations");
        assert_eq!(tolerations.len(), 3);
        assert_eq!(tolerations[2]["key"], TAINTS[0]);
        assert_eq!(tolerations[2]["tolerationSeconds"], 10);
        let mut all = json!({"spec": {"tolerations": [{"operator": "Exists"}]}});
        complete(&mut all, [10, 20]);
        assert_eq!(fields::list(&all, "/spec/tolerations").len(), 1);
    }
}
