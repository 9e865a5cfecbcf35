//! Indexes for selectors: a list or watch of the Pods of one node, or of the objects with one label, costs what it
//! returns, not what the kind has.
//!
//! An index belongs to one kind and one [`Attribute`], such as `spec.nodeName` or the label `app`. A task follows the
//! kind's keys in the store. It knows the keys by value of the attribute, and passes each event only to the watches of
//! its values.
//!
//! ```text
//! store ── one watch ─▶ index of Pods by node ─┬─▶ watch of node-1
//!                        node-1: a, b          └─▶ watch of node-2
//!                        node-2: c ──────────────▶ list: keys and the revision to read them at
//! ```
//!
//! An index only narrows the search: it may have too many keys for a value, and selectors are still applied to every
//! object. Whenever it can't help, requests scan and watch the whole kind: after a compaction, for a watch that doesn't
//! keep up, for lists at an earlier revision, and with an external store, where each key would cost a request.
//!
//! The index of a kind's [indexed field](crate::strategy::Rules::indexed_field) starts with the first request for it, that
//! of a label after a list has scanned many objects for it. An index ends when it hasn't been used for a while.

mod attribute;
mod routed_watch;
mod task;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use stdx::Shutdown;

pub(crate) use self::attribute::{Attribute, Term, ValueFinder};
use self::routed_watch::RoutedWatch;
use self::task::Index;
use crate::storage::{self, Error, Watch, keys};

/// Objects that a list must have scanned for a label before the label gets an index.
const MIN_SCANNED_OBJECTS: usize = 1000;
/// Maximum number of indexes of labels.
const MAX_LABEL_INDEXES: usize = 32;

/// Keys of the objects that may have a value.
pub(crate) struct Candidates {
    /// Keys in order.
    pub keys: Vec<Bytes>,
    /// Revision at which they are complete.
    pub revision: i64,
}

/// The indexes of one API server, by key prefix of the kind and attribute.
pub(crate) struct SelectorIndexes {
    storage: storage::Shared,
    shutdown: Shutdown,
    running: Mutex<HashMap<(String, Attribute), Index>>,
}

impl SelectorIndexes {
    pub(crate) fn new(storage: storage::Shared, shutdown: Shutdown) -> Self {
        Self { storage, shutdown, running: Mutex::default() }
    }

    /// Finds the candidates in `start..end` for terms that all must hold, at the newest revision of this replica.
    pub(crate) async fn candidates(
        &self,
        folder: &str,
        terms: &[Term],
        (start, end): (&Bytes, &Bytes),
    ) -> Option<Candidates> {
        let (index, value) = self.find(folder, terms)?;
        index.candidates(value, start.clone()..end.clone(), self.storage.revision()).await
    }

    /// Watches `start..end` from a revision on; may leave out events of objects for which a term doesn't hold.
    pub(crate) async fn watch(
        &self,
        folder: &str,
        terms: &[Term],
        (start, end): (Bytes, Bytes),
        from: i64,
    ) -> Result<Box<dyn Watch>, Error> {
        let own = self.storage.watch(start.clone(), end.clone(), from).await?;
        let Some((index, value)) = self.find(folder, terms) else { return Ok(own) };
        let Some(subscription) = index.subscribe(value, start.clone()..end.clone()).await else {
            return Ok(own);
        };
        Ok(Box::new(RoutedWatch::new(self.storage.clone(), start..end, from, own, subscription)))
    }

    /// Starts an index if a list had to scan many objects for these terms.
    pub(crate) fn scanned(&self, folder: &str, terms: &[Term], objects: usize) {
        let Some(term) = terms.first().filter(|_| objects >= MIN_SCANNED_OBJECTS) else { return };
        if self.find(folder, terms).is_none() {
            self.start(folder, &term.attribute);
        }
    }

    /// Finds a running index for one of the terms, or starts that of a field.
    fn find<'t>(&self, folder: &str, terms: &'t [Term]) -> Option<(Index, &'t str)> {
        terms.iter().find_map(|term| {
            let known = self.running.lock().get(&(folder.into(), term.attribute.clone())).cloned();
            let index = match (known.filter(Index::is_running), &term.attribute) {
                (Some(index), _) => index,
                (None, Attribute::Field(_)) => self.start(folder, &term.attribute)?,
                (None, Attribute::Label(_)) => return None,
            };
            Some((index, term.value.as_str()))
        })
    }

    fn start(&self, folder: &str, attribute: &Attribute) -> Option<Index> {
        let is_external = self.storage.member() == 0;
        let mut running = self.running.lock();
        running.retain(|_, index| index.is_running());
        let is_label = |attribute: &Attribute| matches!(attribute, Attribute::Label(_));
        let labels = running.keys().filter(|(_, attribute)| is_label(attribute)).count();
        if is_external || (is_label(attribute) && labels >= MAX_LABEL_INDEXES) {
            return None;
        }
        let start = || {
            let prefix = keys::prefix(folder, None);
            Index::start(self.storage.clone(), prefix, attribute, self.shutdown.clone())
        };
        Some(running.entry((folder.into(), attribute.clone())).or_insert_with(start).clone())
    }
}
