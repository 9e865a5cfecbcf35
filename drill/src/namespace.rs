//! The namespace that holds all objects of a drill, and the removal of those of killed drills.
//!
//! A namespace is a drill's if its name has the prefix and is the value of its label. A running drill changes it every
//! second. A drill creates its own before it looks at the others, so that of two drills at least one gives way.

use crate::error::{Error, Result, retry, within};
use crate::masters::Masters;
use client::{DeleteOptions, Patch};
use k8s_openapi::api::core::v1::Namespace;
use serde_json::json;
use std::time::Duration;

pub(crate) const PREFIX: &str = "trireme-drill-";
const LABEL: &str = "trireme.dev/drill";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Heartbeat intervals without a change after which the drill of a namespace counts as dead.
const MISSED_HEARTBEATS: u32 = 10;

pub(crate) fn new_name() -> String {
    format!("{PREFIX}{:08x}", rand::random::<u32>())
}

pub(crate) async fn create(masters: &Masters, name: &str) -> Result<()> {
    masters
        .create("/api/v1/namespaces", &json!({"metadata": {"name": name, "labels": {LABEL: name}}}))
        .await
}

pub(crate) async fn keep_alive(masters: Masters, name: String) {
    for count in 0..u64::MAX {
        let patch =
            json!({"metadata": {"annotations": {"trireme.dev/heartbeat": count.to_string()}}});
        let request = masters.client().patch::<Namespace>("", &name, Patch::Merge(patch));
        let _ = within(HEARTBEAT_INTERVAL * 3, request).await;
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Names and resource versions of the namespaces of drills.
async fn list(masters: &Masters) -> Result<Vec<(String, Option<String>)>> {
    let of_drill = |Namespace { metadata, .. }| {
        let name = metadata.name.filter(|name| name.starts_with(PREFIX))?;
        let is_wanted =
            metadata.labels?.get(LABEL) == Some(&name) && metadata.deletion_timestamp.is_none();
        is_wanted.then_some((name, metadata.resource_version))
    };
    Ok(masters.list::<Namespace>("", LABEL).await?.items.into_iter().filter_map(of_drill).collect())
}

pub(crate) async fn delete(masters: &Masters, name: &str) -> Result<()> {
    let request = || async {
        match masters.client().delete::<Namespace>("", name, &DeleteOptions::default()).await {
            Err(error) if error.is_not_found() => Ok(()),
            other => other,
        }
    };
    retry(&format!("deleting namespace {name}"), request).await
}

/// Deletes the namespaces of dead drills and returns their names; fails if another drill is running.
pub(crate) async fn delete_abandoned(masters: &Masters, own: Option<&str>) -> Result<Vec<String>> {
    let mut others = list(masters).await?;
    others.retain(|(name, _)| Some(name.as_str()) != own);
    if others.is_empty() {
        return Ok(Vec::new());
    }
    // The last heartbeat of a drill that was just killed may still arrive, so one change proves nothing.
    let mut changes = 0;
    for _ in 0..MISSED_HEARTBEATS {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        let mut now = list(masters).await?;
        now.retain(|(name, _)| others.iter().any(|(other, _)| other == name));
        if let Some((name, _)) = now.iter().find(|one| !others.contains(one)) {
            changes += 1;
            if changes > 1 {
                return Err(Error::Refused(format!(
                    "another drill is running, in namespace {name}"
                )));
            }
        }
        others = now;
    }
    for (name, _) in &others {
        delete(masters, name).await?;
    }
    Ok(others.into_iter().map(|(name, _)| name).collect())
}
