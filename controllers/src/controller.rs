//! Definition of a controller: a row of the table in [`manager`](crate::manager).

use futures::future::BoxFuture;
use std::sync::Arc;
use stdx::Shutdown;

use crate::{
    ctx::{Action, Ctx, Key},
    error::Error,
    watch::Watch,
};

/// Definition of a controller.
pub struct Controller {
    /// Canonical name, as in upstream's `--controllers`.
    pub name: &'static str,
    /// Name in events.
    pub component: &'static str,
    /// ServiceAccount in `kube-system` that it acts as, with the bootstrap role of the same name;
    /// `None` for the controllers' own user.
    pub account: Option<&'static str>,
    pub(crate) mode: Mode,
}

pub(crate) type LoopFuture = BoxFuture<'static, Result<(), Error>>;

pub type ReconcileFuture = BoxFuture<'static, Result<Action, Error>>;

pub(crate) enum Mode {
    /// Reconciles key by key.
    Reconciler {
        /// Subscribes to the changes that concern it.
        watch: fn(&mut Watch<'_>),
        /// Reconciles one object.
        reconcile: fn(Arc<Ctx>, Key) -> ReconcileFuture,
    },
    /// Runs a loop of its own.
    Loop {
        /// Starts the informers it needs.
        watch: fn(&mut Watch<'_>),
        /// Runs until shutdown.
        run: fn(Arc<Ctx>, Shutdown) -> LoopFuture,
    },
}

impl Mode {
    pub(crate) fn watch(&self) -> fn(&mut Watch<'_>) {
        match self {
            Self::Reconciler { watch, .. } | Self::Loop { watch, .. } => *watch,
        }
    }
}
