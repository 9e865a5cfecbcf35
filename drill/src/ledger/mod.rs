//! The data that a drill writes, in Kubernetes or in etcd.
//!
//! The ledger has numbered *pages*. A write of a unique number does two things at once: it sets the page's register,
//! which reads and watches observe, and it adds an entry that stays. So a later write can't hide a lost one.

pub(crate) mod etcd;
pub(crate) mod kubernetes;

use crate::{error::Result, history::Seen};
use async_trait::async_trait;
use futures::stream::BoxStream;
use std::collections::BTreeSet;

/// The ledger at one server.
#[async_trait]
pub(crate) trait Ledger: Send + Sync {
    /// Writes at most once, and returns the revision.
    async fn write(&self, page: usize, value: u64) -> Result<i64>;

    /// Reads a register linearizably.
    async fn read(&self, page: usize) -> Result<Option<Seen>>;

    /// Entries of all pages.
    async fn entries(&self) -> Result<BTreeSet<u64>>;

    /// Revisions of the changes after a revision.
    async fn watch(&self, after: i64) -> Result<BoxStream<'static, Result<i64>>>;
}
