//! Definition of a cloud controller: a row of the table in [`manager`](crate::manager).

use crate::config::Config;
use crate::provider::{self, Provider};
use client::queue::Queue;
use controllers::Error;
use controllers::framework::{Action, Ctx, Key, ReconcileFuture, Watch};
use std::{sync::Arc, time::Duration};

pub(crate) struct Controller {
    /// Upstream's name and alias in `--controllers`.
    pub names: [&'static str; 2],
    /// Name in events.
    pub component: &'static str,
    pub watch: fn(&mut Watch<'_>),
    /// Prepares a run; `None` if the provider or the settings leave nothing to do.
    pub start: fn(Arc<Cloud>) -> Option<Reconciler>,
}

/// A controller during one run.
pub(crate) struct Reconciler {
    pub queue: Queue<Key>,
    pub workers: usize,
    pub reconcile: Arc<dyn Fn(Arc<Ctx>, Key) -> ReconcileFuture + Send + Sync>,
}

/// The provider and settings of one run.
pub(crate) struct Cloud {
    pub provider: Arc<dyn Provider>,
    pub config: Arc<Config>,
    /// Whether the cluster has an [external manager](crate::external).
    pub has_external_manager: bool,
    /// Queue of the service controller, to which the provider adds keys too.
    pub services: Queue<Key>,
}

impl Cloud {
    pub(crate) fn instances(&self) -> Option<&dyn provider::Instances> {
        self.provider.instances().filter(|_| !self.has_external_manager)
    }
}

/// A queue with a back-off that suits the rate limits of clouds.
pub(crate) fn queue(max: Duration) -> Queue<Key> {
    Queue::new(client::queue::Config { base: Duration::from_millis(250), max })
}

/// Result of a reconciliation that ends with an error of the provider.
pub(crate) fn retry(error: provider::Error) -> Result<Action, Error> {
    match error {
        provider::Error::Retry { after, .. } => Ok(Action::RequeueAfter(after)),
        error => Err(Error::State(error.to_string())),
    }
}
