//! Source of a user's credentials.

use futures::future::BoxFuture;
use std::sync::Arc;

/// Masters and credentials that may change while the gateway runs.
pub trait Credentials: Send + Sync {
    /// Returns the same `Arc` until something has changed.
    fn current(&self) -> BoxFuture<'_, Result<Arc<client::UserConfig>, client::Error>>;

    /// Reports a `401`; returns whether later credentials may differ.
    fn rejected(&self) -> bool;
}

impl Credentials for Arc<client::UserConfig> {
    fn current(&self) -> BoxFuture<'_, Result<Arc<client::UserConfig>, client::Error>> {
        Box::pin(std::future::ready(Ok(self.clone())))
    }

    fn rejected(&self) -> bool {
        false
    }
}
