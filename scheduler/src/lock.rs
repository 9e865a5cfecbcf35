//! The lock of the scheduler's state.

use parking_lot::{Mutex, MutexGuard};
use std::time::Duration;

/// Longer than the cycle of a single Pod.
const SHORT_WAIT: Duration = Duration::from_millis(5);

/// A mutex whose long waits don't occupy the runtime's threads. The cycle of a large gang holds it for long, and the
/// store of a master needs those threads for its heartbeats.
pub(crate) struct Lock<T>(Mutex<T>);

impl<T> Lock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.try_lock_for(SHORT_WAIT).unwrap_or_else(|| stdx::task::in_place(|| self.0.lock()))
    }
}
