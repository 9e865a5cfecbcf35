//! The Lease in which the holder of the virtual address names itself. It only informs: the election needs no API.

use anyhow::{Context, Result};
use client::{Client, Patch};
use k8s_openapi::api::coordination::v1::Lease;
use serde_json::json;
use std::time::Duration;
use stdx::FailureLog;

use crate::settings::stored;
use crate::watched::Watched;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "trireme-api-address";
/// Least time between two writes, for retries and for two holders that don't hear each other.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The virtual address of a cluster.
#[derive(Debug, serde::Serialize)]
pub(crate) struct Status {
    address: std::net::IpAddr,
    holder: Option<String>,
}

impl std::fmt::Display for Status {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "holder of the address {}: {}",
            self.address,
            self.holder.as_deref().unwrap_or("none")
        )
    }
}

/// Name of the master that has last taken the virtual address; `None` if there is no such address.
pub(crate) async fn holder(client: &Client) -> Result<Option<String>> {
    Ok(status(client).await?.and_then(|status| status.holder))
}

pub(crate) async fn status(client: &Client) -> Result<Option<Status>> {
    let Some(address) = stored::read(client).await?.virtual_address() else { return Ok(None) };
    let lease =
        client.find::<Lease>(NAMESPACE, NAME).await.context("reading the holder of the address")?;
    Ok(Some(Status { address, holder: lease.and_then(|lease| lease.spec?.holder_identity) }))
}

/// Keeps a master on record until dropped.
pub(super) async fn record(client: &Client, name: &str) {
    let lease = Watched::<Lease>::new(client, NAMESPACE, NAME);
    let mut failures = FailureLog::new(format!("writing Lease {NAMESPACE}/{NAME}"));
    loop {
        let recorded = lease.get().await.and_then(|lease| lease.spec.clone()?.holder_identity);
        if recorded.as_deref() == Some(name) {
            lease.changed().await;
            continue;
        }
        let spec = json!({"holderIdentity": name, "acquireTime": format!("{:.6}", jiff::Timestamp::now())});
        let object = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": NAME},
            "spec": spec});
        let patch = Patch::Apply { manager: NAME.into(), force: true, object };
        failures.record(&client.patch::<Lease>(NAMESPACE, NAME, patch).await);
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}
