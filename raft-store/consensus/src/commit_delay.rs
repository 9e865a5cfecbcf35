//! *Commit delay*: the leader holds a proposal for a moment if it expects others, so that they share one commit.
//!
//! An fsync and the messages of a commit cost the same for one entry as for thirty. Group commit alone gathers only the
//! proposals that arrive during an fsync: with a fast disk and a few clients, that is one or two.
//!
//! The leader *expects* as many proposals as it has had in progress at once. It holds those that arrive until
//! [enough](wanted) are there, or for [the delay](delay) at most. If the delay runs out, it expects only as many as it has
//! seen meanwhile.
//!
//! # Example
//!
//! Four clients write in a loop, at first out of step. Once four proposals are in progress, the next ones wait for each
//! other, and each commit has four entries. Three clients stop. The fourth waits for the delay once, and then no more.
//!
//! # Price
//!
//! A proposal is held in vain if its clients don't wait for each other, and once after each burst. It also is if too many
//! are expected: a proposal that a follower has [committed early](crate::early_commit) is in progress here until the leader
//! has applied it, when its client may have sent the next.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::sync::mpsc;

use crate::precise_timer::PreciseTimer;

/// Proposals that may wait for Raft's task.
const MAX_QUEUED: usize = 4096;
/// Least number of expected proposals for a delay. A single client on a follower can have two in progress.
const MIN_EXPECTED: usize = 3;
/// Up to this number, all expected proposals are awaited.
const SMALL_GROUP: usize = 8;
/// Size of a group from which a larger one saves too little.
const FULL_GROUP: usize = 64;
/// Longest delay as a multiple of an fsync's duration: about the time of a whole write.
const DELAY_FSYNCS: u32 = 4;
/// Longest delay with any disk, unless there is a crowd.
const MAX_DELAY: Duration = Duration::from_millis(1);
/// Number of expected proposals from which the delay is doubled: they wait longer than that for each other anyway.
const CROWD: usize = 64;

/// Creates the two ends of a queue of proposals.
pub(crate) fn queue<T>(timer: PreciseTimer) -> (Queue<T>, Groups<T>) {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED);
    let in_progress = Arc::new(AtomicUsize::new(0));
    let queue = Queue { sender, in_progress: in_progress.clone() };
    (queue, Groups { receiver, in_progress, expected: 0, timer })
}

/// The end that proposals are added to.
pub(crate) struct Queue<T> {
    sender: mpsc::Sender<T>,
    in_progress: Arc<AtomicUsize>,
}

/// Counts a proposal as in progress until it is dropped.
pub(crate) struct InProgress<'a>(&'a AtomicUsize);

impl<T> Queue<T> {
    /// Adds a proposal; `None` if the other end is gone.
    pub(crate) async fn add(&self, proposal: T) -> Option<InProgress<'_>> {
        self.in_progress.fetch_add(1, Ordering::Relaxed);
        let in_progress = InProgress(&self.in_progress);
        self.sender.send(proposal).await.ok().map(|()| in_progress)
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The end that returns proposals in groups, in the order of their arrival.
pub(crate) struct Groups<T> {
    receiver: mpsc::Receiver<T>,
    in_progress: Arc<AtomicUsize>,
    expected: usize,
    timer: PreciseTimer,
}

impl<T> Groups<T> {
    /// Waits for the next group; `None` if the other end is gone. `fsync` returns the usual duration of an fsync.
    pub(crate) async fn next(&mut self, fsync: impl FnOnce() -> Duration) -> Option<Vec<T>> {
        let mut group = Vec::new();
        if self.receiver.recv_many(&mut group, MAX_QUEUED).await == 0 {
            return None;
        }
        let (timer, expected) = (&mut self.timer, self.expected);
        let mut delay = pin!(async move { timer.sleep(delay(fsync(), expected)).await });
        let mut seen = 0;
        loop {
            seen = self.in_progress.load(Ordering::Relaxed).max(seen);
            self.expected = self.expected.max(seen);
            if group.len() >= wanted(self.expected) {
                return Some(group);
            }
            tokio::select! {
                biased;
                1.. = self.receiver.recv_many(&mut group, MAX_QUEUED) => {}
                () = &mut delay => {
                    self.expected = seen;
                    return Some(group);
                }
            }
        }
    }
}

/// Size from which a group isn't held. Many clients form two groups, so that one is committed while the other is answered.
fn wanted(expected: usize) -> usize {
    match expected {
        ..MIN_EXPECTED => 1,
        MIN_EXPECTED..=SMALL_GROUP => expected,
        _ => (expected / 2).clamp(SMALL_GROUP, FULL_GROUP),
    }
}

/// Longest time for which a group is held.
fn delay(fsync: Duration, expected: usize) -> Duration {
    let delay = (fsync * DELAY_FSYNCS).min(MAX_DELAY);
    if expected >= CROWD { delay * 2 } else { delay }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::join_all};
    use tokio::time::Instant;

    use super::*;

    const FSYNC: fn() -> Duration = || Duration::from_millis(5);

    fn virtual_queue() -> (Queue<usize>, Groups<usize>) {
        queue(PreciseTimer::default())
    }

    /// Passes some proposals that arrive together, and completes them. Returns for how long they were held.
    async fn pass(queue: &Queue<usize>, groups: &mut Groups<usize>, count: usize) -> Duration {
        let _in_progress = join_all((0..count).map(|number| queue.add(number))).await;
        let began = Instant::now();
        assert_eq!(groups.next(FSYNC).await.unwrap(), Vec::from_iter(0..count));
        began.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn two_clients_are_not_held() {
        let (queue, mut groups) = virtual_queue();
        for count in [1, 2, 1, 2] {
            assert_eq!(pass(&queue, &mut groups, count).await, Duration::ZERO);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_is_held_until_the_expected_proposals_are_there() {
        let (queue, mut groups) = virtual_queue();
        pass(&queue, &mut groups, 4).await;
        let (mut next, mut in_progress) = (pin!(groups.next(FSYNC)), Vec::new());
        for number in 0..4 {
            assert_eq!((&mut next).now_or_never(), None);
            in_progress.push(queue.add(number).await);
        }
        assert_eq!(next.now_or_never(), Some(Some(vec![0, 1, 2, 3])));
    }

    #[tokio::test(start_paused = true)]
    async fn proposals_that_have_passed_count_until_they_are_done() {
        let (queue, mut groups) = virtual_queue();
        let mut in_progress = Vec::new();
        for (number, is_held) in [(0, false), (1, false), (2, true)] {
            in_progress.push(queue.add(number).await);
            assert_eq!(groups.next(FSYNC).now_or_never().is_none(), is_held);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_clients_that_remain_wait_for_the_others_once() {
        let (queue, mut groups) = virtual_queue();
        pass(&queue, &mut groups, 100).await;
        for (count, held) in [(5, MAX_DELAY * 2), (1, MAX_DELAY)] {
            assert_eq!(pass(&queue, &mut groups, count).await, held);
            assert_eq!(pass(&queue, &mut groups, count).await, Duration::ZERO);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_held_group_is_returned_after_the_queue_is_gone() {
        let (queue, mut groups) = virtual_queue();
        pass(&queue, &mut groups, 4).await;
        queue.add(7).await;
        drop(queue);
        assert_eq!(groups.next(FSYNC).await, Some(vec![7]));
        assert_eq!(groups.next(FSYNC).await, None);
    }

    #[test]
    fn many_clients_form_several_groups() {
        assert_eq!([8, 9, 16, 40, 1000].map(wanted), [8, 8, 8, 20, FULL_GROUP]);
    }

    #[test]
    fn a_faster_disk_shortens_the_delay() {
        assert_eq!(delay(Duration::from_micros(50), 4), Duration::from_micros(200));
    }
}
