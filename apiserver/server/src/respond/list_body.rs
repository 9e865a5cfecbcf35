//! Bodies of lists, encoded and compressed while they are sent. A large list is never in memory a second time, and
//! encoding it doesn't keep other tasks from running.

use bytes::{Bytes, BytesMut};
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use std::io::{self, Write};
use stdx::serve::{Body, BoxError};

/// Size from which a chunk is sent.
const CHUNK_BYTES: usize = 48 << 10;

/// Appends the next part of a list; returns false if there was none.
type Next = Box<dyn FnMut(&mut BytesMut) -> io::Result<bool> + Send>;

/// An encoded list, in parts.
pub(super) struct ListBody {
    /// Encoded parts that are not sent yet.
    buffer: BytesMut,
    /// `None` after the last part.
    next: Option<Next>,
}

impl ListBody {
    /// A list of `head`, the items as `write` appends them with their index, and `tail`.
    pub(super) fn new<T: Send + 'static>(
        head: &[u8],
        items: Vec<T>,
        mut write: impl FnMut(&mut BytesMut, usize, T) -> io::Result<()> + Send + 'static,
        tail: Vec<u8>,
    ) -> Self {
        let mut items = items.into_iter().enumerate();
        let next = move |out: &mut BytesMut| {
            let Some((at, item)) = items.next() else {
                out.extend_from_slice(&tail);
                return Ok(false);
            };
            write(out, at, item).map(|()| true)
        };
        Self { buffer: head.into(), next: Some(Box::new(next)) }
    }

    /// Encodes until there are more than `bytes`; returns the whole list if it is no larger.
    pub(super) fn whole_within(&mut self, bytes: usize) -> io::Result<Option<Bytes>> {
        self.fill(bytes)?;
        let is_whole = self.next.is_none() && self.buffer.len() <= bytes;
        Ok(is_whole.then(|| self.buffer.split().freeze()))
    }

    fn fill(&mut self, bytes: usize) -> io::Result<()> {
        while self.buffer.len() <= bytes
            && let Some(next) = &mut self.next
        {
            if !next(&mut self.buffer)? {
                self.next = None;
            }
        }
        Ok(())
    }

    /// The next chunk; `None` at the end.
    fn chunk(&mut self) -> io::Result<Option<Bytes>> {
        if self.next.is_some() {
            // With room for the item that exceeds the size.
            self.buffer.reserve(CHUNK_BYTES + CHUNK_BYTES / 3);
        }
        self.fill(CHUNK_BYTES)?;
        Ok((!self.buffer.is_empty()).then(|| std::mem::take(&mut self.buffer).freeze()))
    }

    /// The next compressed chunk, which may be empty; `None` at the end.
    fn compressed(&mut self, gzip: &mut Option<GzEncoder<Vec<u8>>>) -> io::Result<Option<Bytes>> {
        let Some(encoder) = gzip else { return Ok(None) };
        let Some(chunk) = self.chunk()? else {
            return gzip.take().map(|encoder| encoder.finish().map(Bytes::from)).transpose();
        };
        encoder.write_all(&chunk)?;
        Ok(Some(std::mem::take(encoder.get_mut()).into()))
    }

    pub(super) fn into_body(self, compresses: bool) -> Body {
        let gzip = compresses.then(|| GzEncoder::new(Vec::new(), Compression::fast()));
        let chunks =
            futures::stream::try_unfold((self, gzip), move |(mut list, mut gzip)| async move {
                tokio::task::consume_budget().await;
                let chunk = if compresses { list.compressed(&mut gzip)? } else { list.chunk()? };
                Ok::<_, BoxError>(chunk.map(|chunk| (Frame::data(chunk), (list, gzip))))
            });
        StreamBody::new(chunks).boxed_unsync()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn numbers(count: usize) -> (ListBody, String) {
        let write = |out: &mut BytesMut, _, number: usize| {
            out.extend_from_slice(format!("{number},").as_bytes());
            Ok(())
        };
        let text: String = (0..count).map(|number| format!("{number},")).collect();
        (ListBody::new(b"[", (0..count).collect(), write, b"]".into()), format!("[{text}]"))
    }

    #[tokio::test]
    async fn a_list_is_the_same_whole_in_chunks_and_compressed() {
        let (mut small, text) = numbers(3);
        assert_eq!(small.whole_within(8).unwrap(), Some(text.into()));
        for (count, compresses) in [(3, false), (3, true), (50_000, false), (50_000, true)] {
            let (mut list, text) = numbers(count);
            assert_eq!(list.whole_within(7).unwrap(), None);
            let sent = list.into_body(compresses).collect().await.unwrap().to_bytes();
            let mut received = String::new();
            match compresses {
                true => flate2::read::GzDecoder::new(&sent[..]).read_to_string(&mut received),
                false => (&sent[..]).read_to_string(&mut received),
            }
            .unwrap();
            assert!(received == text, "{count} numbers, compressed: {compresses}");
        }
    }
}
