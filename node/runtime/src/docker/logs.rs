//! Copies the engine's log of a container to a file in the CRI format.
//!
//! The engine keeps the output while the agent is down. A cursor says how far each stream has been copied: the time of
//! its last message, and the number of messages with that time, which all parts of a long line share.
//!
//! A followed log skips messages when the engine rotates its files. So following only signals that there is more, and
//! each batch is read by a request of its own.

use super::Node;
use super::streams::{self, Output};
use crate::error::Doing;
use crate::log::{Stream, Writer};
use crate::{Container, Result};
use jiff::Timestamp;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt};
use tokio::net::unix::OwnedWriteHalf;

/// Length of the time and the space before each message.
const PREFIX_BYTES: usize = "2006-01-02T15:04:05.000000000Z ".len();
/// Length at which the engine splits lines.
const MAX_MESSAGE_BYTES: usize = 16 << 10;
/// Period before the cursor that is read again, because the two streams are not in order with each other.
const OVERLAP_SECONDS: i64 = 60;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// Time after which a silent log is followed anew, in case its last message was skipped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const TAIL_LENGTHS: [usize; 3] = [16, 512, 16_384];

/// A line or a part of one, which begins with its time.
type Message = (Stream, Vec<u8>);

/// Time in nanoseconds since 1970, and number among the messages of that time.
type Position = (i64, u64);

/// Tells new messages from copied ones during one read of the log. Each array has standard output and error.
#[derive(Default)]
struct Cursor {
    copied: [Position; 2],
    read: [Position; 2],
    /// From then on every message is new, even if the clock is set back.
    has_caught_up: [bool; 2],
}

impl Cursor {
    /// Counts a message and returns whether it is new.
    fn advance(&mut self, stream: Stream, time: i64) -> bool {
        let at = stream as usize;
        let (last, count) = self.read[at];
        self.read[at] = (time, if time == last { count + 1 } else { 1 });
        let is_new = self.has_caught_up[at] || self.read[at] > self.copied[at];
        if is_new {
            self.copied[at] = self.read[at];
        }
        self.has_caught_up[at] = self.read[at] == self.copied[at];
        is_new
    }
}

pub(super) fn cursor_path(node: &Node, id: &str) -> PathBuf {
    node.config.data_dir.join("docker/containers").join(format!("{id}.cursor"))
}

/// Opens or creates the log file, if the container has one.
pub(super) fn writer(node: &Node, container: &Container) -> Result<Option<Writer>> {
    let Some(path) = &container.config.log_path else { return Ok(None) };
    let writer = Writer::open(path, node.config.log_max_bytes, node.config.log_max_files);
    writer.map(Some).doing(|| format!("open {}", path.display()))
}

/// Copies all that is behind the cursor. Cancel safe.
pub(super) async fn catch_up(node: &Node, container: &Container) -> Result<Option<Message>> {
    copy(node, container, None).await
}

/// Copies messages as they appear, until the container or the engine ends. Cancel safe.
pub(super) async fn follow(node: &Node, container: &Container) -> Result<()> {
    if container.config.log_path.is_none() {
        return std::future::pending().await;
    }
    let mut last = catch_up(node, container).await?;
    loop {
        tokio::time::sleep(BATCH_INTERVAL).await;
        let Ok(has_news) =
            tokio::time::timeout(IDLE_TIMEOUT, until_news(node, container, last.as_ref())).await
        else {
            continue;
        };
        if !has_news? {
            return Ok(());
        }
        last = copy_after(node, container, last).await?;
    }
}

/// Waits for another message than `last`; `false` at the end of the log.
async fn until_news(
    node: &Node,
    container: &Container,
    mut last: Option<&Message>,
) -> Result<bool> {
    let (mut output, _input) = request(node, container, "follow=1&tail=1").await?;
    while let Some(message) =
        next(&mut output, container.config.tty).await.doing(|| "follow the log".into())?
    {
        if last.take() != Some(&message) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Looks for the last copied message near the end first: the engine decodes the whole log to find a time.
async fn copy_after(
    node: &Node,
    container: &Container,
    last: Option<Message>,
) -> Result<Option<Message>> {
    // Parts of a long line may be equal.
    if let Some(last) = last.filter(|(_, bytes)| bytes.ends_with(b"\n")) {
        for tail in TAIL_LENGTHS {
            if let Some(newest) = copy(node, container, Some((&last, tail))).await? {
                return Ok(Some(newest));
            }
        }
    }
    catch_up(node, container).await
}

async fn request(
    node: &Node,
    container: &Container,
    query: &str,
) -> Result<(Output, OwnedWriteHalf)> {
    let path = format!("/containers/{}/logs?stdout=1&stderr=1&timestamps=1&{query}", container.id);
    streams::open(&node.engine, "GET", &path, "").await
}

/// Copies what follows a message in a tail of that length, or else the cursor. Returns the log's last message; `None` if
/// the given one was not found.
async fn copy(
    node: &Node,
    container: &Container,
    after: Option<(&Message, usize)>,
) -> Result<Option<Message>> {
    let Some(mut writer) = writer(node, container)? else { return Ok(None) };
    let path = cursor_path(node, &container.id);
    let copied: [Position; 2] =
        serde_json::from_slice(&fs::read(&path).unwrap_or_default()).unwrap_or_default();
    let since = (copied[0].0.max(copied[1].0) / 1_000_000_000 - OVERLAP_SECONDS).max(0);
    let (query, mut cursor) = match after {
        Some((_, tail)) => {
            (format!("tail={tail}"), Cursor { copied, read: copied, has_caught_up: [true; 2] })
        }
        None => (format!("since={since}"), Cursor { copied, ..Cursor::default() }),
    };
    let (mut output, _input) = request(node, container, &query).await?;
    let copying = async {
        let saved = File::options().create(true).truncate(false).write(true).open(&path)?;
        let (mut time, mut last) = (Timestamp::UNIX_EPOCH, None::<Message>);
        while let Some(message) = next(&mut output, container.config.tty).await? {
            if let (Some((wanted, _)), None) = (after, &last) {
                last = (message == *wanted).then_some(message);
                continue;
            }
            let (stream, mut text) = last.insert(message).clone();
            // The engine's replacement of invalid UTF-8 can make a terminal's message longer than one read.
            time = take_time(&mut text).unwrap_or(time);
            if cursor.advance(stream, i64::try_from(time.as_nanosecond()).unwrap_or(0)) {
                // The format `local` of Docker 20.10 drops the line feed of a long line.
                let is_last_part =
                    cursor.read[stream as usize].1 > 1 && text.len() < MAX_MESSAGE_BYTES;
                if is_last_part && !text.ends_with(b"\n") {
                    text.push(b'\n');
                }
                writer.write_record(stream, time, &text)?;
                // A fixed length replaces the whole content with one write.
                saved.write_all_at(
                    format!("{:96}", serde_json::to_string(&cursor.copied)?).as_bytes(),
                    0,
                )?;
            }
        }
        io::Result::Ok(last)
    };
    copying.await.doing(|| format!("copy the log of container {}", container.id))
}

async fn next(output: &mut Output, tty: bool) -> io::Result<Option<(Stream, Vec<u8>)>> {
    if !tty {
        return streams::next(output, false).await;
    }
    let mut message = Vec::new();
    output.take((PREFIX_BYTES + MAX_MESSAGE_BYTES) as u64).read_until(b'\n', &mut message).await?;
    Ok((!message.is_empty()).then_some((Stream::Stdout, message)))
}

fn take_time(message: &mut Vec<u8>) -> Option<Timestamp> {
    let time = std::str::from_utf8(message.get(..PREFIX_BYTES)?).ok()?.trim_end().parse().ok()?;
    message.drain(..PREFIX_BYTES);
    Some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_read_continues_after_any_message() {
        use Stream::{Stderr, Stdout};
        let log = [
            (Stdout, 5),
            (Stdout, 7),
            (Stderr, 6),
            (Stdout, 7),
            (Stdout, 7),
            (Stderr, 9),
            (Stderr, 2),
        ];
        for interrupted in 0..log.len() {
            let mut first = Cursor::default();
            assert!(log[..interrupted].iter().all(|(stream, time)| first.advance(*stream, *time)));
            let mut second = Cursor { copied: first.copied, ..Cursor::default() };
            let new: Vec<_> =
                log.into_iter().filter(|(stream, time)| second.advance(*stream, *time)).collect();
            assert_eq!(new, log[interrupted..]);
        }
    }
}
