//! Cache of decisions about tokens and requests, by a hash of what they are about.

use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum number of entries; beyond it, a new one replaces one that is seldom used.
const CAPACITY: usize = 10_000;

/// SHA-256 of the parts that a decision depends on.
pub(crate) type Key = [u8; 32];

/// Decisions with their expiry.
#[derive(Debug)]
pub(crate) struct Cache<V>(quick_cache::sync::Cache<Key, (Instant, V)>);

impl<V: Clone> Default for Cache<V> {
    fn default() -> Self {
        Self(quick_cache::sync::Cache::new(CAPACITY))
    }
}

impl<V: Clone> Cache<V> {
    /// Returns a decision that has not expired.
    pub(crate) fn get(&self, key: &Key) -> Option<V> {
        let (expiry, value) = self.0.get(key)?;
        (Instant::now() < expiry).then_some(value)
    }

    /// Keeps a decision for `ttl`; zero keeps nothing.
    pub(crate) fn insert(&self, key: Key, value: V, ttl: Duration) {
        if ttl.is_zero() {
            return;
        }
        self.0.insert(key, (Instant::now() + ttl, value));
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

    #[tokio::test(start_paused = true)]
    async fn a_decision_in_use_survives_a_full_cache() {
        let (cache, ttl) = (Cache::default(), Duration::from_secs(10));
        let used = token_key("used", &[]);
        cache.insert(used, 0, ttl);
        for other in 1..=2 * CAPACITY {
            cache.insert(token_key(&other.to_string(), &[]), other, ttl);
            assert_eq!(cache.get(&used), Some(0), "after {other} others");
        }
        // Each shard rounds its share up.
        assert!(cache.0.len() < CAPACITY + CAPACITY / 10);
    }
}
