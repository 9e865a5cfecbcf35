//! A connection that ends when everything from the server is read, not when a write fails.
//!
//! A master that stops names the last request that it has accepted (`GOAWAY`) and closes the connection. A write may
//! fail before that frame is read. `h2` would stop reading then, and the outcome of all open requests would be unknown.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// Discards what is written after the server has closed the connection.
pub(super) struct ReadToEnd(pub(super) TcpStream);

fn discard_if_closed(written: io::Result<usize>, length: usize) -> io::Result<usize> {
    written.or_else(|error| match error.kind() {
        ErrorKind::BrokenPipe | ErrorKind::ConnectionReset => Ok(length),
        _ => Err(error),
    })
}

impl AsyncRead for ReadToEnd {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        buffer: &mut ReadBuf,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for ReadToEnd {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context,
        parts: &[IoSlice],
    ) -> Poll<io::Result<usize>> {
        let length = parts.iter().map(|part| part.len()).sum();
        let written = Pin::new(&mut self.0).poll_write_vectored(cx, parts);
        written.map(|written| discard_if_closed(written, length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    #[tokio::test]
    async fn the_last_bytes_of_a_server_arrive_after_a_failed_write() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut client = ReadToEnd(TcpStream::connect(listener.local_addr()?).await?);
        listener.accept().await?.0.write_all(b"GOAWAY").await?;
        while client.0.write_all(b"head").await.is_ok() {}
        client.write_all(b"body").await?;
        let mut received = String::new();
        client.read_to_string(&mut received).await?;
        assert_eq!(received, "GOAWAY");
        Ok(())
    }
}
