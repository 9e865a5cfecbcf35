//! The conditions that PodGroups and their waiting members should have.

use super::groups::{Group, Groups};
use crate::{cache::Cache, cluster::Cluster, pod_info::PodInfo};
use jiff::Timestamp;
use k8s_openapi::{
    api::scheduling::v1beta1::PodGroup,
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
};
use std::sync::Arc;

const SCHEDULED: &str = "PodGroupInitiallyScheduled";
const DISRUPTED: &str = "DisruptionTarget";
/// Not upstream's. It appears when a started gang first falls below `minCount`.
const SATISFIED: &str = "MinCountSatisfied";

pub(crate) enum Update {
    /// A group with a new status, one of its members, and the conditions that are worth an event.
    Group { object: Box<PodGroup>, sample: Arc<PodInfo>, warnings: Vec<Condition> },
    /// The status of a waiting member, which it may have already.
    Member { pod: Arc<PodInfo>, message: Arc<str>, nominated: Option<String> },
}

/// Takes the updates that are due.
pub(crate) fn updates(cluster: &mut Cluster) -> Vec<Update> {
    let Groups { all, unreported, .. } = cluster.data.get_mut::<Groups>();
    let mut updates = Vec::new();
    unreported.retain(|key, is_changing| {
        let Some(group) = all.get(key) else { return false };
        // Its Pods are still being created or deleted.
        let is_early = std::mem::take(is_changing) && group.needed().is_err();
        if !is_early {
            updates.extend(of_group(group));
            updates.extend(of_members(group, &cluster.cache));
        }
        is_early
    });
    updates
}

fn of_members(group: &Group, cache: &Cache) -> Vec<Update> {
    let message: Arc<str> = match (group.needed(), &group.failure) {
        (Err(_), _) if group.object.is_some() => {
            format!("pod group {:?} waits for {} Pods (minCount)", group.name(), group.min_count())
                .into()
        }
        (Err(cause), _) => cause.into(),
        (Ok(1..), Some(failure)) => failure.summary.as_str().into(),
        _ => return Vec::new(),
    };
    let update = |pod: &Arc<PodInfo>| {
        let nominated = cache.nominations().node(&pod.uid).map(str::to_owned);
        Update::Member { pod: pod.clone(), message: message.clone(), nominated }
    };
    group.pending.values().filter(|pod| !cache.is_placed(&pod.uid)).map(update).collect()
}

fn of_group(group: &Group) -> Option<Update> {
    let (object, sample) = (group.object.as_ref()?, group.sample.clone()?);
    let old =
        object.status.as_ref().and_then(|status| status.conditions.as_deref()).unwrap_or_default();
    let has =
        |kind: &str, status: &str| old.iter().any(|one| one.type_ == kind && one.status == status);
    let (mut new, started, min_count) = (old.to_vec(), group.started(), group.min_count());
    let cause = group.needed().err().or_else(|| Some(group.failure.as_ref()?.detail.clone()));
    let cause = cause.filter(|_| !group.pending.is_empty());
    if started >= min_count.max(1) {
        set(&mut new, SCHEDULED, "True", "Scheduled", String::new());
        if has(SATISFIED, "False") {
            set(&mut new, SATISFIED, "True", "Scheduled", String::new());
        }
        new.retain(|one| {
            one.type_ != DISRUPTED || one.reason != "PreemptionByScheduler" || group.is_preempted
        });
    } else if !has(SCHEDULED, "True") {
        if let Some(cause) = cause {
            set(&mut new, SCHEDULED, "False", "Unschedulable", cause);
        }
    } else if started < min_count && (cause.is_some() || !group.running.is_empty()) {
        let cause = cause.map(|cause| format!("; {cause}")).unwrap_or_default();
        let message = format!("{started} of {min_count} Pods run or have succeeded{cause}");
        set(&mut new, SATISFIED, "False", "BelowMinCount", message);
    }
    if group.is_preempted {
        let message = "preempted as a whole for Pods of higher priority".into();
        set(&mut new, DISRUPTED, "True", "PreemptionByScheduler", message);
    }
    if new == old {
        return None;
    }
    let warnings = new
        .iter()
        .filter(|one| one.status == "False" && !has(&one.type_, "False"))
        .cloned()
        .collect();
    let mut object = Box::new((**object).clone());
    object.status.get_or_insert_default().conditions = Some(new);
    Some(Update::Group { object, sample, warnings })
}

fn set(all: &mut Vec<Condition>, kind: &str, status: &str, reason: &str, message: String) {
    let new = Condition {
        type_: kind.into(),
        status: status.into(),
        reason: reason.into(),
        message,
        last_transition_time: Time(Timestamp::now()),
        observed_generation: None,
    };
    match all.iter_mut().find(|one| one.type_ == kind) {
        Some(old) if old.status == status => (old.reason, old.message) = (new.reason, new.message),
        Some(old) => *old = new,
        None => all.push(new),
    }
}
