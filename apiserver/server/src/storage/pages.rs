//! Reads many objects at one revision, a page at a time.

use bytes::Bytes;
use std::collections::VecDeque;

use super::{Error, Item, Range, Shared, keys};

pub(crate) struct Pages {
    storage: Shared,
    rest: Rest,
    /// 0 until the first read has determined the latest one.
    revision: i64,
}

/// Keys that are still to be read.
enum Rest {
    Range(std::ops::Range<Bytes>),
    Keys(VecDeque<Bytes>),
}

impl Pages {
    /// All objects in a range of keys; revision 0 is the latest.
    pub(crate) fn of_range(storage: Shared, keys: std::ops::Range<Bytes>, revision: i64) -> Self {
        Self { storage, rest: Rest::Range(keys), revision }
    }

    /// The objects with these keys, as far as they exist.
    pub(crate) fn of_keys(storage: Shared, keys: Vec<Bytes>, revision: i64) -> Self {
        Self { storage, rest: Rest::Keys(keys.into()), revision }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    pub(crate) fn has_more(&self) -> bool {
        !matches!(&self.rest, Rest::Keys(keys) if keys.is_empty())
    }

    /// Reads up to `limit` objects.
    pub(crate) async fn next(&mut self, limit: usize) -> Result<Vec<Item>, Error> {
        let revision = self.revision;
        match &mut self.rest {
            Rest::Range(keys) => {
                let (start, end) = (keys.start.clone(), keys.end.clone());
                let range = Range { start, end, limit, revision, count_only: false };
                let page = self.storage.scan(range).await?;
                if revision == 0 {
                    self.revision = page.revision;
                }
                match page.items.last() {
                    Some(last) if page.more => keys.start = keys::after(&last.key),
                    _ => self.rest = Rest::Keys(VecDeque::new()),
                }
                Ok(page.items)
            }
            Rest::Keys(keys) => {
                let count = limit.min(keys.len());
                let items =
                    self.storage.get_many(&keys.make_contiguous()[..count], revision).await?;
                keys.drain(..count);
                Ok(items)
            }
        }
    }

    /// Counts the objects that are still to be read.
    pub(crate) async fn count_rest(&self) -> Result<usize, Error> {
        match &self.rest {
            Rest::Keys(keys) => Ok(keys.len()),
            Rest::Range(keys) => {
                let (start, end) = (keys.start.clone(), keys.end.clone());
                let range =
                    Range { start, end, limit: 0, revision: self.revision, count_only: true };
                Ok(self.storage.range(range).await?.count)
            }
        }
    }
}
