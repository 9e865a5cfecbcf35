//! Pods: graceful deletion, and a mostly immutable spec.

mod change;
mod quality;
mod resize;

use api::status::FieldError;
use serde_json::{Value, json};

use crate::fields;
use crate::request_info::Subresource;
use crate::strategy::{Ctx, FieldSelectorError, Generation, Rules, Strategy};

pub(crate) const STRATEGY: &dyn Strategy = &Pod;

struct Pod;

fn field_value(pod: &Value, label: &str) -> Option<String> {
    match label {
        "spec.host" => Some(fields::text(pod, "/spec/nodeName").to_owned()),
        "spec.hostNetwork" => Some(fields::flag(pod, "/spec/hostNetwork").to_string()),
        "status.podIPs" => {
            let ips = fields::list(pod, "/status/podIPs").iter().map(|ip| fields::text(ip, "/ip"));
            Some(ips.collect::<Vec<_>>().join(","))
        }
        _ => None,
    }
}

impl Strategy for Pod {
    fn rules(&self) -> Rules {
        Rules {
            generation: Generation::Spec,
            returns_deleted: true,
            selectable_fields: &[
                "spec.nodeName",
                "spec.restartPolicy",
                "spec.schedulerName",
                "spec.serviceAccountName",
                "spec.hostNetwork",
                "status.phase",
                "status.podIP",
                "status.podIPs",
                "status.nominatedNodeName",
                "spec.host",
            ],
            field_selector_error: FieldSelectorError::NotSupported,
            pod_spec: "/spec",
            disabled_fields: &[
                "/status/volumeHealth",
                "/status/nodeAllocatableResourceClaimStatuses",
            ],
            status_reset_fields: api::patch::ResetFields::Paths(&[
                &["spec"],
                &["metadata", "deletionTimestamp"],
                &["metadata", "ownerReferences"],
            ]),
            field_value,
            shares_revisions: true,
            indexed_field: Some("spec.nodeName"),
            ..Rules::DEFAULT
        }
    }

    fn warnings_before_create(&self, object: &Value) -> Vec<String> {
        api::defaults::app_armor_warnings(object)
    }

    fn prepare_create(&self, _ctx: &Ctx<'_>, object: &mut Value) {
        api::defaults::pod_level_resources(object);
        api::defaults::merge_label_keys(object);
        api::defaults::app_armor_fields(object);
        let class = quality::class(object);
        fields::set(object, "/status", json!({"phase": "Pending", "qosClass": class}));
        if !fields::list(object, "/spec/schedulingGates").is_empty() {
            let condition = json!({
                "type": "PodScheduled", "status": "False", "reason": "SchedulingGated",
                "lastProbeTime": null, "lastTransitionTime": api::meta::now_rfc3339(),
                "message": "Scheduling is blocked due to non-empty scheduling gates",
            });
            fields::set(object, "/status/conditions", vec![condition]);
        }
    }

    fn prepare_update(&self, ctx: &Ctx<'_>, object: &mut Value, old: &Value) {
        match ctx.subresource {
            Subresource::Status => {
                if fields::text(object, "/status/qosClass").is_empty() {
                    fields::copy(object, old, "/status/qosClass");
                }
                fields::copy(object, old, "/metadata/deletionTimestamp");
                fields::copy(object, old, "/metadata/ownerReferences");
                // Older clients don't know these fields.
                for path in [
                    "/status/resourceClaimStatuses",
                    "/status/extendedResourceClaimStatus",
                    "/status/observedGeneration",
                ] {
                    if !fields::has(object, path) {
                        fields::copy(object, old, path);
                    }
                }
                keep_observed_generations(object, old);
                if fields::has(old, "/metadata/deletionGracePeriodSeconds") {
                    fields::copy(object, old, "/metadata/deletionGracePeriodSeconds");
                }
            }
            Subresource::EphemeralContainers => {
                let added = fields::find(object, "/spec/ephemeralContainers").cloned();
                change::restore_all(object, old);
                match added {
                    Some(added) => fields::set(object, "/spec/ephemeralContainers", added),
                    None => drop(fields::remove(object, "/spec/ephemeralContainers")),
                }
            }
            Subresource::Resize => resize::restore_others(object, old),
            _ if !fields::has(object, "/spec/resources") => {
                fields::copy(object, old, "/spec/resources")
            }
            _ => {}
        }
    }

    fn validate(&self, ctx: &Ctx<'_>, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        match (old, ctx.subresource) {
            (Some(old), Subresource::None) => change::check(object, old, &mut errors),
            (Some(old), Subresource::EphemeralContainers) => {
                return change::check_ephemeral(object, old);
            }
            (Some(old), Subresource::Resize) => return resize::check(object, old),
            _ => {}
        }
        errors
    }

    fn grace(&self, object: &Value, wanted: Option<i64>) -> Option<i64> {
        let own = fields::integer(object, "/spec/terminationGracePeriodSeconds").unwrap_or(30);
        let finished = matches!(fields::text(object, "/status/phase"), "Succeeded" | "Failed");
        if fields::text(object, "/spec/nodeName").is_empty() || finished {
            return Some(0);
        }
        if wanted.is_none() && own == 0 && needs_at_most_one_instance(object) {
            // A grace period of 0 would remove the object before the node agent has stopped the Pod.
            return Some(1);
        }
        let grace = wanted.unwrap_or(own);
        Some(if grace < 0 { 1 } else { grace })
    }
}

/// Whether two running instances of a Pod could corrupt data: Pods of StatefulSets and Pods with
/// PersistentVolumeClaims.
fn needs_at_most_one_instance(object: &Value) -> bool {
    let any = |path: &str, is: fn(&Value) -> bool| {
        fields::find(object, path).and_then(Value::as_array).is_some_and(|all| all.iter().any(is))
    };
    any("/metadata/ownerReferences", |owner| {
        owner["controller"] == true && owner["kind"] == "StatefulSet"
    }) || any("/spec/volumes", |volume| {
        volume.get("persistentVolumeClaim").or_else(|| volume.get("ephemeral")).is_some()
    })
}

/// Keeps the `observedGeneration` of conditions that a client writes without one.
fn keep_observed_generations(object: &mut Value, old: &Value) {
    let before = fields::list(old, "/status/conditions");
    for condition in fields::list_mut(object, "/status/conditions") {
        if !fields::has(condition, "/observedGeneration")
            && let Some(old) = before.iter().find(|old| old["type"] == condition["type"])
        {
            fields::copy(condition, old, "/observedGeneration");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_of_stateful_sets_are_not_deleted_immediately() {
        let grace = |kind: &str, own: i64, wanted: Option<i64>| {
            let owner = json!({"apiVersion": "apps/v1", "kind": kind, "name": "o", "uid": "u",
                "controller": true});
            let object = json!({"metadata": {"name": "p", "ownerReferences": [owner]},
                "spec": {"nodeName": "n", "containers": [], "terminationGracePeriodSeconds": own}});
            Pod.grace(&object, wanted)
        };
        assert_eq!(grace("StatefulSet", 0, None), Some(1));
        assert_eq!(grace("ReplicaSet", 0, None), Some(0));
        assert_eq!(grace("StatefulSet", 0, Some(0)), Some(0), "a forced deletion is immediate");
        assert_eq!(grace("StatefulSet", 30, None), Some(30));
    }
}
