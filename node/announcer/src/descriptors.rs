//! Low file descriptors for packet sockets.
//!
//! When a process dies, Linux releases its files from the highest descriptor down, and waits for an RCU grace period,
//! about 15 ms, at each packet socket (`packet_release`). Peers learn of the death from its TCP sockets. So these must
//! have the higher descriptors, although they are opened earlier.

use parking_lot::Mutex;
use rustix::io::{DupFlags, dup3};
use socket2::Socket;
use std::{fs::File, io, ops::Deref, os::fd::OwnedFd};

/// Enough for one address with resets, while its sockets are replaced.
const COUNT: usize = 8;

static RESERVED: Mutex<Vec<OwnedFd>> = Mutex::new(Vec::new());

/// Sets descriptors aside for packet sockets. A process whose death must be noticed at once calls this before it opens
/// a TCP socket.
pub fn reserve_descriptors() {
    RESERVED.lock().extend((0..COUNT).flat_map(|_| placeholder()));
}

fn placeholder() -> io::Result<OwnedFd> {
    File::open("/dev/null").map(OwnedFd::from)
}

/// A socket that has a reserved descriptor, if one was free.
pub(crate) struct LowSocket {
    /// `None` only during the drop.
    socket: Option<Socket>,
    is_reserved: bool,
}

impl LowSocket {
    pub(crate) fn new(socket: Socket) -> io::Result<Self> {
        let Some(mut low) = RESERVED.lock().pop() else {
            return Ok(Self { socket: Some(socket), is_reserved: false });
        };
        dup3(socket, &mut low, DupFlags::CLOEXEC)?;
        Ok(Self { socket: Some(low.into()), is_reserved: true })
    }
}

impl Deref for LowSocket {
    type Target = Socket;

    fn deref(&self) -> &Socket {
        self.socket.as_ref().expect("taken only during the drop")
    }
}

impl Drop for LowSocket {
    fn drop(&mut self) {
        if self.is_reserved
            && let (Some(mut low), Ok(null)) =
                (self.socket.take().map(OwnedFd::from), placeholder())
            && dup3(null, &mut low, DupFlags::CLOEXEC).is_ok()
        {
            RESERVED.lock().push(low);
        }
    }
}
