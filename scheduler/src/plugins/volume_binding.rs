//! Rejects nodes on which the claims of a Pod aren't bound and can't be bound or provisioned, and
//! prefers those on which they take the smallest share of the storage.

use crate::{
    event::Event,
    framework::{MAX_SCORE, Plugin, PreFilter, Scorer, Snapshot, Verdict},
    node_info::NodeInfo,
    pod_info::PodInfo,
    volumes::{
        Claims, Plan, SELECTED_NODE, annotation, capacity::Capacities, class_of, find_volume,
        is_accessible, size, wanted_size,
    },
};
use k8s_openapi::api::{core::v1::PersistentVolumeClaim, storage::v1::StorageClass};
use std::collections::HashMap;

/// Provisioner of classes whose volumes are created by hand.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// Reason if no volume fits and none can be provisioned.
const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";
/// Reason if the driver reports too little capacity.
const NO_SPACE: &str = "node(s) did not have enough free storage";

pub(crate) struct VolumeBinding;

/// Writes that are necessary to use a node, or the reason why it can't be used.
fn plan_claims(
    claims: &Claims,
    capacities: &Capacities,
    snapshot: &Snapshot,
    node: &NodeInfo,
) -> Result<Plan, Verdict> {
    for (_, volume) in &claims.bound {
        let Some(volume) = volume else {
            let reason =
                "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)";
            return Err(Verdict::unresolvable(reason));
        };
        if !is_accessible(volume, node) {
            let reason = "node(s) didn't match PersistentVolume's node affinity";
            return Err(Verdict::unresolvable(reason));
        }
    }
    let mut plan = Plan::default();
    for claim in &claims.waiting {
        let selected = annotation(claim, SELECTED_NODE);
        if selected.is_some_and(|selected| selected != node.name) {
            return Err(Verdict::unresolvable(NO_VOLUME));
        }
        let found = || {
            let key = key(claim);
            let taken = |name: &str| {
                let assumed = snapshot.assumed_volumes.get(name).is_some_and(|other| *other != key);
                assumed
                    || plan.bind.iter().any(|(one, _)| one.metadata.name.as_deref() == Some(name))
            };
            find_volume(claim, node, snapshot.volumes, &taken)
        };
        match selected.is_none().then(found).flatten() {
            Some(volume) => plan.bind.push((volume, claim.clone())),
            None if !provisionable(claim, snapshot, node) => {
                return Err(Verdict::unresolvable(NO_VOLUME));
            }
            None if !capacities.fits(claim, node) => return Err(Verdict::unresolvable(NO_SPACE)),
            None => plan.provision.push(claim.clone()),
        }
    }
    Ok(plan)
}

pub(crate) fn key(claim: &PersistentVolumeClaim) -> String {
    let meta = &claim.metadata;
    let namespace = meta.namespace.as_deref().unwrap_or_default();
    format!("{namespace}/{}", meta.name.as_deref().unwrap_or_default())
}

/// Whether the class of a claim can provision a volume for a node.
fn provisionable(claim: &PersistentVolumeClaim, snapshot: &Snapshot, node: &NodeInfo) -> bool {
    snapshot.volumes.class(class_of(claim)).is_some_and(|class| {
        !class.provisioner.is_empty()
            && class.provisioner != NO_PROVISIONER
            && allowed(&class, node)
    })
}

/// Whether a class allows the topology of a node.
fn allowed(class: &StorageClass, node: &NodeInfo) -> bool {
    let terms = class.allowed_topologies.as_deref().unwrap_or_default();
    terms.is_empty()
        || terms.iter().any(|term| {
            let mut labels = term.match_label_expressions.iter().flatten();
            labels.all(|one| {
                node.label(&one.key).is_some_and(|value| one.values.iter().any(|v| v == value))
            })
        })
}

/// Writes that are necessary to use the selected node.
pub(crate) fn plan(pod: &PodInfo, snapshot: &Snapshot, node: &NodeInfo) -> Option<Plan> {
    if pod.claims.is_empty() {
        return Some(Plan::default());
    }
    let claims = Claims::look_up(pod, snapshot.volumes).ok()?;
    plan_claims(&claims, &Capacities::look_up(&claims, snapshot.volumes), snapshot, node).ok()
}

/// Scores by the share of storage that stays free, averaged over the classes: that of existing
/// volumes if the Pod gets any, otherwise that of the drivers' pools.
struct FreeShare<'a> {
    claims: Claims,
    capacities: Capacities,
    snapshot: Snapshot<'a>,
}

impl Scorer for FreeShare<'_> {
    fn score(&self, node: &NodeInfo) -> i64 {
        let plan = plan_claims(&self.claims, &self.capacities, &self.snapshot, node);
        let plan = plan.unwrap_or_default();
        let mut classes: HashMap<&str, (i128, i128)> = HashMap::new();
        for (volume, claim) in &plan.bind {
            let (wanted, total) = classes.entry(class_of(claim)).or_default();
            *wanted += i128::from(wanted_size(claim));
            *total += i128::from(size(volume));
        }
        for claim in plan.provision.iter().filter(|_| plan.bind.is_empty()) {
            let Some(free) = self.capacities.free_bytes(claim, node) else { continue };
            let (wanted, total) = classes.entry(class_of(claim)).or_default();
            *wanted += i128::from(wanted_size(claim));
            *total = free.into();
        }
        let scores = classes.values().filter_map(|(wanted, total)| {
            let used = (wanted * i128::from(MAX_SCORE)).checked_div(*total)?;
            Some(MAX_SCORE - i64::try_from(used).ok()?.min(MAX_SCORE))
        });
        let count = i64::try_from(classes.len().max(1)).unwrap_or(1);
        (scores.sum::<i64>() + count / 2) / count
    }
}

impl Plugin for VolumeBinding {
    fn name(&self) -> &'static str {
        "VolumeBinding"
    }

    fn pre_filter<'a>(&self, pod: &'a PodInfo, snapshot: &Snapshot<'a>) -> PreFilter<'a> {
        if pod.claims.is_empty() {
            return PreFilter::Skip;
        }
        let claims = match Claims::look_up(pod, snapshot.volumes) {
            Ok(claims) => claims,
            Err(why) => return PreFilter::Reject(Verdict::Unresolvable(vec![why.into()])),
        };
        let capacities = Capacities::look_up(&claims, snapshot.volumes);
        let snapshot = snapshot.clone();
        PreFilter::Check(Box::new(move |node: &NodeInfo| {
            match plan_claims(&claims, &capacities, &snapshot, node) {
                Ok(_) => Verdict::Pass,
                Err(verdict) => verdict,
            }
        }))
    }

    fn weight(&self) -> i64 {
        1
    }

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let claims = Claims::look_up(pod, snapshot.volumes).ok();
        let claims = claims.filter(|claims| !claims.waiting.is_empty())?;
        let capacities = Capacities::look_up(&claims, snapshot.volumes);
        Some(Box::new(FreeShare { claims, capacities, snapshot: snapshot.clone() }))
    }

    fn queueing_hint(&self, event: &Event, _pod: &PodInfo) -> bool {
        matches!(event, Event::StorageChanged) || event.changes_topology()
    }
}
