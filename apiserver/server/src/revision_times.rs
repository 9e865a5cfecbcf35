//! Times at which the store had its revisions, served at `/revisions` for `trireme history` and `trireme restore`.
//!
//! The store has no clock. Each API server samples the revision and keeps the samples in memory, which costs no write.

use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::time::Duration;

use crate::storage::Shared;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// A sample of an external store costs a request.
const EXTERNAL_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// At this number, the older half of the samples is thinned out.
const MAX_SAMPLES: usize = 8192;

/// Revisions, each with a time in milliseconds since 1970 by which the store had reached it.
#[derive(Default)]
pub(crate) struct RevisionTimes(Mutex<VecDeque<(i64, i64)>>);

impl RevisionTimes {
    /// Takes samples until it is dropped.
    pub(crate) async fn sample(&self, storage: &Shared) {
        let is_external = storage.member() == 0;
        loop {
            tokio::time::sleep(if is_external {
                EXTERNAL_SAMPLE_INTERVAL
            } else {
                SAMPLE_INTERVAL
            })
            .await;
            let revision =
                if is_external { storage.barrier().await } else { Ok(storage.revision()) };
            if let Ok(revision) = revision {
                self.add(revision, Timestamp::now().as_millisecond() + 1);
            }
        }
    }

    fn add(&self, revision: i64, millis: i64) {
        let mut samples = self.0.lock();
        if samples.back().is_some_and(|(last, _)| *last == revision) {
            return;
        }
        // A store that was restored without raising its revision uses the numbers again.
        while samples.back().is_some_and(|(last, _)| *last >= revision) {
            samples.pop_back();
        }
        if samples.len() == MAX_SAMPLES {
            let mut index = 0;
            samples.retain(|_| {
                index += 1;
                index % 2 == 1 || index > MAX_SAMPLES / 2
            });
        }
        samples.push_back((revision, millis));
    }

    pub(crate) fn encode(&self) -> Value {
        json!({"samples": *self.0.lock()})
    }
}
