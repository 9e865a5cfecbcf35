//! Deadline and expected duration of a Pod, Job or PodGroup.

use jiff::Timestamp;
use std::time::Duration;
use stdx::go_duration;

use super::annotation::Annotation;

/// Time by which the work should have ended.
pub const DEADLINE: Annotation<Deadline> =
    Annotation { key: "scheduling.trireme.dev/deadline", parser: deadline };
/// Time that the work takes once it has started.
pub const EXPECTED_DURATION: Annotation<Duration> =
    Annotation { key: "scheduling.trireme.dev/expected-duration", parser: duration };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deadline {
    At(Timestamp),
    /// Relative to the creation of the annotated object, for templates.
    After(Duration),
}

impl Deadline {
    /// The deadline of an object that was created at this time.
    pub fn time(self, created: Timestamp) -> Timestamp {
        match self {
            Self::At(time) => time,
            Self::After(duration) => created.checked_add(duration).unwrap_or(Timestamp::MAX),
        }
    }
}

fn deadline(text: &str) -> Result<Deadline, String> {
    let parsed = text.parse().map(Deadline::At).or_else(|_| duration(text).map(Deadline::After));
    parsed.map_err(|_| {
        "must be a time such as 2030-01-02T15:04:05Z or a duration such as 2h30m".into()
    })
}

fn duration(text: &str) -> Result<Duration, String> {
    let parsed = go_duration::parse(text).ok().filter(|duration| !duration.is_zero());
    parsed.ok_or_else(|| "must be a positive duration such as 90s or 2h30m".into())
}
