//! `reload [INTERVAL [JITTER]]`: applies a changed Corefile without a restart, unless it is
//! invalid.

use super::Settings as Block;
use crate::corefile::{CorefileError, Directive};
use std::time::Duration;

/// Minimum interval between checks of the Corefile.
const MIN_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    interval: Duration,
    /// Maximum random delay added to each interval, so that replicas do not reload simultaneously.
    jitter: Duration,
}

impl Settings {
    pub(crate) const FASTEST: Self = Self { interval: MIN_INTERVAL, jitter: Duration::ZERO };

    /// Delay until the next check.
    pub(crate) fn next_delay(&self) -> Duration {
        self.interval + self.jitter.mul_f64(rand::random())
    }
}

pub(super) fn read(directive: &Directive, block: &mut Block) -> Result<(), CorefileError> {
    directive.max_args(2)?;
    directive.without_body()?;
    let time = |at: usize| directive.args.get(at).map(|text| directive.duration(text)).transpose();
    let interval = time(0)?.unwrap_or(Duration::from_secs(30));
    if interval < MIN_INTERVAL {
        return Err(
            directive.error(format!("reload: the interval must be at least {MIN_INTERVAL:?}"))
        );
    }
    let jitter = time(1)?.unwrap_or(interval / 2);
    block.reload = Some(Settings { interval, jitter });
    Ok(())
}
