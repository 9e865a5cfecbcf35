//! Sets the priority of a Pod or PodGroup from its PriorityClass, and allows just one default class.

use api::status::Status;
use async_trait::async_trait;
use serde_json::Value;
use std::sync::Arc;

use super::{Operation, Plugin, Review};
use crate::fields;

const GROUP: &str = "scheduling.k8s.io";
/// Built-in system classes and their values, for Pods that are created before the classes.
const SYSTEM_CLASSES: [(&str, i64); 2] =
    [("system-cluster-critical", 2_000_000_000), ("system-node-critical", 2_000_001_000)];
/// Default preemption policy.
const DEFAULT_PREEMPTION_POLICY: &str = "PreemptLowerPriority";

pub(super) struct Priority;

/// Values that a Pod gets from its PriorityClass.
struct Class {
    name: String,
    value: i64,
    preemption: String,
}

#[async_trait]
impl Plugin for Priority {
    fn handles(&self, review: &Review<'_>) -> bool {
        let resource = review.is("", "pods") || review.is(GROUP, "priorityclasses");
        (resource && review.operation != Operation::Delete) || review.creates(GROUP, "podgroups")
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let pod = match object {
            Some(pod) if review.is("", "pods") => pod,
            Some(group) if review.is(GROUP, "podgroups") => {
                return admit_group(review, group).await;
            }
            _ => return Ok(()),
        };
        if let Some(old) = review.old {
            for path in ["/spec/priority", "/spec/preemptionPolicy"] {
                if !fields::has(pod, path) {
                    fields::copy(pod, old, path);
                }
            }
            return Ok(());
        }
        let class = class(review, pod).await?;
        if let Some(given) = fields::integer(pod, "/spec/priority").filter(|n| *n != class.value) {
            let why = format!(
                "the integer value of priority ({given}) must not be provided in pod spec; priority \
                 admission controller computed {} from the given PriorityClass name",
                class.value
            );
            return Err(review.forbidden(Some(pod), &why));
        }
        let given = fields::text(pod, "/spec/preemptionPolicy");
        if !given.is_empty() && given != class.preemption {
            let why = format!(
                "the string value of PreemptionPolicy ({given}) must not be provided in pod spec; \
                 priority admission controller computed {} from the given PriorityClass name",
                class.preemption
            );
            return Err(review.forbidden(Some(pod), &why));
        }
        if !class.name.is_empty() {
            fields::set(pod, "/spec/priorityClassName", class.name);
        }
        fields::set(pod, "/spec/priority", class.value);
        fields::set(pod, "/spec/preemptionPolicy", class.preemption);
        Ok(())
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let Some(class) = object.filter(|_| review.is(GROUP, "priorityclasses")) else {
            return Ok(());
        };
        if !fields::flag(class, "/globalDefault") {
            return Ok(());
        }
        let Some(default) = default(review).await? else { return Ok(()) };
        let name = fields::text(&default, "/metadata/name");
        if review.operation == Operation::Update && name == fields::text(class, "/metadata/name") {
            return Ok(());
        }
        let why = format!(
            "PriorityClass {name} is already marked as default. Only one default can exist"
        );
        Err(review.forbidden(Some(class), &why))
    }
}

async fn admit_group(review: &Review<'_>, group: &mut Value) -> Result<(), Status> {
    let class = class(review, group).await?;
    if let Some(given) = fields::integer(group, "/spec/priority").filter(|n| *n != class.value) {
        let why = format!(
            "priority set in the pod group ({given}) must match the priority computed ({}) based on \
             the priority class set in the spec",
            class.value
        );
        return Err(review.forbidden(Some(group), &why));
    }
    if !class.name.is_empty() {
        fields::set(group, "/spec/priorityClassName", class.name);
    }
    fields::set(group, "/spec/priority", class.value);
    Ok(())
}

/// Class that a new Pod or PodGroup names, or the default class.
async fn class(review: &Review<'_>, pod: &Value) -> Result<Class, Status> {
    let name = fields::text(pod, "/spec/priorityClassName");
    if name.is_empty() {
        let default = default(review).await?;
        return Ok(default.map_or_else(
            || Class {
                name: String::new(),
                value: 0,
                preemption: DEFAULT_PREEMPTION_POLICY.to_owned(),
            },
            |default| read(&default),
        ));
    }
    if let Some(class) = review.lister.object(GROUP, "priorityclasses", "", name).await? {
        return Ok(read(&class));
    }
    match SYSTEM_CLASSES.iter().find(|(system, _)| *system == name) {
        Some((name, value)) => Ok(Class {
            name: (*name).to_owned(),
            value: *value,
            preemption: DEFAULT_PREEMPTION_POLICY.to_owned(),
        }),
        None => {
            let why = format!("no PriorityClass with name {name} was found");
            Err(review.forbidden(Some(pod), &why))
        }
    }
}

fn read(class: &Value) -> Class {
    let preemption = match fields::text(class, "/preemptionPolicy") {
        "" => DEFAULT_PREEMPTION_POLICY,
        policy => policy,
    };
    Class {
        name: fields::text(class, "/metadata/name").to_owned(),
        value: fields::integer(class, "/value").unwrap_or(0),
        preemption: preemption.to_owned(),
    }
}

/// Default class; the one with the lowest value if there are several.
async fn default(review: &Review<'_>) -> Result<Option<Arc<Value>>, Status> {
    let classes = review.lister.all(GROUP, "priorityclasses", "").await?;
    let defaults = classes.into_iter().filter(|class| fields::flag(class, "/globalDefault"));
    Ok(defaults.min_by_key(|class| fields::integer(class, "/value").unwrap_or(0)))
}
