//! Cache of decisions about tokens and requests, by a hash of what they are about.

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of entries; the cache is cleared when it is full.
const CAPACITY: usize = 10_000;

/// SHA-256 of the parts that a decision depends on.
pub(crate) type Key = [u8; 32];

/// Decisions with their expiry.
#[derive(Debug)]
pub(crate) struct Cache<V>(Mutex<HashMap<Key, (Instant, V)>>);

impl<V> Default for Cache<V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<V: Clone> Cache<V> {
    /// Returns a decision that has not expired.
    pub(crate) fn get(&self, key: &Key) -> Option<V> {
        let entries = self.0.lock();
        let (expiry, value) = entries.get(key)?;
        (Instant::now() < *expiry).then(|| value.clone())
    }

    /// Keeps a decision for `ttl`; zero keeps nothing.
    pub(crate) fn insert(&self, key: Key, value: V, ttl: Duration) {
        if ttl.is_zero() {
            return;
        }
        let mut entries = self.0.lock();
        if entries.len() >= CAPACITY {
            entries.clear();
        }
        entries.insert(key, (Instant::now() + ttl, value));
    }
}

/// Key of a token for these audiences.
pub(crate) fn token_key(token: &str, audiences: &[String]) -> Key {
    let mut digest = Sha256::new();
    digest.update(token);
    audiences.iter().for_each(|audience| digest.update(format!("\n{audience}")));
    digest.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn decisions_expire() {
        let cache = Cache::default();
        let key = token_key("token", &["audience".to_owned()]);
        cache.insert(key, 1, Duration::from_secs(10));
        assert_eq!(cache.get(&key), Some(1));
        assert_eq!(cache.get(&token_key("token", &[])), None);
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(cache.get(&key), None);
    }
}
