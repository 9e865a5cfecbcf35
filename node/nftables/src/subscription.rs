//! A socket whose messages are read in batches, without blocking.

use crate::error::Error;
use crate::socket::{Netfilter, messages_in};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use std::os::fd::AsRawFd;

const MAX_DATAGRAM_BYTES: usize = 32 << 10;

/// Whether the kernel has dropped messages because the socket's buffer was full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Complete,
    Overrun,
}

pub(crate) struct Subscription {
    pub(crate) netfilter: Netfilter,
    buffer: Vec<u8>,
}

impl Subscription {
    pub(crate) fn open() -> Result<Self, Error> {
        Ok(Self { netfilter: Netfilter::open()?, buffer: vec![0; MAX_DATAGRAM_BYTES] })
    }

    /// Passes queued messages to `read`, until the datagram that reaches `limit` of them.
    pub(crate) fn drain(
        &mut self,
        limit: usize,
        read: &mut dyn FnMut(&[u8]),
    ) -> Result<Delivery, Error> {
        let (mut delivery, mut count) = (Delivery::Complete, 0);
        let socket = self.netfilter.socket.as_raw_fd();
        while count < limit {
            match recv(socket, &mut self.buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(length) => {
                    for message in messages_in(&self.buffer[..length]) {
                        count += 1;
                        read(message);
                    }
                }
                Err(Errno::EAGAIN | Errno::EINTR) => break,
                Err(Errno::ENOBUFS) => delivery = Delivery::Overrun,
                Err(errno) => {
                    return Err(Error {
                        action: "read from netfilter".into(),
                        source: errno.into(),
                    });
                }
            }
        }
        Ok(delivery)
    }
}
