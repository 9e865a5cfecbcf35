//! Defers the acknowledgement of gRPC's bandwidth probe while a connection has only small calls.
//!
//! Go's gRPC client, and so etcd's, sends an HTTP/2 ping after a response, to choose the size of its receive window, and the
//! next one once that is acknowledged. Prompt acknowledgements would double the packets of small calls. A large transfer,
//! which the probe is for, releases the acknowledgement. Other pings are never deferred.
//!
//! Later frames overtake the acknowledgement, so it must be taken and inserted between two frames. The HTTP/2 library
//! flushes only there.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// The frame: length 8, type PING, flag ACK, stream 0, and the payload that marks a probe.
const ACKNOWLEDGEMENT: &[u8] = &[0, 0, 8, 6, 1, 0, 0, 0, 0, 2, 4, 16, 16, 9, 14, 7, 7];
/// Longest time for which it is deferred.
const MAX_DELAY: Duration = Duration::from_millis(100);
/// Bytes that may overtake it. The client enlarges its window only if about three times as many do.
const MAX_OVERTAKING_BYTES: usize = 16 << 10;

/// A connection that defers the acknowledgement of gRPC's bandwidth probe.
#[derive(Debug)]
pub struct DeferredPing<I> {
    inner: I,
    /// Only HTTP/2 flushes whenever its task wakes. A tunnel in an upgraded connection wouldn't notice the timer.
    is_http2: Arc<AtomicBool>,
    /// Bytes of the acknowledgement that are not written yet.
    held: &'static [u8],
    /// Bytes that may still overtake it; 0 once it is due.
    allowance: usize,
    /// Whether nothing has been written since the last flush.
    is_between_frames: bool,
    /// Keeps running when the acknowledgement leaves early: setting a timer may wake another thread.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<I: AsyncWrite + Unpin> DeferredPing<I> {
    /// Wraps a connection. Nothing is deferred while `is_http2` is false.
    pub fn new(inner: I, is_http2: Arc<AtomicBool>) -> Self {
        Self { inner, is_http2, held: &[], allowance: 0, is_between_frames: false, timer: None }
    }

    /// Writes the held bytes and then as much of `bufs` as fits; returns how much of `bufs` that was.
    fn poll_write_held(&mut self, cx: &mut Context, bufs: &[IoSlice]) -> Poll<io::Result<usize>> {
        while !self.held.is_empty() {
            let all = [&[IoSlice::new(self.held)], bufs].concat();
            let written = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, &all))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let held = self.held.len();
            self.held = &self.held[written.min(held)..];
            if written > held {
                return Poll::Ready(Ok(written - held));
            }
        }
        Poll::Ready(Ok(0))
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for DeferredPing<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        buf: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for DeferredPing<I> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        bufs: &[IoSlice],
    ) -> Poll<io::Result<usize>> {
        let is_acknowledgement =
            self.is_between_frames && matches!(bufs, [only] if **only == *ACKNOWLEDGEMENT);
        if is_acknowledgement && self.held.is_empty() && self.is_http2.load(Ordering::Relaxed) {
            (self.held, self.allowance) = (ACKNOWLEDGEMENT, MAX_OVERTAKING_BYTES);
            self.timer.get_or_insert_with(|| Box::pin(sleep(MAX_DELAY)));
            return Poll::Ready(Ok(ACKNOWLEDGEMENT.len()));
        }
        let mut written = 0;
        if self.is_between_frames
            && bufs.iter().map(|buf| buf.len()).sum::<usize>() >= self.allowance
        {
            self.allowance = 0;
            written = ready!(self.poll_write_held(cx, bufs))?;
        }
        if written == 0 {
            written = ready!(Pin::new(&mut self.inner).poll_write_vectored(cx, bufs))?;
        }
        self.allowance = self.allowance.saturating_sub(written);
        self.is_between_frames = false;
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        self.is_between_frames = true;
        if self.timer.take_if(|timer| timer.as_mut().poll(cx).is_ready()).is_some() {
            self.allowance = 0;
        }
        if self.allowance == 0 {
            ready!(self.poll_write_held(cx, &[]))?;
        }
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    /// A connection that has written the acknowledgement and flushed, and its other end.
    async fn acknowledged(
        capacity: usize,
        is_http2: bool,
    ) -> (DeferredPing<DuplexStream>, DuplexStream) {
        let (near, far) = tokio::io::duplex(capacity);
        let mut near = DeferredPing::new(near, Arc::new(is_http2.into()));
        near.flush().await.unwrap();
        near.write_all(ACKNOWLEDGEMENT).await.unwrap();
        near.flush().await.unwrap();
        (near, far)
    }

    fn received(far: &mut DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        far.read_buf(&mut bytes).now_or_never();
        bytes
    }

    /// Writes frames, each in its parts and then flushed. Returns all bytes that arrive.
    async fn exchange(capacity: usize, frames: &[&[&[u8]]]) -> Vec<u8> {
        let (mut near, mut far) = acknowledged(capacity, true).await;
        let writing = async move {
            for parts in frames {
                for part in *parts {
                    near.write_all(part).await?;
                }
                near.flush().await?;
            }
            Ok(())
        };
        let mut all = Vec::new();
        tokio::try_join!(writing, far.read_to_end(&mut all)).unwrap();
        all
    }

    #[tokio::test(start_paused = true)]
    async fn small_frames_overtake_the_acknowledgement_and_a_large_one_does_not() {
        let large = &vec![7; MAX_OVERTAKING_BYTES][..];
        for capacity in [5, ACKNOWLEDGEMENT.len(), 20, 1 << 20] {
            let all = exchange(capacity, &[&[b"one"], &[b"two"], &[large], &[b"last"]]).await;
            assert!(all == [b"onetwo", ACKNOWLEDGEMENT, large, b"last"].concat());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_acknowledgement_is_not_inserted_into_a_frame() {
        let large = &vec![7; MAX_OVERTAKING_BYTES][..];
        for capacity in [5, 1 << 20] {
            let all = exchange(capacity, &[&[b"head", large, b"rest"]]).await;
            assert!(all == [b"head", large, b"rest", ACKNOWLEDGEMENT].concat());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn its_bytes_within_a_frame_are_not_deferred() {
        let large = &vec![7; MAX_OVERTAKING_BYTES][..];
        let all = exchange(64, &[&[large], &[b"head", ACKNOWLEDGEMENT, b"rest"]]).await;
        assert!(all == [ACKNOWLEDGEMENT, large, b"head", ACKNOWLEDGEMENT, b"rest"].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn the_acknowledgement_leaves_alone_after_the_delay() {
        let (mut near, mut far) = acknowledged(64, true).await;
        sleep(MAX_DELAY).await;
        near.flush().await.unwrap();
        assert_eq!(received(&mut far), ACKNOWLEDGEMENT);
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_deferred_in_other_protocols() {
        let (_near, mut far) = acknowledged(64, false).await;
        assert_eq!(received(&mut far), ACKNOWLEDGEMENT);
    }
}
