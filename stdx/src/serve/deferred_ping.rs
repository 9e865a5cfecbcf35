//! Sends the acknowledgement of gRPC's bandwidth probe together with the next response.
//!
//! Go's gRPC client, and so etcd's, sends an HTTP/2 ping after each response, to choose the size of its receive window.
//! Acknowledging each at once would double the packets of small calls. During a large transfer, which the probe is
//! for, the next write follows immediately. Other pings are never deferred, and the order of bytes is kept.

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

/// A connection that defers the acknowledgement of gRPC's bandwidth probe until its next write.
#[derive(Debug)]
pub struct DeferredPing<I> {
    inner: I,
    /// Only HTTP/2 flushes whenever its task wakes. A tunnel in an upgraded connection wouldn't notice the timer.
    is_http2: Arc<AtomicBool>,
    /// Bytes of the acknowledgement that are not written yet.
    held: &'static [u8],
    /// Keeps running when the acknowledgement leaves early: setting a timer may wake another thread.
    timer: Option<Pin<Box<Sleep>>>,
}

impl<I: AsyncWrite + Unpin> DeferredPing<I> {
    /// Wraps a connection. Nothing is deferred while `is_http2` is false.
    pub fn new(inner: I, is_http2: Arc<AtomicBool>) -> Self {
        Self { inner, is_http2, held: &[], timer: None }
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
        let is_acknowledgement = matches!(bufs, [only] if **only == *ACKNOWLEDGEMENT);
        if is_acknowledgement && self.held.is_empty() && self.is_http2.load(Ordering::Relaxed) {
            self.held = ACKNOWLEDGEMENT;
            self.timer.get_or_insert_with(|| Box::pin(sleep(MAX_DELAY)));
            return Poll::Ready(Ok(ACKNOWLEDGEMENT.len()));
        }
        match ready!(self.poll_write_held(cx, bufs))? {
            0 => Pin::new(&mut self.inner).poll_write_vectored(cx, bufs),
            written => Poll::Ready(Ok(written)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        self.timer.take_if(|timer| timer.as_mut().poll(cx).is_ready());
        if self.timer.is_none() {
            ready!(self.poll_write_held(cx, &[]))?;
        }
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        ready!(self.poll_write_held(cx, &[]))?;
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
        near.write_all(ACKNOWLEDGEMENT).await.unwrap();
        near.flush().await.unwrap();
        (near, far)
    }

    fn received(far: &mut DuplexStream) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        far.read_buf(&mut bytes).now_or_never();
        bytes
    }

    #[tokio::test(start_paused = true)]
    async fn the_acknowledgement_leaves_before_the_next_bytes() {
        for capacity in [5, ACKNOWLEDGEMENT.len(), 20, 64] {
            let (mut near, mut far) = acknowledged(capacity, true).await;
            assert_eq!(received(&mut far), b"");
            let mut all = [0; ACKNOWLEDGEMENT.len() + 8];
            tokio::try_join!(near.write_all(b"response"), far.read_exact(&mut all)).unwrap();
            assert_eq!(all[..], [ACKNOWLEDGEMENT, b"response"].concat());
        }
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
