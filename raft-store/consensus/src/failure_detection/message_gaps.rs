//! Statistics on the gaps between a leader's messages.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A gap counts for one to two of these windows.
const WINDOW: Duration = Duration::from_secs(30);

/// Gaps between the messages of the current leader.
#[derive(Default)]
pub(super) struct MessageGaps {
    sender: Mutex<Option<Sender>>,
}

#[derive(Clone, Copy)]
struct Sender {
    id: u64,
    /// Time of the last message, moved forward by the time in which this process did not run.
    last: Instant,
    /// The longest gaps of the current window and the one before.
    longest: [Duration; 2],
    window_start: Instant,
    /// Whether the gap that ends with the next message is exceptional and does not count.
    is_interrupted: bool,
}

impl MessageGaps {
    /// Records a message.
    pub(super) fn record(&self, from: u64, now: Instant) {
        let mut current = self.sender.lock();
        let Some(sender) = current.as_mut().filter(|sender| sender.id == from) else {
            // What is usual depends on the network and the machines, not on who leads.
            let (longest, window_start) =
                current.map_or(([Duration::ZERO; 2], now), |old| (old.longest, old.window_start));
            let sender =
                Sender { id: from, last: now, longest, window_start, is_interrupted: false };
            *current = Some(sender);
            return;
        };
        let gap = if std::mem::take(&mut sender.is_interrupted) {
            Duration::ZERO
        } else {
            now.saturating_duration_since(sender.last)
        };
        sender.last = sender.last.max(now);
        if now.saturating_duration_since(sender.window_start) > WINDOW {
            sender.longest = [gap, sender.longest[0]];
            sender.window_start = now;
        } else {
            sender.longest[0] = sender.longest[0].max(gap);
        }
    }

    /// A member begins to lead or opens a new stream. The time before that is no gap.
    pub(super) fn restart(&self, id: u64, now: Instant) {
        if let Some(sender) = self.sender.lock().as_mut().filter(|sender| sender.id == id) {
            sender.last = sender.last.max(now);
            sender.is_interrupted = true;
        }
    }

    /// A member's host does not answer. The time until it is back is no gap.
    pub(super) fn interrupt(&self, id: u64) {
        if let Some(sender) = self.sender.lock().as_mut().filter(|sender| sender.id == id) {
            sender.is_interrupted = true;
        }
    }

    /// This process did not run for a while, in which messages may have come.
    pub(super) fn add_stall(&self, stall: Duration) {
        if let Some(sender) = self.sender.lock().as_mut() {
            sender.last += stall;
        }
    }

    /// Time since the last message of a member; `None` if the last message came from another one.
    pub(super) fn silence(&self, of: u64, now: Instant) -> Option<Duration> {
        let sender = self.sender.lock().filter(|sender| sender.id == of)?;
        Some(now.saturating_duration_since(sender.last))
    }

    /// The longest recent gap.
    pub(super) fn longest(&self) -> Duration {
        self.sender.lock().map_or(Duration::ZERO, |sender| sender.longest[0].max(sender.longest[1]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;
    const LEADER: u64 = 7;

    /// Gaps after messages at these times.
    fn recorded(times: &[u64]) -> (MessageGaps, Instant) {
        let (gaps, start) = (MessageGaps::default(), Instant::now());
        times.iter().for_each(|time| gaps.record(LEADER, start + MS(*time)));
        (gaps, start)
    }

    #[test]
    fn silence_is_measured_from_the_last_message_of_the_leader() {
        let (gaps, start) = recorded(&[0, 50, 130]);
        assert_eq!(gaps.silence(LEADER, start + MS(200)), Some(MS(70)));
        assert_eq!(gaps.silence(8, start + MS(200)), None);
        assert_eq!(gaps.longest(), MS(80));
    }

    #[test]
    fn time_in_which_this_process_did_not_run_is_no_silence() {
        let (gaps, start) = recorded(&[0, 130]);
        gaps.add_stall(MS(60));
        assert_eq!(gaps.silence(LEADER, start + MS(200)), Some(MS(10)));
    }

    #[test]
    fn time_before_a_new_term_or_stream_is_no_gap() {
        let (gaps, start) = recorded(&[0]);
        gaps.restart(LEADER, start + MS(9000));
        gaps.record(LEADER, start + MS(9020));
        assert_eq!(gaps.longest(), MS(0));
    }

    #[test]
    fn time_in_which_the_host_did_not_answer_is_no_gap() {
        let (gaps, start) = recorded(&[0]);
        gaps.interrupt(LEADER);
        gaps.record(LEADER, start + MS(10_000));
        gaps.record(LEADER, start + MS(10_030));
        assert_eq!(gaps.longest(), MS(30));
    }

    #[test]
    fn a_long_gap_is_forgotten_after_two_windows() {
        let (gaps, start) = recorded(&[0, 1000]);
        assert_eq!(gaps.longest(), MS(1000));
        let mut now = start + MS(1000);
        while now < start + 2 * WINDOW + MS(2000) {
            now += MS(50);
            gaps.record(LEADER, now);
        }
        assert_eq!(gaps.longest(), MS(50));
    }

    #[test]
    fn a_long_gap_is_forgotten_although_leaders_change_within_each_window() {
        let (gaps, start) = recorded(&[0, 1000]);
        for leader in 10..20 {
            let elected = start + MS(leader * 10_000);
            gaps.record(leader, elected);
            gaps.record(leader, elected + MS(50));
        }
        assert_eq!(gaps.longest(), MS(50));
    }

    #[test]
    fn gaps_are_remembered_when_leadership_changes() {
        let (gaps, start) = recorded(&[0, 80]);
        gaps.record(8, start + MS(100));
        assert_eq!(gaps.longest(), MS(80));
    }
}
