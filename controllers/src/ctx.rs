//! Context of a controller: informers, the fenced client, events, and its recent writes.
//!
//! An informer's cache lags behind the controller's own writes. A reconciler that read it too early
//! would write twice: two Pods instead of one. So every write is recorded under the key that it was
//! made for, and that key is not reconciled again until the caches contain the write, or
//! [`OWN_WRITE_TIMEOUT`] has passed.

use crate::{
    config::Config,
    error::{Context, Error},
};
use client::{Client, DeleteOptions, Informer, Informers, Kind, Patch, events};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

/// Time for which an own write delays its key. A cache that lags longer has a problem, which must
/// not stop the controller.
const OWN_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// Names the object to reconcile.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }

    pub fn of<K: Kind>(object: &K) -> Self {
        let meta = object.metadata();
        Self::new(
            meta.namespace.as_deref().unwrap_or_default(),
            meta.name.as_deref().unwrap_or_default(),
        )
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            f.write_str(&self.name)
        } else {
            write!(f, "{}/{}", self.namespace, self.name)
        }
    }
}

/// When a key is reconciled next, after a success.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Action {
    /// After the next change.
    #[default]
    AwaitChange,
    /// After the next change, but at the latest after this time.
    RequeueAfter(Duration),
}

impl Action {
    pub(crate) fn earliest(self, other: Self) -> Self {
        match (self, other) {
            (Self::RequeueAfter(one), Self::RequeueAfter(two)) => Self::RequeueAfter(one.min(two)),
            (Self::AwaitChange, other) => other,
            (one, Self::AwaitChange) => one,
        }
    }
}

/// An own write that a cache doesn't contain yet.
struct OwnWrite {
    /// Whether the cache contains it.
    is_cached: Box<dyn Fn() -> bool + Send>,
    /// Time of the [`OWN_WRITE_TIMEOUT`].
    until: Instant,
}

pub struct Ctx {
    /// Client of the leader's term.
    pub client: Client,
    pub informers: Informers,
    pub config: Arc<Config>,
    pub recorder: events::Recorder,
    own_writes: Mutex<HashMap<Key, Vec<OwnWrite>>>,
}

impl Ctx {
    /// `component` is the controller's name in events.
    pub fn new(
        name: &str,
        component: &str,
        client: &Client,
        informers: &Informers,
        config: &Arc<Config>,
    ) -> Self {
        let client = client.with_user_agent(&format!("trireme-controllers/{name}"));
        Self {
            // Upstream names no host in these events.
            recorder: events::Recorder::new(client.clone(), component, ""),
            client,
            informers: informers.clone(),
            config: config.clone(),
            own_writes: Mutex::default(),
        }
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    pub fn cache<K: Kind>(&self) -> Informer<K> {
        self.informers.of::<K>()
    }

    /// Whether the caches contain all own writes for a key.
    pub(crate) fn settled(&self, key: &Key) -> bool {
        let mut own_writes = self.own_writes.lock();
        let Some(writes) = own_writes.get_mut(key) else { return true };
        let now = Instant::now();
        writes.retain(|one| one.until > now && !(one.is_cached)());
        if writes.is_empty() {
            own_writes.remove(key);
            return true;
        }
        false
    }

    /// Delays a key until a cache contains an own write.
    pub(crate) fn wait_for(&self, key: &Key, is_cached: impl Fn() -> bool + Send + 'static) {
        let until = Instant::now() + OWN_WRITE_TIMEOUT;
        let write = OwnWrite { is_cached: Box::new(is_cached), until };
        self.own_writes.lock().entry(key.clone()).or_default().push(write);
    }

    /// Records an own write: the response to a create, update or patch.
    pub(crate) fn wrote<K: Kind>(&self, key: &Key, object: &K) {
        let cache = self.cache::<K>();
        cache.wrote(object);
        let at = Key::of(object);
        self.wait_for(key, move || cache.settled(&at.namespace, &at.name));
    }

    pub(crate) async fn create<K: Kind>(&self, key: &Key, object: &K) -> Result<K, client::Error> {
        let made = self.client.create(object).await?;
        self.wrote(key, &made);
        Ok(made)
    }

    pub async fn update<K: Kind>(&self, key: &Key, object: &K) -> Result<K, Error> {
        let written = self.client.update(object).await.context("update")?;
        self.wrote(key, &written);
        Ok(written)
    }

    pub async fn update_status<K: Kind>(&self, key: &Key, object: &K) -> Result<K, Error> {
        let written = self.client.update_status(object).await.context("update the status")?;
        self.wrote(key, &written);
        Ok(written)
    }

    /// Patches an object; `None` if it no longer exists.
    pub(crate) async fn patch<K: Kind>(
        &self,
        key: &Key,
        at: &Key,
        patch: Patch,
    ) -> Result<Option<K>, Error> {
        let sent = self.client.patch::<K>(&at.namespace, &at.name, patch).await;
        let written = sent.ignore_not_found("patch")?;
        if let Some(written) = &written {
            self.wrote(key, written);
        }
        Ok(written)
    }

    /// Deletes the object with this uid; succeeds if it no longer exists.
    pub(crate) async fn delete<K: Kind>(&self, key: &Key, object: &K) -> Result<(), client::Error> {
        self.delete_with(key, object, DeleteOptions::default()).await
    }

    /// As [`Self::delete`], with options.
    pub(crate) async fn delete_with<K: Kind>(
        &self,
        key: &Key,
        object: &K,
        mut options: DeleteOptions,
    ) -> Result<(), client::Error> {
        let at = Key::of(object);
        let uid = object.metadata().uid.clone();
        options.uid.clone_from(&uid);
        match self.client.delete::<K>(&at.namespace, &at.name, &options).await {
            Ok(_) => {}
            Err(error) if error.is_not_found() || error.is_conflict() => {}
            Err(error) => return Err(error),
        }
        let cache = self.cache::<K>();
        self.wait_for(key, move || {
            cache.get(&at.namespace, &at.name).is_none_or(|one| {
                one.metadata().uid != uid || one.metadata().deletion_timestamp.is_some()
            })
        });
        Ok(())
    }

    pub(crate) fn record<K: Kind>(&self, object: &K, kind: events::Type, reason: &str, note: &str) {
        self.recorder.about(object, kind, reason, note, "");
    }

    /// Records an event of type `Normal`.
    pub fn normal<K: Kind>(&self, object: &K, reason: &str, note: &str) {
        self.record(object, events::Type::Normal, reason, note);
    }

    /// Records an event of type `Warning`.
    pub fn warning<K: Kind>(&self, object: &K, reason: &str, note: &str) {
        self.record(object, events::Type::Warning, reason, note);
    }
}

/// Controller reference to an object, for its dependents.
pub(crate) fn controller_of<K: Kind>(object: &K) -> OwnerReference {
    let meta = object.metadata();
    OwnerReference {
        api_version: K::API_VERSION.into(),
        kind: K::KIND.into(),
        name: meta.name.clone().unwrap_or_default(),
        uid: meta.uid.clone().unwrap_or_default(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

/// A copy of a cached object, to be changed.
pub(crate) fn copy<K: Clone>(object: &Arc<K>) -> K {
    K::clone(object)
}
