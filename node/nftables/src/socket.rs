//! The netlink socket: transactions, lists and the kernel's responses.

use crate::batch::{self, Batch};
use crate::error::Error;
use crate::family::Family;
use crate::message::HEADER_BYTES;
use netlink_sys::{Socket, SocketAddr};
use nix::sys::{
    socket::{setsockopt, sockopt},
    time::{TimeVal, TimeValLike},
};
use std::io;

/// Netlink protocol of netfilter.
const NETLINK_NETFILTER: isize = 12;
/// Size of the send buffer, which limits a transaction to about 400,000 endpoints.
const SEND_BUFFER_BYTES: usize = 64 << 20;
/// Size of the buffer for the responses to a transaction.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// Timeout of a response.
const RESPONSE_TIMEOUT_SECONDS: i64 = 30;
/// Message type of an acknowledgement or error.
const NLMSG_ERROR: u16 = 2;
/// Message type of the end of a list.
const NLMSG_DONE: u16 = 3;

/// A netlink socket in the network namespace of the thread that opened it.
pub struct Netfilter {
    pub(crate) socket: Socket,
    sequence: u32,
}

impl Netfilter {
    pub fn open() -> Result<Self, Error> {
        let opened = || -> io::Result<Socket> {
            let mut socket = Socket::new(NETLINK_NETFILTER)?;
            socket.bind_auto()?;
            socket.connect(&SocketAddr::new(0, 0))?;
            socket.set_cap_ack(true)?;
            socket.set_ext_ack(true)?;
            setsockopt(&socket, sockopt::SndBufForce, &SEND_BUFFER_BYTES)?;
            setsockopt(&socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES)?;
            let timeout = TimeVal::seconds(RESPONSE_TIMEOUT_SECONDS);
            setsockopt(&socket, sockopt::ReceiveTimeout, &timeout)?;
            Ok(socket)
        };
        let socket = opened().map_err(|source| Error {
            action: "open a netfilter socket (needs root)".into(),
            source,
        })?;
        Ok(Self { socket, sequence: 1 })
    }

    /// Sequence number of the next request outside a transaction.
    pub(crate) fn next_sequence(&mut self) -> u32 {
        let sequence = self.sequence;
        self.sequence += 1;
        sequence
    }

    /// Commits a transaction. Nothing is changed on an error. Blocks until the kernel has finished.
    pub fn commit(&mut self, batch: Batch) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        let first = self.sequence;
        let (bytes, labels) = batch.finish(first);
        let last = first + u32::try_from(labels.len()).expect("a transaction fits into memory");
        // Plus one for the end of the batch.
        self.sequence = last + 2;
        let failed = |action: &str| {
            let action = action.to_owned();
            move |source| Error { action, source }
        };
        self.socket.send(&bytes, 0).map_err(failed("send a transaction"))?;
        let mut failure = None;
        loop {
            let (buffer, _) = self.socket.recv_from_full().map_err(failed("read the response"))?;
            for response in responses_in(&buffer) {
                if response.sequence < first {
                    // Response to an earlier transaction that timed out.
                    continue;
                }
                if response.errno != 0 && failure.is_none() {
                    let at = (response.sequence - first) as usize;
                    let action = match at.checked_sub(1).and_then(|at| labels.get(at)) {
                        Some(label) => label.clone().into_owned(),
                        None => "commit a transaction".into(),
                    };
                    failure = Some(Error { action, source: response.error() });
                }
                // The first number is that of the batch itself; an error there aborts the
                // transaction.
                if response.sequence == last || (response.sequence == first && response.errno != 0)
                {
                    return failure.map_or(Ok(()), Err);
                }
            }
        }
    }

    /// Whether a table exists.
    pub fn has_table(&mut self, family: Family, table: &str) -> Result<bool, Error> {
        let sequence = self.next_sequence();
        let failed = |source| Error { action: "find the table".into(), source };
        let bytes = batch::get_table(family, table, sequence);
        self.socket.send(&bytes, 0).map_err(failed)?;
        loop {
            let (buffer, _) = self.socket.recv_from_full().map_err(failed)?;
            for message in messages_in(&buffer) {
                if number(message, 8) != sequence {
                    continue;
                }
                if message_type(message) != NLMSG_ERROR {
                    return Ok(true);
                }
                let response = Response::read(message);
                match response.errno.abs() {
                    nix::libc::ENOENT => return Ok(false),
                    0 => return Ok(true),
                    _ => return Err(failed(response.error())),
                }
            }
        }
    }

    /// Sends a request for a list and passes each of its messages to `read`.
    pub(crate) fn dump(
        &mut self,
        request: &[u8],
        sequence: u32,
        action: &str,
        mut read: impl FnMut(&[u8]),
    ) -> Result<(), Error> {
        let failed = |source| Error { action: action.to_owned(), source };
        self.socket.send(request, 0).map_err(failed)?;
        loop {
            let (buffer, _) = self.socket.recv_from_full().map_err(failed)?;
            for message in messages_in(&buffer).filter(|one| number(one, 8) == sequence) {
                match message_type(message) {
                    NLMSG_DONE => return Ok(()),
                    NLMSG_ERROR => return Err(failed(Response::read(message).error())),
                    _ => read(message),
                }
            }
        }
    }
}

/// An acknowledgement or error of the kernel. `errno` is 0 for success.
pub(crate) struct Response {
    pub(crate) sequence: u32,
    pub(crate) errno: i32,
    text: Option<String>,
}

impl Response {
    /// Reads a message: header, error number, header of the request, optional attributes with a
    /// text.
    fn read(message: &[u8]) -> Self {
        let errno = number(message, HEADER_BYTES).cast_signed();
        let attributes = message.get(2 * HEADER_BYTES + 4..).unwrap_or_default();
        Self { sequence: number(message, 8), errno, text: text_in(attributes) }
    }

    /// Converts the response to a system error, including the kernel's text.
    pub(crate) fn error(&self) -> io::Error {
        let error = io::Error::from_raw_os_error(self.errno.abs());
        match &self.text {
            Some(text) => io::Error::new(error.kind(), format!("{error}: {text}")),
            None => error,
        }
    }
}

/// Acknowledgements and errors in a buffer.
pub(crate) fn responses_in(bytes: &[u8]) -> impl Iterator<Item = Response> {
    messages_in(bytes).filter(|message| message_type(message) == NLMSG_ERROR).map(Response::read)
}

/// Splits a buffer into messages.
pub(crate) fn messages_in(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.len() < HEADER_BYTES {
            return None;
        }
        let length = (number(rest, 0) as usize).clamp(HEADER_BYTES, rest.len());
        let message = &rest[..length];
        rest = &rest[length.next_multiple_of(4).min(rest.len())..];
        Some(message)
    })
}

/// Type of a message.
pub(crate) fn message_type(message: &[u8]) -> u16 {
    let bytes = message.get(4..6).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(0, u16::from_ne_bytes)
}

/// Reads four bytes of a message as a number.
pub(crate) fn number(message: &[u8], at: usize) -> u32 {
    let bytes = message.get(at..at + 4).and_then(|bytes| bytes.try_into().ok());
    bytes.map_or(0, u32::from_ne_bytes)
}

/// Value of the text attribute (`NLMSGERR_ATTR_MSG`).
fn text_in(mut rest: &[u8]) -> Option<String> {
    while let [a, b, c, d, ..] = *rest {
        let length = usize::from(u16::from_ne_bytes([a, b])).clamp(4, rest.len());
        if u16::from_ne_bytes([c, d]) == 1 {
            let text = String::from_utf8_lossy(&rest[4..length]);
            return Some(text.trim_end_matches('\0').to_owned());
        }
        rest = &rest[length.next_multiple_of(4).min(rest.len())..];
    }
    None
}
