//! The Lease in which the holder of the virtual address names itself. It only informs: the election needs no API.

use anyhow::{Context, Result};
use client::{Client, Patch};
use k8s_openapi::api::coordination::v1::Lease;
use serde_json::json;

use crate::settings::stored;

const NAMESPACE: &str = "kube-system";
const NAME: &str = "trireme-api-address";

/// Name of the master that has last taken the virtual address; `None` if there is no such address.
pub(crate) async fn holder(client: &Client) -> Result<Option<String>> {
    match stored::read(client).await?.virtual_address() {
        Some(_) => recorded(client).await,
        None => Ok(None),
    }
}

async fn recorded(client: &Client) -> Result<Option<String>> {
    let lease =
        client.find::<Lease>(NAMESPACE, NAME).await.context("reading the holder of the address")?;
    Ok(lease.and_then(|lease| lease.spec?.holder_identity))
}

/// Records the holder, unless it is on record.
pub(super) async fn record(client: &Client, name: &str) -> Result<()> {
    if recorded(client).await?.as_deref() == Some(name) {
        return Ok(());
    }
    let spec =
        json!({"holderIdentity": name, "acquireTime": format!("{:.6}", jiff::Timestamp::now())});
    let object = json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": NAME}, "spec": spec});
    let patch = Patch::Apply { manager: NAME.into(), force: true, object };
    client.patch::<Lease>(NAMESPACE, NAME, patch).await?;
    Ok(())
}
