//! The protocol between members, on bare TCP: entries with their lengths one way, a byte for each stored entry back.

use crate::{Entry, MAX_BATCH_ENTRIES, Quorum};
use anyhow::{Result, ensure};
use bytes::{BufMut, Bytes};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

/// Delay between attempts to reach a member that doesn't listen yet.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const READ_BUFFER_BYTES: usize = 256 << 10;

/// Connects to a member in the background; returns the queue of entries for it.
pub(crate) fn connect(address: String) -> mpsc::UnboundedSender<Entry> {
    let (queue, entries) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        loop {
            match TcpStream::connect(&address).await {
                Ok(stream) => return send(stream, entries).await,
                Err(_) => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    });
    queue
}

async fn send(mut stream: TcpStream, mut entries: mpsc::UnboundedReceiver<Entry>) -> Result<()> {
    stream.set_nodelay(true)?;
    let (mut batch, mut bytes, mut waiting) = (Vec::new(), Vec::new(), VecDeque::new());
    let mut acknowledgements = [0; MAX_BATCH_ENTRIES];
    loop {
        tokio::select! {
            count = entries.recv_many(&mut batch, MAX_BATCH_ENTRIES) => {
                ensure!(count > 0, "the queue is closed");
                bytes.clear();
                for (entry, done) in batch.drain(..) {
                    bytes.put_u32(entry.len().try_into()?);
                    bytes.extend_from_slice(&entry);
                    waiting.push_back(done);
                }
                stream.write_all(&bytes).await?;
            }
            count = stream.read(&mut acknowledgements) => {
                let count = count?;
                ensure!(count > 0, "the member is gone");
                waiting.drain(..count).for_each(|done| _ = done.send(()));
            }
        }
    }
}

/// Stores the entries that another member sends.
pub(crate) async fn serve(mut stream: TcpStream, quorum: Quorum) -> Result<()> {
    stream.set_nodelay(true)?;
    let (reader, mut writer) = stream.split();
    let mut entries =
        FramedRead::with_capacity(reader, LengthDelimitedCodec::new(), READ_BUFFER_BYTES);
    let mut storing = FuturesOrdered::new();
    loop {
        tokio::select! {
            biased;
            entry = entries.next() => {
                let Some(entry) = entry else { return Ok(()) };
                storing.push_back(quorum.store(&Bytes::from(entry?)));
            }
            Some(first) = storing.next() => {
                let more = std::iter::from_fn(|| storing.next().now_or_never().flatten());
                let stored = std::iter::once(first).chain(more).map(|stored| stored.map(|()| 0));
                let acknowledgements: Vec<u8> = stored.collect::<Result<_>>()?;
                writer.write_all(&acknowledgements).await?;
            }
        }
    }
}
