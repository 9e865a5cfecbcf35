//! Sources of a plugin's state: watched kinds and polls.

use super::data::PluginData;
use crate::volumes::Volumes;
use client::{Change, Client, Informer, Informers, Kind, Selection};
use futures::future::BoxFuture;
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;

type Update = dyn Fn(&'static str, &mut dyn FnMut(&mut PluginData) -> bool) + Send + Sync;

/// Access to the cluster and to [`PluginData`] for code that runs outside a scheduling cycle.
#[derive(Clone)]
pub(crate) struct Handle {
    pub(crate) client: Client,
    pub(crate) informers: Informers,
    pub(crate) volumes: Arc<dyn Volumes>,
    /// The plugin that has the handle.
    pub(crate) plugin: &'static str,
    pub(crate) apply: Arc<Update>,
}

impl Handle {
    pub(crate) fn of(&self, plugin: &'static str) -> Self {
        Self { plugin, ..self.clone() }
    }

    /// Runs `change` under the scheduler's lock, unless the leader's term is over. If it returns
    /// `true`, the Pods that the plugin rejected are tried again.
    pub(crate) fn update(&self, change: impl FnOnce(&mut PluginData) -> bool) {
        let mut change = Some(change);
        (self.apply)(self.plugin, &mut |data| change.take().is_some_and(|change| change(data)));
    }
}

/// A watched kind, without its type.
trait Watch: Send + Sync {
    fn synced(&self) -> BoxFuture<'_, ()>;
    fn subscribe(&self, handle: Handle, shutdown: &Shutdown);
}

struct Watched<K> {
    informer: Informer<K>,
    apply: fn(&mut PluginData, Change<K>) -> bool,
}

impl<K: Kind> Watch for Watched<K> {
    fn synced(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.informer.synced())
    }

    fn subscribe(&self, handle: Handle, shutdown: &Shutdown) {
        let (apply, later) = (self.apply, handle.clone());
        self.informer
            .on_event_until(shutdown, move |change| later.update(|data| apply(data, change)));
        // Listed under the lock, for which the handler waits, too: a deletion is not undone.
        handle.update(|data| {
            let existing = self.informer.list().into_iter();
            existing.fold(false, |helps, object| apply(data, Change::Added(object)) | helps)
        });
    }
}

type Poll = fn(Handle) -> BoxFuture<'static, ()>;

/// The feeds of all plugins.
pub(crate) struct Feeds {
    informers: Informers,
    /// The plugin that adds its feeds.
    pub(crate) plugin: &'static str,
    watches: Vec<(&'static str, Box<dyn Watch>)>,
    polls: Vec<(&'static str, Duration, Poll)>,
}

impl Feeds {
    pub(crate) fn new(informers: &Informers) -> Self {
        Self { informers: informers.clone(), plugin: "", watches: Vec::new(), polls: Vec::new() }
    }

    /// Applies all objects of a kind before the first cycle, then their changes; an object may be
    /// added twice. A kind that the server lacks or forbids has no objects. `apply` returns
    /// whether to retry the Pods that the plugin rejected.
    pub(crate) fn watch<K: Kind>(&mut self, apply: fn(&mut PluginData, Change<K>) -> bool) {
        let informer = self.informers.optional(Selection::default());
        self.watches.push((self.plugin, Box::new(Watched { informer, apply })));
    }

    /// Runs `poll` in the leader, with a pause between its runs. `trireme why` runs it once.
    pub(crate) fn poll(&mut self, interval: Duration, poll: Poll) {
        self.polls.push((self.plugin, interval, poll));
    }

    pub(crate) async fn synced(&self) {
        for (_, watch) in &self.watches {
            watch.synced().await;
        }
    }

    pub(crate) fn subscribe(&self, handle: &Handle, shutdown: &Shutdown) {
        for (plugin, watch) in &self.watches {
            watch.subscribe(handle.of(plugin), shutdown);
        }
    }

    pub(crate) fn start_polls(&self, handle: &Handle, shutdown: &Shutdown) {
        for &(plugin, interval, poll) in &self.polls {
            let (handle, shutdown) = (handle.of(plugin), shutdown.clone());
            let polling = async move {
                loop {
                    poll(handle.clone()).await;
                    tokio::time::sleep(interval).await;
                }
            };
            stdx::task::spawn("scheduler-poll", async move {
                shutdown.guard(polling).await.unwrap_or(())
            });
        }
    }

    pub(crate) async fn poll_once(&self, handle: &Handle) {
        for (plugin, _, poll) in &self.polls {
            poll(handle.of(plugin)).await;
        }
    }
}
