//! Checks of a new virtual address. A wrong one would cut off the machine that has it.

use announcer::Interface;
use anyhow::{Context, Result, bail, ensure};
use client::{Client, ListOptions};
use cloud::metal::Pool;
use k8s_openapi::api::core::v1::Node;
use std::{net::IpAddr, path::Path, time::Duration};
use stdx::HasFamily;
use tokio::time::Instant;

use crate::machine::health;
use crate::machine::ports::{API_PORT, url};

const SERVED_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Fails unless an address is unused, and in a subnet of this machine.
pub(crate) async fn ensure_free(
    address: IpAddr,
    masters: &[IpAddr],
    pool: Option<&Pool>,
) -> Result<()> {
    ensure!(
        masters.iter().all(|master| master.family() == address.family()),
        "api-address {address} must be of the IP family of the masters' addresses"
    );
    ensure!(
        !masters.contains(&address),
        "api-address {address} is a master's own address: choose an unused one"
    );
    ensure!(
        !pool.is_some_and(|pool| pool.contains(address)),
        "api-address {address} is in the pool of load balancers: choose one outside it"
    );
    let survey = move || {
        let interface = Interface::around(address, None)?.with_context(|| {
            format!(
                "api-address {address} is in no subnet of this machine's Ethernet interfaces; for a load balancer, \
                 use control-plane-endpoint"
            )
        })?;
        let subnet = interface.subnet.trunc();
        ensure!(
            ![subnet.network(), subnet.broadcast()].contains(&address),
            "api-address {address} is reserved in {subnet}"
        );
        let probe =
            || interface.has_neighbour(address).context("probing api-address, which needs root");
        ensure!(
            !interface.has(address) && !probe()?,
            "api-address {address} is in use: choose an unused address, or for a load balancer, use \
             control-plane-endpoint"
        );
        Ok(())
    };
    tokio::task::spawn_blocking(survey).await?
}

/// As [`ensure_free`], in a running cluster, whose machines may be off.
pub(crate) async fn ensure_free_in(
    client: &Client,
    address: IpAddr,
    masters: &[IpAddr],
) -> Result<()> {
    for node in
        client.list::<Node>("", &ListOptions::default()).await.context("listing the nodes")?.items
    {
        let addresses = node.status.and_then(|status| status.addresses).unwrap_or_default();
        if addresses.iter().any(|one| one.address.parse() == Ok(address)) {
            bail!(
                "api-address {address} belongs to node {}",
                node.metadata.name.unwrap_or_default()
            );
        }
    }
    ensure_free(address, masters, cloud::metal::read_pool(client).await?.as_ref()).await
}

/// Waits until an API server is ready at the virtual address.
pub(crate) async fn until_served(kubeconfig: &Path, address: IpAddr) -> Result<()> {
    let end = Instant::now() + SERVED_TIMEOUT;
    while let Err(error) = health::api_server(kubeconfig, &url(address, API_PORT)).await {
        if Instant::now() > end {
            return Err(error
                .context("no master has taken api-address; see their logs, and upgrade them all"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
