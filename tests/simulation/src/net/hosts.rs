//! Hosts, and the establishment of connections between them.

use std::{io, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use stdx::serve::Accept;
use tokio::sync::{mpsc, oneshot};

use super::{Inner, Net, SYN_RETRY_MS, Stream, pipe::Item};

/// Connections that wait to be accepted.
const BACKLOG: usize = 256;
/// Port of the first host.
const FIRST_PORT: u16 = 7000;

/// Port on which a host listens.
pub(crate) fn port(host: usize) -> u16 {
    FIRST_PORT + u16::try_from(host).expect("few hosts")
}

pub(super) fn of_port(port: u16) -> usize {
    usize::from(port - FIRST_PORT)
}

#[derive(Default)]
pub(super) struct Host {
    /// Without power, the host does not even refuse connections.
    has_power: bool,
    /// Accepts connections while a process listens.
    listener: Option<mpsc::Sender<Stream>>,
}

/// A connection attempt.
pub(super) struct ConnectAttempt {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) answer: oneshot::Sender<io::Result<Stream>>,
}

pub(crate) struct Listener {
    incoming: Mutex<mpsc::Receiver<Stream>>,
}

impl Accept for Listener {
    type Stream = Stream;

    async fn next(&self) -> io::Result<(Stream, Option<SocketAddr>)> {
        let next = std::future::poll_fn(|cx| self.incoming.lock().poll_recv(cx)).await;
        match next {
            Some(stream) => Ok((stream, None)),
            None => std::future::pending().await,
        }
    }
}

impl Net {
    /// Starts to listen on a host, which has power from then on.
    pub(crate) fn listen(&self, host: usize) -> Listener {
        let (sender, incoming) = mpsc::channel(BACKLOG);
        let mut inner = self.inner.lock();
        inner.boot(host);
        inner.hosts[host].listener = Some(sender);
        Listener { incoming: Mutex::new(incoming) }
    }

    /// The process on a host is killed: the kernel resets its connections and refuses new ones.
    pub(crate) fn kill(&self, host: usize) {
        let mut inner = self.inner.lock();
        inner.hosts[host].listener = None;
        for id in inner.pipes_from(host) {
            inner.send(id, Item::Reset);
            inner.orphan(id);
        }
    }

    /// A host loses power: its peers get neither resets nor refusals.
    pub(crate) fn power_off(&self, host: usize) {
        let mut inner = self.inner.lock();
        inner.hosts[host] = Host::default();
        for id in inner.pipes_from(host) {
            inner.orphan(id);
        }
    }

    /// A host has power again. Its kernel resets the old connections.
    pub(crate) fn power_on(&self, host: usize) {
        self.inner.lock().boot(host);
    }
}

impl Inner {
    fn boot(&mut self, host: usize) {
        while self.hosts.len() <= host {
            self.hosts.push(Host::default());
        }
        if std::mem::replace(&mut self.hosts[host].has_power, true) {
            return;
        }
        for id in self.pipes_from(host) {
            self.send(id, Item::Reset);
        }
    }

    fn pipes_from(&self, host: usize) -> Vec<u64> {
        let from = self.pipes.iter().filter(|(_, pipe)| pipe.from == host);
        from.map(|(id, _)| *id).collect()
    }

    fn orphan(&mut self, id: u64) {
        if let Some(pipe) = self.pipes.get_mut(&id) {
            pipe.has_no_writer = true;
        }
    }

    /// Closes one end of a connection. The pipes are removed with the second end.
    pub(super) fn close_end(&mut self, writes: u64, reads: u64) {
        let other_is_gone = self.pipes.get(&writes).is_none_or(|pipe| pipe.has_no_reader);
        if other_is_gone {
            self.pipes.remove(&writes);
            self.pipes.remove(&reads);
        } else if let Some(pipe) = self.pipes.get_mut(&reads) {
            pipe.has_no_reader = true;
            pipe.consume(usize::MAX, false);
        }
    }

    pub(super) fn begin_connect(&mut self, attempt: ConnectAttempt) {
        // One round trip.
        self.postpone_attempt(attempt, (2 * self.quality.delay.0).max(self.quality.delay.1));
    }

    fn postpone_attempt(&mut self, attempt: ConnectAttempt, by: u64) {
        self.next_pipe += 1;
        self.attempts.insert((self.now + by, self.next_pipe), attempt);
    }

    /// Establishes a connection, unless it is refused or the host does not answer.
    pub(super) fn attempt(
        &mut self,
        attempt: ConnectAttempt,
        net: &Arc<Mutex<Self>>,
    ) -> Option<ConnectOutcome> {
        let ConnectAttempt { from, to, answer } = attempt;
        if answer.is_closed() {
            return None;
        }
        let is_cut = self.is_cut(from, to) || self.is_cut(to, from);
        if is_cut || !self.hosts.get(to).is_some_and(|host| host.has_power) {
            self.postpone_attempt(ConnectAttempt { from, to, answer }, SYN_RETRY_MS);
            return None;
        }
        let Some(listener) = self.hosts[to].listener.clone() else {
            return Some(ConnectOutcome::Refused(answer));
        };
        let (forth, back) = (self.open_pipe(from, to), self.open_pipe(to, from));
        let here = Stream::new(net.clone(), back, forth);
        let there = Stream::new(net.clone(), forth, back);
        Some(ConnectOutcome::Connected { listener, there, answer, here })
    }
}

/// Result of a connection attempt. It is delivered without the lock on the network.
pub(super) enum ConnectOutcome {
    Refused(oneshot::Sender<io::Result<Stream>>),
    Connected {
        listener: mpsc::Sender<Stream>,
        there: Stream,
        answer: oneshot::Sender<io::Result<Stream>>,
        here: Stream,
    },
}

impl ConnectOutcome {
    /// Notifies both ends. An end without a receiver is dropped, which the other end notices.
    pub(super) fn deliver(self) {
        let gone = match self {
            Self::Refused(answer) => {
                answer.send(Err(io::ErrorKind::ConnectionRefused.into())).is_err()
            }
            Self::Connected { listener, there, answer, here } => {
                listener.try_send(there).is_err() | answer.send(Ok(here)).is_err()
            }
        };
        if gone {
            tracing::trace!("connection end has no receiver");
        }
    }
}
