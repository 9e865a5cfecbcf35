//! Reads the kernel's sockets and passes what they deliver to the tables.

use crate::connections::Connections;
use crate::denials::Denials;
use crate::edges::{Edges, Loss};
use crate::error::Error;
use crate::node::Node;
use crate::owners::Owners;
use flows_api::report::Report;
use nftables::{Accounting, Delivery, EntryEvent, PacketLog, Tuple};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Wake-ups per tick that follow an event at once, while the socket of a short connection still exists.
const PROMPT_READS: usize = 10;
/// Interval of reads after those.
const BATCH_INTERVAL: Duration = Duration::from_millis(200);
/// Limits that bound the processor time in a flood.
const MAX_EVENTS_PER_READ: usize = 8000;
const MAX_DENIED_PER_TICK: usize = 5000;

pub(crate) struct Session {
    node: Arc<dyn Node>,
    kernel: Accounting,
    log: Result<Option<PacketLog>, nftables::Error>,
    connections: Connections,
    denials: Denials,
    owners: Owners,
    edges: Edges,
    last_tick: Instant,
}

impl Session {
    pub(crate) fn start(node: Arc<dyn Node>) -> Result<Self, Error> {
        let (last_tick, mut kernel) = (Instant::now(), Accounting::open()?);
        let log = node.denial_log().map(PacketLog::open).transpose();
        let (mut connections, mut edges) = (Connections::new(node.tunnel_port()), Edges::default());
        kernel.list(&mut |entry| connections.listed(entry, &mut edges))?;
        let (denials, owners) = (Denials::default(), Owners::new());
        Ok(Self { node, kernel, log, connections, denials, owners, edges, last_tick })
    }

    /// Reads events until a time.
    pub(crate) fn follow(&mut self, until: Instant) -> Result<(), Error> {
        let mut reads = 0;
        while let Some(left) = until.checked_duration_since(Instant::now()) {
            if reads < PROMPT_READS {
                let timeout = PollTimeout::try_from(left + Duration::from_millis(1));
                let mut sockets = [PollFd::new(self.kernel.as_fd(), PollFlags::POLLIN)];
                // After an interruption, the read finds nothing.
                _ = poll(&mut sockets, timeout.unwrap_or(PollTimeout::ZERO));
            } else {
                std::thread::park_timeout(left.min(BATCH_INTERVAL));
            }
            if let Some(newest) = self.read_events()?.filter(|_| reads < PROMPT_READS) {
                self.connections.find_client(&newest, &mut self.owners);
            }
            reads += 1;
        }
        Ok(())
    }

    /// Returns the newest connection.
    fn read_events(&mut self) -> Result<Option<Tuple>, Error> {
        let Self { kernel, connections, owners, edges, .. } = self;
        let mut newest = None;
        let delivery = kernel.events(MAX_EVENTS_PER_READ, &mut |event| match event {
            EntryEvent::Created(entry) => {
                newest = Some(entry.original);
                connections.created(entry, edges);
            }
            EntryEvent::Destroyed(entry) => connections.destroyed(entry, owners, edges),
        })?;
        if delivery == Delivery::Overrun {
            edges.lose(Loss::Events);
        }
        Ok(newest)
    }

    /// Brings the edges up to date and reports them.
    pub(crate) fn tick(&mut self) -> Result<Report, Error> {
        self.owners.refresh(self.node.pods());
        self.read_events()?;
        let Self { node, kernel, log, connections, denials, owners, edges, last_tick } = self;
        let previous = std::mem::replace(last_tick, Instant::now());
        kernel.look_up(&connections.tick(), &mut |tuple, entry| {
            connections.looked_up(tuple, entry, owners, edges);
        })?;
        if let Ok(Some(log)) = log {
            denials.tick();
            let delivery = log.packets(MAX_DENIED_PER_TICK, &mut |packet| {
                denials.logged(&packet, &**node, owners, edges);
            })?;
            if delivery == Delivery::Overrun {
                edges.lose(Loss::Denials);
            }
        }
        let mut report = edges.tick(*last_tick - previous);
        if let Err(error) = &*log {
            report.warnings.push(format!("denied traffic is not shown: {}", stdx::chain(error)));
        }
        Ok(report)
    }
}
