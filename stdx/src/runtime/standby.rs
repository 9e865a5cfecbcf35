//! Standby of one of two threads: it has no work, and the runtime doesn't wake it as long as the other keeps up.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::period::Period;

/// Longest time without standby, in milliseconds.
const MAX_PAUSE_MILLIS: u64 = 128;

/// State that the two threads share.
pub(super) struct Standby {
    /// Threads that sleep or stand by.
    idle: AtomicUsize,
    /// Times that both were idle.
    rests: AtomicU64,
    /// Time without standby, after a thread fell behind.
    pause: Period,
    /// Length of the next pause; it doubles until a thread keeps up again.
    pause_millis: AtomicU64,
}

impl Standby {
    /// Creates the state of threads that both work.
    pub(super) const fn new() -> Self {
        Self {
            idle: AtomicUsize::new(0),
            rests: AtomicU64::new(0),
            pause: Period::new(),
            pause_millis: AtomicU64::new(1),
        }
    }

    /// Records that this thread ran out of work; returns whether the other still works. If not, this one must sleep in
    /// the runtime, where it waits for sockets and timers.
    pub(super) fn stop_working(&self) -> bool {
        let other_works = self.idle.fetch_add(1, Ordering::AcqRel) == 0;
        if !other_works {
            self.rests.fetch_add(1, Ordering::Relaxed);
        }
        other_works
    }

    pub(super) fn start_working(&self) {
        self.idle.fetch_sub(1, Ordering::AcqRel);
    }

    /// Stands by until the other thread has worked or slept for a whole `nap`, or until `nap` returns false. Returns
    /// whether this thread has napped and the other works now, so that tasks may be waiting.
    pub(super) fn stand_by(&self, now: impl Fn() -> u64, mut nap: impl FnMut() -> bool) -> bool {
        if self.pause.lasts(&now) {
            return false;
        }
        let other_works = || self.idle.load(Ordering::Acquire) == 1;
        loop {
            let rests = self.rests.load(Ordering::Relaxed);
            if !nap() {
                return other_works();
            }
            if self.rests.load(Ordering::Relaxed) == rests {
                break;
            }
            self.pause_millis.store(1, Ordering::Relaxed);
        }
        let is_behind = other_works();
        if is_behind {
            let millis = self.pause_millis.load(Ordering::Relaxed);
            self.pause.set_end(now() + millis);
            self.pause_millis.store((2 * millis).min(MAX_PAUSE_MILLIS), Ordering::Relaxed);
        }
        is_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets one thread stand by at a time, while the other runs out of work in the first `rests` naps and then works
    /// on. Returns the number of naps.
    fn naps(standby: &Standby, now: u64, rests: usize) -> usize {
        assert!(standby.stop_working());
        let mut naps = 0;
        let nap = || {
            if naps < rests {
                assert!(!standby.stop_working(), "the last thread sleeps in the runtime");
                standby.start_working();
            }
            naps += 1;
            true
        };
        let may_have_tasks = standby.stand_by(|| now, nap);
        assert_eq!(may_have_tasks, naps > 0);
        standby.start_working();
        naps
    }

    #[test]
    fn a_thread_stands_by_until_the_other_works_for_a_whole_nap() {
        assert_eq!(naps(&Standby::new(), 0, 5), 6);
    }

    #[test]
    fn pauses_double_while_one_thread_is_not_enough() {
        let standby = Standby::new();
        let times: Vec<u64> = (0..400).filter(|now| naps(&standby, *now, 0) > 0).collect();
        assert_eq!(times, [0, 1, 3, 7, 15, 31, 63, 127, 255, 383]);
        assert_eq!(naps(&standby, 1000, 1), 2);
        assert_eq!(naps(&standby, 1001, 0), 1, "a rest has made the pause short again");
    }

    #[test]
    fn standby_ends_without_a_pause_when_the_other_thread_sleeps_or_it_is_not_wanted() {
        let standby = Standby::new();
        assert!(standby.stop_working());
        assert!(standby.stand_by(|| 0, || false));
        assert!(!standby.stop_working());
        assert!(!standby.stand_by(|| 0, || true));
        assert!(!standby.pause.lasts(|| 0));
    }
}
