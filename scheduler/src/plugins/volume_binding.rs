//! Rejects nodes on which the claims of a Pod aren't bound and can't be bound or provisioned, and
//! prefers those on which they take the smallest share of the storage.

use crate::{
    event::Event,
    framework::{
        Args, Finding, Fix, MAX_SCORE, Plugin, PreFilter, Reservation, Scorer, Snapshot, Verdict,
    },
    node_info::NodeInfo,
    pod_info::PodInfo,
    scoring::Shape,
    volumes::{
        AssumedVolumes, Claims, Plan, SELECTED_NODE, annotation, binding::Binding,
        capacity::Capacities, class_of, find_volume, is_accessible, is_bound, key, size,
        wanted_size,
    },
};
use k8s_openapi::api::{core::v1::PersistentVolumeClaim, storage::v1::StorageClass};
use serde::Deserialize;
use std::{collections::HashMap, time::Duration};

/// Provisioner of classes whose volumes are created by hand.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
/// Reason if no volume fits and none can be provisioned.
const NO_VOLUME: &str = "node(s) didn't find available persistent volumes to bind";
/// Reason if the driver reports too little capacity.
const NO_SPACE: &str = "node(s) did not have enough free storage";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Settings {
    bind_timeout_seconds: Option<i64>,
    shape: Shape,
}

struct VolumeBinding {
    timeout: Duration,
    shape: Shape,
}

pub(crate) fn build(args: &mut Args) -> Box<dyn Plugin> {
    let settings: Settings = args.parse();
    let (seconds, shape) =
        (settings.bind_timeout_seconds.unwrap_or(600), settings.shape.or_falling());
    if seconds < 0 {
        args.invalid(
            "bindTimeoutSeconds",
            seconds,
            "invalid BindTimeoutSeconds, should not be a negative value",
        );
    }
    shape.validate("shape", args);
    Box::new(VolumeBinding { timeout: Duration::from_secs(seconds.unsigned_abs()), shape })
}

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
                let holder = snapshot.data.get::<AssumedVolumes>().and_then(|all| all.0.get(name));
                let assumed = holder.is_some_and(|other| *other != key);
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

/// Scores by the share of storage that stays free, averaged over the classes: that of existing
/// volumes if the Pod gets any, otherwise that of the drivers' pools.
struct FreeShare<'a> {
    shape: Shape,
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
            Some(self.shape.score(i64::try_from(used).ok()?))
        });
        let count = i64::try_from(classes.len().max(1)).unwrap_or(1);
        (scores.sum::<i64>() + count / 2) / count
    }
}

impl Plugin for VolumeBinding {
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

    fn pre_score<'a>(
        &self,
        pod: &'a PodInfo,
        snapshot: &Snapshot<'a>,
        _feasible: &[&'a NodeInfo],
    ) -> Option<Box<dyn Scorer + 'a>> {
        let claims = Claims::look_up(pod, snapshot.volumes).ok();
        let claims = claims.filter(|claims| !claims.waiting.is_empty())?;
        let capacities = Capacities::look_up(&claims, snapshot.volumes);
        Some(Box::new(FreeShare {
            shape: self.shape.clone(),
            claims,
            capacities,
            snapshot: snapshot.clone(),
        }))
    }

    fn reserve(
        &self,
        pod: &PodInfo,
        snapshot: &Snapshot,
        node: &NodeInfo,
    ) -> Result<Option<Box<dyn Reservation>>, Verdict> {
        if pod.claims.is_empty() {
            return Ok(None);
        }
        let claims = Claims::look_up(pod, snapshot.volumes)
            .map_err(|why| Verdict::Unresolvable(vec![why.into()]))?;
        let plan =
            plan_claims(&claims, &Capacities::look_up(&claims, snapshot.volumes), snapshot, node)?;
        Ok(if plan.is_empty() {
            None
        } else {
            Some(Box::new(Binding { plan, timeout: self.timeout }))
        })
    }

    fn explain_pod(&self, pod: &PodInfo, snapshot: &Snapshot) -> Vec<Finding> {
        Vec::from_iter(pod.claims.iter().filter_map(|one| {
            let (name, alone) = (&one.name, PodInfo { claims: vec![one.clone()], ..pod.clone() });
            let reason = Claims::look_up(&alone, snapshot.volumes).err()?;
            let Some(claim) = snapshot.volumes.claim(&pod.namespace, name) else {
                return Some(Finding::new(reason).with(
                    (!one.ephemeral).then(|| Fix::advice(format!("create the claim {name}"))),
                ));
            };
            if is_bound(&claim) || claim.metadata.deletion_timestamp.is_some() {
                return Some(Finding::new(reason));
            }
            let (cause, advice) = match (class_of(&claim), snapshot.volumes.class(class_of(&claim)))
            {
                (class @ "", _) => (
                    "it has no StorageClass".into(),
                    format!("create a PersistentVolume of class {class:?}"),
                ),
                (class, None) => (
                    format!("there is no StorageClass {class}"),
                    format!("create the StorageClass {class}"),
                ),
                (_, Some(class)) => (
                    format!("it has no volume from {}", class.provisioner),
                    format!("see kubectl describe pvc {name}"),
                ),
            };
            Some(
                Finding::new(format!("claim {name} is not bound: {cause}"))
                    .with(Fix::advice(advice)),
            )
        }))
    }

    fn explain_node(&self, pod: &PodInfo, snapshot: &Snapshot, node: &NodeInfo) -> Vec<Finding> {
        Vec::from_iter(pod.claims.iter().filter_map(|one| {
            let alone = PodInfo { claims: vec![one.clone()], ..pod.clone() };
            let verdict = self.reserve(&alone, snapshot, node).err()?;
            let claim = snapshot.volumes.claim(&pod.namespace, &one.name)?;
            let size =
                &claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?.get("storage")?.0;
            let reason = verdict.reasons().join(", ").replace("node(s)", &node.name);
            let fix = (!is_bound(&claim)).then(|| {
                Fix::advice(format!("provide {size} for claim {} on {}", one.name, node.name))
            });
            Some(
                Finding::new(format!(
                    "claim {} ({size}, class {:?}): {reason}",
                    one.name,
                    class_of(&claim)
                ))
                .with(fix),
            )
        }))
    }

    fn queueing_hint(&self, event: &Event, _pod: &PodInfo) -> bool {
        matches!(event, Event::StorageChanged) || event.changes_topology()
    }
}
