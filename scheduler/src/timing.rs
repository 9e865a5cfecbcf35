//! Deadline and expected duration of a Pod or PodGroup.

use api::placement::deadline::{DEADLINE, EXPECTED_DURATION};
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timing {
    pub(crate) deadline: Option<Timestamp>,
    pub(crate) duration: Option<Duration>,
}

impl Timing {
    pub(crate) fn of(metadata: &ObjectMeta) -> Self {
        let annotations = metadata.annotations.as_ref();
        let deadline = DEADLINE.of(annotations).map(|deadline| deadline.time(created(metadata)));
        Self { deadline, duration: EXPECTED_DURATION.of(annotations) }
    }

    pub(crate) fn or(self, other: Self) -> Self {
        Self {
            deadline: self.deadline.or(other.deadline),
            duration: self.duration.or(other.duration),
        }
    }

    pub(crate) fn latest_start(self) -> Option<Timestamp> {
        Some(
            self.deadline?.checked_sub(self.duration.unwrap_or_default()).unwrap_or(Timestamp::MIN),
        )
    }

    /// Whether a start at this time misses the deadline.
    pub(crate) fn is_late(self, start: Timestamp) -> bool {
        self.latest_start().is_some_and(|latest| latest < start)
    }

    /// Order within a priority: by latest start, then late work, then work without a deadline. If late work came
    /// first, it would make the work behind it late too.
    pub(crate) fn urgency(self, now: Timestamp) -> i64 {
        match self.latest_start() {
            Some(latest) if latest >= now => latest.as_millisecond(),
            Some(_) => i64::MAX - 1,
            None => i64::MAX,
        }
    }

    pub(crate) fn end(self, start: Timestamp) -> Option<Timestamp> {
        Some(start.checked_add(self.duration?).unwrap_or(Timestamp::MAX))
    }
}

/// An object from a file has no time of creation yet.
pub(crate) fn created(metadata: &ObjectMeta) -> Timestamp {
    metadata.creation_timestamp.as_ref().map_or_else(Timestamp::now, |time| time.0)
}
