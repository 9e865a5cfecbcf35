//! Defers responses that the other member doesn't wait for, so that they share a packet with the next one.
//!
//! A message costs a system call on both sides and wakes a thread. Two kinds of messages of a forwarded write can
//! wait: a follower's response to the new committed position, and the leader's response to a forwarded
//! proposal, whose result the proposer gets from its own state machine.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, Stream, StreamExt, stream::BoxStream};
use tokio::time::{Sleep, sleep};

/// Longest time for which a response is deferred.
const MAX_DELAY: Duration = Duration::from_millis(20);

/// A response, and whether it may be deferred.
pub(super) enum Urgency<T> {
    Now(T),
    Later(T),
}

/// A stream of responses in their original order.
pub(super) struct Deferred<T> {
    /// `None` after its end.
    inner: Option<BoxStream<'static, Urgency<T>>>,
    held: VecDeque<T>,
    /// Whether the held responses are being passed on.
    is_due: bool,
    /// Keeps running when the held responses leave early: setting a timer may wake another thread.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<T> Deferred<T> {
    pub(super) fn new(inner: impl Stream<Item = Urgency<T>> + Send + 'static) -> Self {
        Self { inner: Some(inner.boxed()), held: VecDeque::new(), is_due: false, timer: None }
    }

    /// Holds the responses that are ready, up to the first urgent one.
    fn receive(&mut self, cx: &mut Context<'_>) {
        while !self.is_due {
            match self.inner.as_mut().map_or(Poll::Ready(None), |inner| inner.poll_next_unpin(cx)) {
                Poll::Pending => return,
                Poll::Ready(None) => (self.inner, self.is_due) = (None, true),
                Poll::Ready(Some(Urgency::Now(response))) => {
                    self.held.push_back(response);
                    self.is_due = true;
                }
                Poll::Ready(Some(Urgency::Later(response))) => {
                    self.held.push_back(response);
                    self.timer.get_or_insert_with(|| Box::pin(sleep(MAX_DELAY)));
                }
            }
        }
    }
}

impl<T: Unpin> Stream for Deferred<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.receive(cx);
        if self.timer.take_if(|timer| timer.poll_unpin(cx).is_ready()).is_some() {
            self.is_due |= !self.held.is_empty();
        }
        if !self.is_due {
            return Poll::Pending;
        }
        let next = self.held.pop_front();
        self.is_due = !self.held.is_empty();
        Poll::Ready(next)
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::mpsc::unbounded;
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_deferred_response_leaves_before_the_next_urgent_one() {
        let (sender, responses) = unbounded();
        let mut stream = Deferred::new(responses);
        sender.unbounded_send(Urgency::Later(1)).unwrap();
        assert_eq!(stream.next().now_or_never(), None);
        sender.unbounded_send(Urgency::Now(2)).unwrap();
        sender.unbounded_send(Urgency::Later(3)).unwrap();
        let ready = [(); 3].map(|()| stream.next().now_or_never().flatten());
        assert_eq!(ready, [Some(1), Some(2), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_deferred_response_leaves_alone_after_the_delay() {
        let (sender, responses) = unbounded();
        let mut stream = Deferred::new(responses);
        for number in 0..2 {
            let start = Instant::now();
            sender.unbounded_send(Urgency::Later(number)).unwrap();
            assert_eq!(stream.next().await, Some(number));
            assert_eq!(start.elapsed(), MAX_DELAY);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn deferred_responses_leave_when_the_stream_ends() {
        let stream = Deferred::new(futures::stream::iter([1, 2].map(Urgency::Later)));
        assert_eq!(stream.collect::<Vec<u8>>().now_or_never(), Some(vec![1, 2]));
    }
}
