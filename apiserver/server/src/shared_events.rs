//! Caches that watchers share. An event is encoded once for all watchers of the same representation, and an object is
//! parsed once for all selectors.
//!
//! Each cache is a table with one slot per hash: a newer entry replaces an older one, so that there is no eviction
//! and little lock contention.

use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use crate::negotiate::{Encoding, Shape};

/// Slots for encoded events.
const SLOTS: usize = 1024;
/// Slots for parsed objects. Fewer than the events of one batch would make the next watcher parse them again.
const TREES: usize = 1024;

/// Key of an encoded event.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub revision: i64,
    pub object: Bytes,
    pub kind: Kind,
    /// apiVersion of the watch.
    pub version: String,
    pub encoding: Encoding,
    pub shape: Shape,
    pub is_beta: bool,
    pub include: Include,
    pub is_policy_view: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub(crate) enum Include {
    None,
    #[default]
    Metadata,
    Object,
}

pub(crate) struct SharedEvents {
    slots: Vec<Mutex<Option<(Key, Bytes)>>>,
    trees: Vec<Mutex<Option<Tree>>>,
}

/// Key and revision of an object, whether it was parsed whole, and what selectors can name of it.
type Tree = (Bytes, i64, bool, Arc<Value>);

impl Default for SharedEvents {
    fn default() -> Self {
        Self {
            slots: (0..SLOTS).map(|_| Mutex::new(None)).collect(),
            trees: (0..TREES).map(|_| Mutex::new(None)).collect(),
        }
    }
}

impl SharedEvents {
    /// Returns a stored object, as `parse` reduces it, from the cache if it is there; `None` if it is unreadable.
    pub(crate) fn tree(
        &self,
        (key, revision, is_deep): (&Bytes, i64, bool),
        parse: impl FnOnce() -> Option<Value>,
    ) -> Option<Arc<Value>> {
        let mut hasher = DefaultHasher::new();
        (key, revision, is_deep).hash(&mut hasher);
        let at = usize::try_from(hasher.finish() % TREES as u64).unwrap_or(0);
        if let Some((held, of, was_deep, tree)) = &*self.trees[at].lock()
            && (held, *of, *was_deep) == (key, revision, is_deep)
        {
            return Some(tree.clone());
        }
        let tree = Arc::new(parse()?);
        *self.trees[at].lock() = Some((key.clone(), revision, is_deep, Arc::clone(&tree)));
        Some(tree)
    }

    /// Returns an encoded event from the cache, or encodes it.
    pub(crate) fn get(&self, key: Key, encode: impl FnOnce() -> Bytes) -> Bytes {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let at = usize::try_from(hasher.finish() % SLOTS as u64).unwrap_or(0);
        if let Some((held, bytes)) = &*self.slots[at].lock()
            && *held == key
        {
            return bytes.clone();
        }
        let bytes = encode();
        *self.slots[at].lock() = Some((key, bytes.clone()));
        bytes
    }
}

/// Type of a watch event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Added,
    Modified,
    Deleted,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Added => "ADDED",
            Self::Modified => "MODIFIED",
            Self::Deleted => "DELETED",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_object_is_parsed_once_for_all_watchers() {
        let shared = SharedEvents::default();
        let key = Bytes::from_static(b"/registry/pods/a/b");
        let one = shared.tree((&key, 1, true), || Some(json!(1))).expect("readable");
        let again = shared.tree((&key, 1, true), || None).expect("kept");
        assert!(Arc::ptr_eq(&one, &again));
        assert_eq!(shared.tree((&key, 2, true), || Some(json!(2))), Some(json!(2).into()));
        assert!(shared.tree((&key, 2, false), || None).is_none());
    }
}
