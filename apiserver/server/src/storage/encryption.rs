//! Encryption at rest (`--encryption-provider-config`): a [`Storage`] that encrypts values on their way to another one.
//!
//! The configuration lists *providers* per resource ([`config`]). The first one encrypts; all of them decrypt, so that a
//! key is rotated by adding the new one in front, restarting or reloading all API servers, and rewriting the objects.
//! [`Storage::is_stale`] finds values that an earlier key has encrypted: an update that changes nothing else is then
//! written all the same.
//!
//! Stored values are those of kube-apiserver, byte for byte: `k8s:enc:<provider>:v1:<key name>:<ciphertext>`. The key in
//! etcd is authenticated with them (except by `aescbc` and `secretbox`), so a value can't be moved to another object.
//! Either server can take over the other's etcd. kube-apiserver stores built-in kinds as protobuf, which is converted
//! on reading, whether it was encrypted or not; it reads this server's JSON by itself.
//!
//! Without a configuration, values are stored as they are, and encrypted ones are an error.

pub mod config;
pub mod file;
mod gcm;
pub(crate) mod kms;
mod providers;
mod validation;

use arc_swap::ArcSwap;
use async_trait::async_trait;
use bytes::Bytes;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use stdx::reload::Reload;
use tokio::sync::{broadcast, watch};

use self::config::Rules;
use super::{
    Batch, Compare, Error, Event, Got, Item, Outcome, Page, Range, Shared, Storage, Txn, Watch,
};

/// Interval at which the configuration file is checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Start of stored protobuf.
const PROTOBUF: &[u8] = b"k8s\0";
/// Number of values from which a page is decrypted beside the runtime's threads.
const LARGE_PAGE: usize = 64;

#[derive(Debug, Clone, Default)]
pub struct Config {
    /// `--encryption-provider-config`
    pub file: Option<PathBuf>,
    /// Load the file again when it changes.
    pub automatic_reload: bool,
}

/// Health of the KMS plugins.
pub struct Health {
    rules: Arc<ArcSwap<Rules>>,
    /// The configuration may name a plugin later.
    is_reloaded: bool,
}

impl Health {
    /// Whether there is a health check `kms-providers`.
    pub fn has_check(&self) -> bool {
        self.is_reloaded || !self.rules.load().plugins().is_empty()
    }

    /// Checks all plugins and returns the errors of those that fail.
    pub async fn check(&self) -> Result<(), String> {
        let plugins = self.rules.load().plugins();
        let mut errors = Vec::new();
        for (at, plugin) in plugins.iter().enumerate() {
            if let Err(error) = plugin.check().await {
                errors.push(format!("kms-provider-{at}: {error}"));
            }
        }
        match errors.as_slice() {
            [] => Ok(()),
            [one] => Err(one.clone()),
            several => Err(format!("[{}]", several.join(", "))),
        }
    }
}

/// Storage that encrypts.
pub struct Encrypted {
    inner: Shared,
    rules: Arc<ArcSwap<Rules>>,
}

impl Encrypted {
    /// Puts encryption in front of a storage.
    pub fn new(inner: Shared, config: &Config, shutdown: &Shutdown) -> Result<Self, config::Error> {
        let Some(file) = &config.file else {
            return Ok(Self { inner, rules: Arc::default() });
        };
        let path = file.clone();
        let reload = Reload::new(vec![file.clone()], move || Rules::load(&path))?;
        let rules = Arc::new(ArcSwap::new(reload.get()));
        if config.automatic_reload {
            let (rules, shutdown) = (rules.clone(), shutdown.clone());
            stdx::task::spawn("encryption-config", async move {
                while shutdown.guard(tokio::time::sleep(RELOAD_INTERVAL)).await.is_some() {
                    let present = reload.get();
                    if !Arc::ptr_eq(&present, &rules.load()) {
                        tracing::info!("encryption configuration reloaded");
                        rules.store(present);
                    }
                }
            });
        }
        Ok(Self { inner, rules })
    }

    /// Health of the configured plugins.
    pub fn health(&self, config: &Config) -> Health {
        let is_reloaded = config.file.is_some() && config.automatic_reload;
        Health { rules: self.rules.clone(), is_reloaded }
    }

    /// Decrypts the value of a key.
    pub(super) async fn open(&self, key: &Bytes, value: Bytes) -> Result<Bytes, Error> {
        if is_plain(&self.rules.load(), &value) {
            return Ok(value);
        }
        // In a box, because it is large: moving it costs more than reading a plain value.
        Box::pin(open(&*self.inner, &self.rules.load_full(), key, value)).await
    }

    async fn open_item(&self, mut item: Item) -> Result<Item, Error> {
        item.value = self.open(&item.key, item.value).await?;
        Ok(item)
    }

    async fn open_page(&self, mut page: Page) -> Result<Page, Error> {
        let rules = self.rules.load_full();
        let is_large = page.items.len() >= LARGE_PAGE && !rules.is_empty();
        let opening = async {
            for item in page.items.iter_mut().filter(|item| !is_plain(&rules, &item.value)) {
                item.value = self.open(&item.key, std::mem::take(&mut item.value)).await?;
            }
            Ok::<_, Error>(())
        };
        match is_large {
            true => stdx::task::poll_in_place(opening).await?,
            false => opening.await?,
        }
        Ok(page)
    }

    async fn open_found(&self, item: Option<Item>) -> Result<Option<Item>, Error> {
        match item {
            Some(item) => self.open_item(item).await.map(Some),
            None => Ok(None),
        }
    }

    async fn open_got(&self, got: Got) -> Result<Got, Error> {
        Ok(Got { item: self.open_found(got.item).await?, revision: got.revision })
    }
}

/// Whether a value is as stored, which is the usual case without encryption.
fn is_plain(rules: &Rules, value: &[u8]) -> bool {
    rules.is_empty() && value.first() == Some(&b'{')
}

async fn open(
    storage: &dyn Storage,
    rules: &Rules,
    key: &Bytes,
    value: Bytes,
) -> Result<Bytes, Error> {
    let Some(providers) = rules.providers(key).filter(|_| !is_plain(rules, &value)) else {
        return Ok(value);
    };
    let stored_key = storage.stored_key(key);
    let opened = providers.open(&stored_key, &value).await;
    let opened = match opened {
        Ok(opened) => opened.value.map_or(value, Bytes::from),
        Err(error) => {
            let key = String::from_utf8_lossy(key);
            tracing::error!(%key, error, "stored object can't be decrypted");
            return Err(Error::Other(format!("unable to transform key {key:?}: {error}")));
        }
    };
    if opened.starts_with(PROTOBUF) { from_protobuf(&opened) } else { Ok(opened) }
}

/// Converts an object that kube-apiserver has stored.
fn from_protobuf(value: &[u8]) -> Result<Bytes, Error> {
    use api::codec::{self, ContentType, Strictness};
    let failed = |error: &dyn std::fmt::Display| Error::Other(format!("stored protobuf: {error}"));
    let meta = codec::peek(value, ContentType::Protobuf).map_err(|error| failed(&error))?;
    let (group, version) = api::facts::split_api_version(&meta.api_version);
    let ty = api::facts::registry().kind(group, version, &meta.kind);
    let ty =
        ty.ok_or_else(|| failed(&format!("unknown kind {} {}", meta.api_version, meta.kind)))?;
    let decoded = codec::decode(ty, value, ContentType::Protobuf, Strictness::Ignore);
    decoded.map(|decoded| crate::document::encode(&decoded.value)).map_err(|error| failed(&error))
}

#[async_trait]
impl Storage for Encrypted {
    async fn barrier(&self) -> Result<i64, Error> {
        self.inner.barrier().await
    }

    fn revision(&self) -> i64 {
        self.inner.revision()
    }

    fn last_change(&self, prefix: &Bytes) -> Option<i64> {
        self.inner.last_change(prefix)
    }

    async fn get_local(&self, key: &Bytes) -> Result<Got, Error> {
        self.open_got(self.inner.get_local(key).await?).await
    }

    async fn get_latest(&self, key: &Bytes) -> Result<Got, Error> {
        self.open_got(self.inner.get_latest(key).await?).await
    }

    async fn get_for_update(&self, key: &Bytes, retry: bool) -> Result<Option<Item>, Error> {
        self.open_found(self.inner.get_for_update(key, retry).await?).await
    }

    async fn range(&self, range: Range) -> Result<Page, Error> {
        self.open_page(self.inner.range(range).await?).await
    }

    async fn scan(&self, range: Range) -> Result<Page, Error> {
        self.open_page(self.inner.scan(range).await?).await
    }

    async fn txn(&self, mut txn: Txn) -> Result<Outcome, Error> {
        let rules = self.rules.load_full();
        // Ciphertexts of a value differ from each other.
        debug_assert!(txn.compares.iter().all(|compare| {
            matches!(compare, Compare::Revision(..)) || rules.providers(compare.key()).is_none()
        }));
        for (key, value, _) in &mut txn.puts {
            let Some(providers) = rules.providers(key) else { continue };
            let sealed = providers.seal(&self.inner.stored_key(key), value).await;
            let sealed =
                sealed.map_err(|error| Error::Other(format!("unable to encrypt: {error}")))?;
            if let Some(sealed) = sealed {
                *value = sealed.into();
            }
        }
        match self.inner.txn(txn).await? {
            Outcome::Failed(items) => {
                let mut opened = Vec::with_capacity(items.len());
                for item in items {
                    opened.push(self.open_found(item).await?);
                }
                Ok(Outcome::Failed(opened))
            }
            committed @ Outcome::Committed(_) => Ok(committed),
        }
    }

    async fn watch(&self, start: Bytes, end: Bytes, from: i64) -> Result<Box<dyn Watch>, Error> {
        let watch = self.inner.watch(start, end, from).await?;
        let (storage, rules) = (self.inner.clone(), self.rules.clone());
        Ok(Box::new(Cursor { watch, storage, rules, encrypted: None }))
    }

    async fn lease(&self, seconds: i64) -> Result<i64, Error> {
        self.inner.lease(seconds).await
    }

    async fn lease_keep_alive(&self, id: i64) -> Result<(), Error> {
        self.inner.lease_keep_alive(id).await
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Error> {
        self.inner.lease_revoke(id).await
    }

    fn leading(&self) -> watch::Receiver<bool> {
        self.inner.leading()
    }

    fn member(&self) -> u64 {
        self.inner.member()
    }

    async fn is_listening(&self, member: u64) -> bool {
        self.inner.is_listening(member).await
    }

    fn damage(&self) -> Option<String> {
        self.inner.damage()
    }

    fn peer_down(&self) -> Option<broadcast::Receiver<u64>> {
        self.inner.peer_down()
    }

    fn stored_key(&self, key: &Bytes) -> Bytes {
        self.inner.stored_key(key)
    }

    async fn is_stale(&self, key: &Bytes) -> Result<bool, Error> {
        let rules = self.rules.load_full();
        let Some(providers) = rules.providers(key).filter(|_| !rules.is_empty()) else {
            return Ok(false);
        };
        let Some(item) = self.inner.get_local(key).await?.item else { return Ok(false) };
        let opened = providers.open(&self.inner.stored_key(key), &item.value).await;
        Ok(opened.is_ok_and(|opened| opened.is_stale))
    }
}

/// Watch that decrypts.
struct Cursor {
    watch: Box<dyn Watch>,
    storage: Shared,
    rules: Arc<ArcSwap<Rules>>,
    /// Batch that is being decrypted. It is kept here, because a call of `next` can be cancelled.
    encrypted: Option<Batch>,
}

/// Decrypts events.
async fn open_events(
    storage: &dyn Storage,
    rules: &Rules,
    events: &[Event],
) -> Result<Vec<Event>, Error> {
    let mut opened = Vec::with_capacity(events.len());
    for event in events {
        let mut event = event.clone();
        if let Some(value) = event.value.take() {
            event.value = Some(open(storage, rules, &event.key, value).await?);
        }
        if let Some((value, revision)) = event.previous.take() {
            let opened = open(storage, rules, &event.key, value).await?;
            event.previous = Some((opened, revision));
        }
        opened.push(event);
    }
    Ok(opened)
}

#[async_trait]
impl Watch for Cursor {
    async fn next(&mut self) -> Option<Batch> {
        if self.encrypted.is_none() {
            self.encrypted = Some(self.watch.next().await?);
        }
        let rules = self.rules.load_full();
        let is_plain = |event: &Event| {
            let values = event.value.iter().chain(event.previous.iter().map(|(value, _)| value));
            values.into_iter().all(|value| is_plain(&rules, value))
        };
        let opened = match &self.encrypted {
            Some(Batch::Events { revision, events }) if !events.iter().all(is_plain) => {
                // In a box: a watch waits for most of its life, and would keep the memory.
                // An error ends the watch like a compaction: the client lists again and gets the error.
                let opened = Box::pin(open_events(&*self.storage, &rules, events)).await;
                Some(opened.map_or(Batch::Compacted, |events| Batch::Events {
                    revision: *revision,
                    events,
                }))
            }
            _ => None,
        };
        let encrypted = self.encrypted.take();
        opened.or(encrypted)
    }

    fn progress(&self) -> Option<i64> {
        if self.encrypted.is_some() { None } else { self.watch.progress() }
    }
}
