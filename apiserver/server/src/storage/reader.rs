//! Read-only view of the storage.

use bytes::Bytes;

use super::{Error, Got, Item, Page, Range, Shared, Storage};

/// The reads of [`Storage`]. Admission plugins and strategies get no more: they write by adding to the transaction of
/// the request, which a dry run or a rejection discards.
#[derive(Clone, Copy)]
pub(crate) struct Reader<'a>(&'a dyn Storage);

impl<'a> Reader<'a> {
    pub(crate) fn new(storage: &'a Shared) -> Self {
        Self(&**storage)
    }

    pub(crate) fn last_change(self, prefix: &Bytes) -> Option<i64> {
        self.0.last_change(prefix)
    }

    pub(crate) async fn barrier(self) -> Result<i64, Error> {
        self.0.barrier().await
    }

    pub(crate) async fn get_local(self, key: &Bytes) -> Result<Got, Error> {
        self.0.get_local(key).await
    }

    pub(crate) async fn get_latest(self, key: &Bytes) -> Result<Got, Error> {
        self.0.get_latest(key).await
    }

    pub(crate) async fn get_for_update(
        self,
        key: &Bytes,
        retry: bool,
    ) -> Result<Option<Item>, Error> {
        self.0.get_for_update(key, retry).await
    }

    pub(crate) async fn range(self, range: Range) -> Result<Page, Error> {
        self.0.range(range).await
    }
}
