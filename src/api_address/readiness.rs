//! A master, and its fitness to hold the virtual address.

use client::Client;
use std::net::SocketAddr;
use std::{path::PathBuf, time::Duration};
use tokio::time::timeout;

/// Longer than an election of the store, because a move of the address resets all connections to it.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The master of this process.
pub(crate) struct Master {
    pub name: String,
    /// An address at which the API server listens.
    pub api: SocketAddr,
    pub cert_dir: PathBuf,
    pub client: Client,
    /// `None` if the store is another process.
    pub store: Option<store::Handle>,
}

impl Master {
    /// Whether this master reaches a quorum of the store.
    pub(super) async fn is_ready(&self) -> bool {
        let check = async {
            match &self.store {
                // Unlike a request, this leaves no audit event.
                Some(store) => store.barrier().await.is_ok() && store.damage().is_none(),
                None => self.client.text("/readyz").await.is_ok(),
            }
        };
        timeout(TIMEOUT, check).await.unwrap_or(false)
    }
}
