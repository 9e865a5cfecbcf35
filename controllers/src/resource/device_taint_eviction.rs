//! Evicts Pods whose devices have a NoExecute taint that their claim doesn't tolerate, or no longer, and shows the
//! progress in the DeviceTaintRule. A rule with the effect `None` shows how many Pods it would evict.

use crate::{
    controller::{Controller, Mode},
    ctx::{Ctx, Key},
    error::{Context, Error},
    node::taint_eviction::{disrupt, sleep},
    node::taints::NO_EXECUTE,
    parallel, pods,
    watch::Watch,
};
use client::{Kind, Patch, resource_claim as claims};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::resource::v1::{
    Device, DeviceRequestAllocationResult as Allocated, DeviceTaint, DeviceTaintRule,
    ResourceClaim, ResourceSlice,
};
use serde_json::json;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::{sync::Arc, time::Duration};
use stdx::{FailureLog, Shutdown};
use tokio::sync::Notify;

const CONDITION: &str = "EvictionInProgress";
/// Minimum time between passes, each of which reads all slices.
const PASS_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) const DEF: Controller = Controller {
    name: "device-taint-eviction-controller",
    component: "device-taint-eviction-controller",
    account: Some("device-taint-eviction-controller"),
    mode: Mode::Loop { watch, run: |ctx, shutdown| Box::pin(run(ctx, shutdown)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<Pod>();
    watch.reads::<ResourceClaim>();
    watch.reads::<ResourceSlice>();
    watch.reads::<DeviceTaintRule>();
}

/// Pods with the times of their evictions.
type Plan = BTreeMap<Key, (Arc<Pod>, Timestamp)>;
/// Devices by driver, pool and name.
type Published<'a> = HashMap<(&'a str, &'a str, &'a str), &'a Device>;
/// Uids of evicted Pods by the uid of the rule.
type Evicted = HashMap<Option<String>, HashSet<Option<String>>>;

fn wake_on<K: Kind>(ctx: &Ctx, shutdown: &Shutdown, notify: &Arc<Notify>, matters: fn(&K) -> bool) {
    let notify = notify.clone();
    ctx.cache::<K>().on_event_until(shutdown, move |change| {
        if matters(change.object()) {
            notify.notify_one();
        }
    });
}

async fn run(ctx: Arc<Ctx>, shutdown: Shutdown) -> Result<(), Error> {
    let notify = Arc::new(Notify::new());
    wake_on::<Pod>(&ctx, &shutdown, &notify, |pod| {
        !claims::entries(pod).is_empty() || claims::extended(pod).is_some()
    });
    wake_on::<ResourceClaim>(&ctx, &shutdown, &notify, |_| true);
    wake_on::<ResourceSlice>(&ctx, &shutdown, &notify, |_| true);
    wake_on::<DeviceTaintRule>(&ctx, &shutdown, &notify, |_| true);
    let (mut evicted, mut failures) =
        (Evicted::new(), FailureLog::new("eviction from tainted devices"));
    let passes = async {
        loop {
            let wait = pass(&ctx, &mut evicted).await;
            failures.record(&wait);
            tokio::select! {
                () = notify.notified() => {}
                () = sleep(wait.unwrap_or(Some(PASS_INTERVAL))) => {}
            }
            tokio::time::sleep(PASS_INTERVAL).await;
        }
    };
    shutdown.guard(passes).await;
    Ok(())
}

/// Time at which a taint evicts the users of a device; `None` for never.
fn eviction_time(taint: &DeviceTaint, device: &Allocated) -> Option<Timestamp> {
    let added = taint.time_added.as_ref().filter(|_| taint.effect == NO_EXECUTE)?.0;
    let matching = device.tolerations.iter().flatten().filter(|one| claims::tolerates(one, taint));
    let seconds: Vec<i64> = matching.map(|one| one.toleration_seconds).collect::<Option<_>>()?;
    added.checked_add(SignedDuration::from_secs(seconds.into_iter().min().unwrap_or(0).max(0))).ok()
}

/// Devices of the newest generation of each pool.
fn published(slices: &[Arc<ResourceSlice>]) -> Published<'_> {
    let mut newest = HashMap::<(&str, &str), i64>::new();
    for spec in slices.iter().map(|slice| &slice.spec) {
        let generation = newest.entry((&spec.driver, &spec.pool.name)).or_default();
        *generation = spec.pool.generation.max(*generation);
    }
    let mut all = Published::new();
    for spec in slices.iter().map(|slice| &slice.spec) {
        let (driver, pool) = (&*spec.driver, &*spec.pool.name);
        if newest.get(&(driver, pool)) == Some(&spec.pool.generation) {
            all.extend(spec.devices.iter().flatten().map(|one| ((driver, pool, &*one.name), one)));
        }
    }
    all
}

fn plan(ctx: &Ctx, time: &dyn Fn(&Allocated) -> Option<Timestamp>) -> Plan {
    let (mut plan, cache) = (Plan::new(), ctx.cache::<Pod>());
    for claim in ctx.cache::<ResourceClaim>().list() {
        let Some(at) = claims::devices(&claim).iter().filter_map(time).min() else { continue };
        let namespace = claim.metadata.namespace.as_deref().unwrap_or_default();
        for pod in
            claims::consumers(&claim).iter().filter_map(|one| cache.get(namespace, &one.name))
        {
            if claims::is_reserved_for(&claim, &pod)
                && pods::is_active(&pod)
                && !pods::node(&pod).is_empty()
            {
                let planned = plan.entry(Key::of(&*pod)).or_insert((pod, at));
                planned.1 = at.min(planned.1);
            }
        }
    }
    plan
}

fn selects(rule: &DeviceTaintRule, device: &Allocated) -> bool {
    claims::selects(rule, &device.driver, &device.pool, &device.device)
}

/// Evictions by one rule, if its effect is or were NoExecute.
fn plan_of(ctx: &Ctx, rule: &DeviceTaintRule) -> Plan {
    let taint = DeviceTaint { effect: NO_EXECUTE.into(), ..rule.spec.taint.clone() };
    plan(ctx, &|device| eviction_time(&taint, device).filter(|_| selects(rule, device)))
}

/// Evicts the Pods that are due; returns the time until the next eviction.
async fn pass(ctx: &Ctx, evicted: &mut Evicted) -> Result<Option<Duration>, Error> {
    let (slices, rules) =
        (ctx.cache::<ResourceSlice>().list(), ctx.cache::<DeviceTaintRule>().list());
    let (devices, now) = (published(&slices), ctx.now());
    let mut all = plan(ctx, &|device| {
        let found = devices.get(&(&*device.driver, &*device.pool, &*device.device));
        let own = found.into_iter().flat_map(|one| one.taints.iter().flatten());
        let added = rules.iter().filter(|rule| selects(rule, device)).map(|rule| &rule.spec.taint);
        own.chain(added).filter_map(|taint| eviction_time(taint, device)).min()
    });
    let plans: Vec<Plan> = rules.iter().map(|rule| plan_of(ctx, rule)).collect();
    let due: Vec<&Pod> = all.values().filter(|(_, at)| *at <= now).map(|(pod, _)| &**pod).collect();
    for key in parallel::all(due.iter().map(|pod| evict(ctx, pod))).await.into_iter().flatten() {
        all.remove(&key);
    }
    evicted.retain(|uid, _| rules.iter().any(|rule| rule.metadata.uid == *uid));
    for (rule, mut pending) in rules.iter().zip(plans) {
        let evicted = evicted.entry(rule.metadata.uid.clone()).or_default();
        if rule.spec.taint.effect == NO_EXECUTE {
            let gone = pending.iter().filter(|(key, _)| !all.contains_key(key));
            evicted.extend(gone.map(|(_, (pod, _))| pod.metadata.uid.clone()));
            pending.retain(|key, _| all.contains_key(key));
        }
        report(ctx, rule, progress(ctx, rule, &devices, &pending, evicted.len())).await?;
    }
    let next = all.values().map(|(_, at)| at.duration_since(ctx.now())).min();
    Ok(next.map(|wait| wait.try_into().unwrap_or_default()))
}

async fn evict(ctx: &Ctx, pod: &Pod) -> Option<Key> {
    ctx.normal(pod, "DeviceTaintManagerEviction", "Marking for deletion");
    let message = "Device Taint manager: deleting due to NoExecute taint";
    disrupt(ctx, pod, "DeletionByDeviceTaintManager", message).await.then(|| Key::of(pod))
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Reason and message of a rule's condition.
fn progress(
    ctx: &Ctx,
    rule: &DeviceTaintRule,
    devices: &Published<'_>,
    pending: &Plan,
    evicted: usize,
) -> (&'static str, String) {
    let namespaces = match pending.keys().map(|key| &key.namespace).collect::<HashSet<_>>().len() {
        1 => "1 namespace".to_owned(),
        count => format!("{count} different namespaces"),
    };
    let pods = counted(pending.len(), "pod");
    let (reason, mut message) = match rule.spec.taint.effect.as_str() {
        NO_EXECUTE if pending.is_empty() => {
            (if evicted > 0 { "Completed" } else { "NotStarted" }, String::new())
        }
        NO_EXECUTE => {
            let need = if pending.len() == 1 { "needs" } else { "need" };
            ("PodsPendingEviction", format!("{pods} {need} to be evicted in {namespaces}."))
        }
        "None" => {
            let published = devices
                .keys()
                .filter(|(driver, pool, name)| claims::selects(rule, driver, pool, name));
            let all = ctx.cache::<ResourceClaim>().list();
            let allocated = all
                .iter()
                .flat_map(|claim| claims::devices(claim))
                .filter(|one| selects(rule, one));
            let message = format!(
                "{} selected. {} selected. {pods} would be evicted in {namespaces} if the effect was NoExecute.",
                counted(published.count(), "published device"),
                counted(allocated.count(), "allocated device"),
            );
            ("NoEffect", message)
        }
        _ => ("OtherEffect", "Eviction only happens for the NoExecute effect.".to_owned()),
    };
    if evicted > 0 {
        message += &format!(" {} evicted since starting the controller.", counted(evicted, "pod"));
    }
    (reason, message.trim_start().to_owned())
}

async fn report(
    ctx: &Ctx,
    rule: &DeviceTaintRule,
    (reason, message): (&str, String),
) -> Result<(), Error> {
    let conditions = rule.status.as_ref().and_then(|status| status.conditions.as_deref());
    let is_shown = conditions.unwrap_or_default().iter().any(|one| {
        // A new leader knows nothing of the evictions by the last one.
        let is_same = (one.reason == reason && one.message == message)
            || (one.reason == "Completed" && reason == "NotStarted");
        one.type_ == CONDITION && one.observed_generation == rule.metadata.generation && is_same
    });
    if is_shown {
        return Ok(());
    }
    let condition = json!({
        "type": CONDITION, "status": if reason == "PodsPendingEviction" { "True" } else { "False" },
        "reason": reason, "message": message, "observedGeneration": rule.metadata.generation,
        "lastTransitionTime": api::meta::rfc3339(ctx.now()),
    });
    let patch =
        json!({"metadata": {"uid": rule.metadata.uid}, "status": {"conditions": [condition]}});
    let sent = ctx
        .client
        .patch_status::<DeviceTaintRule>("", &Key::of(rule).name, Patch::Strategic(patch))
        .await;
    sent.ignore_not_found("update the status of a DeviceTaintRule").map(drop)
}
