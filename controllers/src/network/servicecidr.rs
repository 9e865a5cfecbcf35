//! ServiceCIDRs: sets the condition Ready, and keeps a deleted range while addresses need it.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use client::Patch;
use ipnet::IpNet;
use jiff::Timestamp;
use k8s_openapi::{
    api::networking::v1::{IPAddress, ServiceCIDR},
    apimachinery::pkg::apis::meta::v1::{Condition, Time},
};
use serde_json::json;
use std::{net::IpAddr, sync::Arc, time::Duration};

const FINALIZER: &str = "networking.k8s.io/service-cidr-finalizer";
/// Interval at which a deleted range with addresses is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) const DEF: Controller = Controller {
    name: "service-cidr-controller",
    component: "service-cidr-controller",
    account: Some("service-cidrs-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<IPAddress>();
    watch.primary::<ServiceCIDR>();
    watch.changes::<IPAddress>(|ctx, _, new| {
        // The deleted address may have been the last of a terminating range.
        if new.is_some() {
            return Vec::new();
        }
        let all = ctx.cache::<ServiceCIDR>().list();
        let terminating = all.iter().filter(|one| one.metadata.deletion_timestamp.is_some());
        terminating.map(|one| Key::of(&**one)).collect()
    });
}

fn networks(range: &ServiceCIDR) -> Vec<IpNet> {
    let cidrs = range.spec.as_ref().and_then(|spec| spec.cidrs.clone()).unwrap_or_default();
    cidrs.iter().filter_map(|text| text.parse().ok()).collect()
}

/// Whether an address is in this range and in no other active one.
fn is_needed(range: &ServiceCIDR, all: &[Arc<ServiceCIDR>], addresses: &[IpAddr]) -> bool {
    let others: Vec<IpNet> = all
        .iter()
        .filter(|one| {
            one.metadata.name != range.metadata.name && one.metadata.deletion_timestamp.is_none()
        })
        .flat_map(|one| networks(one))
        .collect();
    let within = |networks: &[IpNet], address: &IpAddr| {
        networks.iter().any(|network| network.contains(address))
    };
    let mine = networks(range);
    addresses.iter().any(|address| within(&mine, address) && !within(&others, address))
}

/// The condition Ready.
fn condition(range: &ServiceCIDR, needed: bool, now: Timestamp) -> Condition {
    let terminating = range.metadata.deletion_timestamp.is_some();
    let (status, reason, message) = if terminating && needed {
        let message = "There are still IPAddresses referencing the ServiceCIDR, please remove them \
                       or create a new ServiceCIDR";
        ("False", "Terminating", message)
    } else if terminating {
        ("False", "Terminating", "")
    } else {
        ("True", "", "Kubernetes Service CIDR is ready")
    };
    Condition {
        type_: "Ready".into(),
        status: status.into(),
        reason: reason.into(),
        message: message.into(),
        observed_generation: None,
        last_transition_time: Time(now),
    }
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(range) = ctx.cache::<ServiceCIDR>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let terminating = range.metadata.deletion_timestamp.is_some();
    let mut finalizers = range.metadata.finalizers.clone().unwrap_or_default();
    let has_finalizer = finalizers.iter().any(|one| one == FINALIZER);
    if !terminating && !has_finalizer {
        finalizers.push(FINALIZER.into());
        return write_finalizers(&ctx, &key, &range, &finalizers).await;
    }
    let needed = terminating && has_addresses(&ctx, &range).await?;
    if terminating && !needed {
        finalizers.retain(|one| one != FINALIZER);
        if has_finalizer {
            return write_finalizers(&ctx, &key, &range, &finalizers).await;
        }
        return Ok(Action::AwaitChange);
    }
    let wanted = condition(&range, needed, ctx.now());
    let current = range.status.as_ref().and_then(|status| status.conditions.as_ref());
    let same = current.into_iter().flatten().any(|one| {
        one.type_ == "Ready" && one.status == wanted.status && one.message == wanted.message
    });
    if !same {
        let mut range = copy(&range);
        range.status.get_or_insert_default().conditions = Some(vec![wanted]);
        ctx.update_status(&key, &range).await?;
    }
    Ok(if terminating { Action::RequeueAfter(CHECK_INTERVAL) } else { Action::AwaitChange })
}

/// Whether addresses need a terminating range. The API server allocates no more of them, but the cache may lack the
/// last ones, so a list confirms that there are none.
async fn has_addresses(ctx: &Ctx, range: &ServiceCIDR) -> Result<bool, Error> {
    let all = ctx.cache::<ServiceCIDR>().list();
    let parse = |one: &IPAddress| one.metadata.name.as_ref()?.parse::<IpAddr>().ok();
    let cached: Vec<_> =
        ctx.cache::<IPAddress>().list().iter().filter_map(|one| parse(one)).collect();
    if is_needed(range, &all, &cached) {
        return Ok(true);
    }
    let options = client::ListOptions::default();
    let listed = ctx.client.list::<IPAddress>("", &options).await.context("list IPAddresses")?;
    Ok(is_needed(range, &all, &listed.items.iter().filter_map(parse).collect::<Vec<_>>()))
}

async fn write_finalizers(
    ctx: &Ctx,
    key: &Key,
    range: &ServiceCIDR,
    finalizers: &[String],
) -> Result<Action, Error> {
    let body = json!({"metadata": {
        "uid": range.metadata.uid,
        "resourceVersion": range.metadata.resource_version,
        "finalizers": (!finalizers.is_empty()).then_some(finalizers)}});
    ctx.patch::<ServiceCIDR>(key, key, Patch::Merge(body)).await?;
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;

    #[test]
    fn a_range_is_needed_for_addresses_outside_all_others() {
        let range = |name: &str, cidr: &str| -> Arc<ServiceCIDR> {
            Arc::new(object(json!({"metadata": {"name": name}, "spec": {"cidrs": [cidr]}})))
        };
        let (small, large) = (range("a", "10.0.0.0/28"), range("b", "10.0.0.0/24"));
        let address: IpAddr = "10.0.0.5".parse().expect("an address");
        assert!(is_needed(&small, std::slice::from_ref(&small), &[address]));
        assert!(!is_needed(&small, &[small.clone(), large], &[address]));
        assert!(!is_needed(&small, std::slice::from_ref(&small), &[]));
    }

    #[test]
    fn an_active_range_is_ready() {
        let ready = condition(&ServiceCIDR::default(), true, Timestamp::UNIX_EPOCH);
        assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("True", ""));
    }
}
