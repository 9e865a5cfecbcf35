//! A watch of one object.

use client::{Client, Informer, Informers, Kind, Selection};
use std::sync::Arc;
use stdx::Shutdown;
use tokio::sync::Notify;

/// The latest state of an object. The watch ends when this is dropped.
pub(crate) struct Watched<K: Kind> {
    informer: Informer<K>,
    changed: Arc<Notify>,
    stop: Shutdown,
}

impl<K: Kind> Watched<K> {
    pub(crate) fn new(client: &Client, namespace: &str, name: &str) -> Self {
        let (fields, stop) = (format!("metadata.name={name}"), Shutdown::new());
        let selection = Selection { namespace: namespace.into(), fields, ..Selection::default() };
        let informer = Informers::new(client.clone(), stop.clone()).selected(selection);
        let changed = Arc::new(Notify::new());
        let notify = changed.clone();
        informer.on_event(move |_| notify.notify_one());
        Self { informer, changed, stop }
    }

    /// The object, if it exists. Waits for the first read.
    pub(crate) async fn get(&self) -> Option<Arc<K>> {
        self.informer.synced().await;
        self.informer.list().pop()
    }

    /// Waits for a change since the previous call.
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }
}

impl<K: Kind> Drop for Watched<K> {
    fn drop(&mut self) {
        self.stop.trigger();
    }
}
