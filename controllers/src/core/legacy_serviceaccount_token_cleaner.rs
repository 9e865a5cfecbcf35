//! Invalidates generated token Secrets that were not used for the clean-up period, and deletes them
//! after a second one (upstream's `legacy_serviceaccount_token_cleaner.go`).
//!
//! A Secret counts as generated if its ServiceAccount lists it. API servers write the day of each
//! use into a label. A Secret that a Pod names is never touched.

use super::serviceaccount_token::account;
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::{Context, Error},
    watch::Watch,
};
use client::{DeleteOptions, Patch};
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, ServiceAccount};
use serde_json::json;
use std::{sync::Arc, time::Duration};

const LAST_USED: &str = "kubernetes.io/legacy-token-last-used";
const INVALID_SINCE: &str = "kubernetes.io/legacy-token-invalid-since";
/// ConfigMap in `kube-system` with the day on which the tracking began.
const TRACKING: &str = "kube-apiserver-legacy-service-account-token-tracking";
/// Its annotation with that day: earlier releases wrote `since` without tracking anything.
const TRACKED_SINCE: &str = "trireme.dev/tracked-since";
const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Its keys are Secrets.
pub(crate) const DEF: Controller = Controller {
    name: "legacy-serviceaccount-token-cleaner-controller",
    component: "legacy-service-account-token-cleaner",
    account: Some("legacy-service-account-token-cleaner"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.reads::<ConfigMap>();
    watch.reads::<Pod>();
    watch.reads::<ServiceAccount>();
    // Not after changes: a user that removes the label needs time to use the token.
    watch.changes::<Secret>(|_, old, new| {
        Vec::from_iter(new.filter(|new| old.is_none() && account(new).is_some()).map(Key::of))
    });
}

#[derive(Debug, PartialEq)]
enum Change {
    Invalidate,
    Delete,
}

fn day(time: Timestamp) -> Date {
    TimeZone::UTC.to_datetime(time).date()
}

/// The change of a Secret without a use since `cutoff`. A date that can't be read counts as recent.
fn plan(secret: &Secret, tracking: &ConfigMap, cutoff: Timestamp) -> Option<Change> {
    let is_old = |text: &String| text.parse::<Date>().is_ok_and(|date| date < day(cutoff));
    let label = |name: &str| secret.metadata.labels.as_ref()?.get(name);
    let is_unused = is_old(tracking.data.as_ref()?.get("since")?)
        && is_old(tracking.metadata.annotations.as_ref()?.get(TRACKED_SINCE)?)
        && secret.metadata.creation_timestamp.as_ref()?.0 < cutoff
        && secret.metadata.deletion_timestamp.is_none()
        && label(LAST_USED).is_none_or(is_old);
    match label(INVALID_SINCE).filter(|text| text.parse::<Date>().is_ok()) {
        None => is_unused.then_some(Change::Invalidate),
        Some(since) => (is_unused && is_old(since)).then_some(Change::Delete),
    }
}

/// Whether the ServiceAccount lists the Secret and no Pod names it, in whatever field.
fn is_candidate(ctx: &Ctx, key: &Key, secret: &Secret) -> bool {
    let owner =
        account(secret).and_then(|name| ctx.cache::<ServiceAccount>().get(&key.namespace, name));
    let mut listed = owner.iter().flat_map(|owner| owner.secrets.iter().flatten());
    let quoted = format!("\"{}\"", key.name);
    let names_it = |pod: &Arc<Pod>| json!(pod.spec).to_string().contains(&quoted);
    listed.any(|one| one.name.as_ref() == Some(&key.name))
        && !ctx.cache::<Pod>().list_ns(&key.namespace).iter().any(names_it)
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(secret) = ctx.cache::<Secret>().get(&key.namespace, &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let tracking = ctx.cache::<ConfigMap>().get("kube-system", TRACKING);
    let cutoff = ctx.now().checked_sub(ctx.config.legacy_token_clean_up_period).ok();
    let change = tracking.zip(cutoff).and_then(|(map, cutoff)| plan(&secret, &map, cutoff));
    // A use that the cache doesn't show yet fails the write.
    let resource_version = secret.metadata.resource_version.clone();
    match change.filter(|_| is_candidate(&ctx, &key, &secret)) {
        None => {}
        Some(Change::Invalidate) => {
            let patch = json!({"metadata": {"resourceVersion": resource_version,
                "labels": {INVALID_SINCE: day(ctx.now()).to_string()}}});
            ctx.patch::<Secret>(&key, &key, Patch::Merge(patch)).await?;
            tracing::info!("unused ServiceAccount token marked invalid");
        }
        Some(Change::Delete) => {
            tracing::info!("deleting an unused ServiceAccount token");
            let options = DeleteOptions { resource_version, ..DeleteOptions::default() };
            ctx.delete_with(&key, &*secret, options).await.context("delete an unused token")?;
        }
    }
    Ok(Action::RequeueAfter(CHECK_INTERVAL))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{config::Config, testing::Api};

    #[tokio::test(start_paused = true)]
    async fn only_listed_tokens_that_were_unused_while_tracked_are_changed() {
        let (old, today) = ("2020-01-01", day(Timestamp::now()).to_string());
        let dead = json!({LAST_USED: old, INVALID_SINCE: old});
        for (name, tracked, labels, expected) in [
            ("t", old, json!({}), [1, 0]),
            ("t", old, dead.clone(), [0, 1]),
            ("t", old, json!({INVALID_SINCE: today}), [0, 0]),
            ("t", old, json!({LAST_USED: today, INVALID_SINCE: old}), [0, 0]),
            ("t", old, json!({LAST_USED: "garbled"}), [0, 0]),
            ("t", today.as_str(), dead.clone(), [0, 0]),
            ("mounted", old, dead.clone(), [0, 0]),
            ("manual", old, dead.clone(), [0, 0]),
        ] {
            let api = Api::default();
            let put = |namespace: &str, plural: &str, name: &str, mut object: serde_json::Value| {
                object["metadata"]["name"] = name.into();
                object["metadata"]["namespace"] = namespace.into();
                api.put(&format!("/api/v1/namespaces/{namespace}/{plural}/{name}"), object);
            };
            let meta = json!({"annotations": {TRACKED_SINCE: tracked}});
            put(
                "kube-system",
                "configmaps",
                TRACKING,
                json!({"metadata": meta, "data": {"since": old}}),
            );
            put(
                "ns",
                "serviceaccounts",
                "a",
                json!({"secrets": [{"name": "t"}, {"name": "mounted"}]}),
            );
            let volume = json!({"name": "v", "secret": {"secretName": "mounted"}});
            put("ns", "pods", "p", json!({"spec": {"containers": [], "volumes": [volume]}}));
            let secret = json!({"type": "kubernetes.io/service-account-token", "metadata": {
                "labels": labels, "creationTimestamp": "2020-01-01T00:00:00Z",
                "annotations": {"kubernetes.io/service-account.name": "a"}}});
            put("ns", "secrets", name, secret);
            let ctx = api.ctx(&DEF, Config::default(), &stdx::Shutdown::new());
            let mut watches = Watch::informers_only(&ctx.informers);
            watch(&mut watches);
            futures::future::join_all(watches.synced).await;
            reconcile(ctx.clone(), Key::new("ns", name)).await.unwrap();
            assert_eq!([api.count("PATCH"), api.count("DELETE")], expected, "{name} {labels}");
        }
    }
}
