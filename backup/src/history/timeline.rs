//! Conversion between times and revisions.

use client::{Client, Error};
use futures::future::join_all;
use http::Method;
use jiff::Timestamp;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Revisions, each with a time by which the store had reached it.
#[derive(Default)]
pub struct Timeline(pub(super) Vec<(i64, Timestamp)>);

impl Timeline {
    /// Merges the samples of several masters, because each knows only the time since its start. Fails if none responds.
    pub async fn read(masters: &[Client]) -> Result<Self, Error> {
        let requests = masters.iter().map(|master| {
            tokio::time::timeout(REQUEST_TIMEOUT, master.request(Method::GET, "/revisions", None))
        });
        let mut failure =
            Error::refused(504, "Timeout", "no master responded with the times of revisions");
        let mut samples = Vec::new();
        for response in join_all(requests).await.into_iter().flatten() {
            match response {
                Ok(body) => samples.extend(api::fields::list(&body, "samples").iter().filter_map(
                    |sample| {
                        Some((
                            sample[0].as_i64()?,
                            Timestamp::from_millisecond(sample[1].as_i64()?).ok()?,
                        ))
                    },
                )),
                Err(error) => failure = error,
            }
        }
        if samples.is_empty() { Err(failure) } else { Ok(Self(samples)) }
    }

    /// The last revision that is known to have existed at a time, and when it was seen.
    pub fn at(&self, time: Timestamp) -> Option<(i64, Timestamp)> {
        self.0.iter().copied().filter(|(_, seen)| *seen <= time).max()
    }

    /// The time by which a revision was written; `None` if it is older than the samples.
    pub fn time_of(&self, revision: i64) -> Option<Timestamp> {
        self.0.iter().find(|(sampled, _)| *sampled < revision)?;
        self.first_time_with(revision)
    }

    /// The earliest time for which [`at`](Self::at) gives this revision or a later one.
    pub fn first_time_with(&self, revision: i64) -> Option<Timestamp> {
        self.0.iter().filter(|(sampled, _)| *sampled >= revision).map(|(_, seen)| *seen).min()
    }
}
