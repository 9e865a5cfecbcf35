//! Attributes local addresses and sockets to Pods, containers and processes.
//!
//! The local end of a tuple is always its source. Scans of `/proc` are the expensive part and have a budget, beyond which
//! processes stay unknown.

use crate::node::Pod;
use crate::processes::Scan;
use crate::sockets::{Lookup, Sockets};
use flows_api::report::Owner;
use nftables::Tuple;
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// [Cost](Scan::cost) of scans per tick, for all Pods and again for the host.
const BUDGET_PER_TICK: i64 = 600;
const MAX_BUDGET: i64 = 10_000;
/// Part of the budget that samples leave to listeners and lasting connections.
const RESERVED_BUDGET: i64 = 8000;
/// Ticks for which an ended Pod keeps its address, until its last connections are counted.
const ENDED_POD_TICKS: u32 = 4;
const HOST_ADDRESS_TICKS: u32 = 5;

/// The network namespace of a Pod or of the host.
#[derive(Default)]
struct Scope {
    pods: Vec<Pod>,
    /// Owner as far as the address tells.
    owner: Arc<Owner>,
    sockets: Option<Sockets>,
    /// Result of the last scan.
    inodes: HashMap<u32, Arc<Owner>>,
    /// Whether a lookup has caused a scan in this tick.
    is_scanned: bool,
    /// Whether no lookup has caused a scan of this Pod yet.
    is_fresh: bool,
    missed_ticks: u32,
}

pub(crate) struct Owners {
    pods: HashMap<IpAddr, Scope>,
    pods_budget: i64,
    host: Scope,
    host_budget: i64,
    host_addresses: HashSet<IpAddr>,
    /// Cache for one tick, by protocol and address.
    listeners: HashMap<(u8, SocketAddr), Option<Arc<Owner>>>,
    ticks: u32,
}

impl Owners {
    pub(crate) fn new() -> Self {
        Self {
            pods: HashMap::new(),
            pods_budget: MAX_BUDGET,
            host: Scope { sockets: Sockets::open(None).ok(), ..Scope::default() },
            host_budget: MAX_BUDGET,
            host_addresses: HashSet::new(),
            listeners: HashMap::new(),
            ticks: 0,
        }
    }

    /// Begins a tick.
    pub(crate) fn refresh(&mut self, pods: Vec<Pod>) {
        if self.ticks.is_multiple_of(HOST_ADDRESS_TICKS) {
            self.host_addresses = host_addresses();
        }
        self.ticks += 1;
        self.listeners.clear();
        for budget in [&mut self.pods_budget, &mut self.host_budget] {
            *budget = MAX_BUDGET.min(*budget + BUDGET_PER_TICK);
        }
        let (on_host, others): (Vec<_>, Vec<_>) =
            pods.into_iter().partition(|pod| pod.netns.is_none());
        // A new container's sockets may have been taken for the host's.
        if on_host.iter().any(|pod| !self.host.pods.contains(pod)) {
            self.host.inodes.clear();
        }
        (self.host.pods, self.host.is_scanned) = (on_host, false);
        self.pods.retain(|_, scope| {
            (scope.missed_ticks, scope.is_scanned) = (scope.missed_ticks + 1, false);
            scope.missed_ticks <= ENDED_POD_TICKS
        });
        for pod in &others {
            for address in &pod.addresses {
                match self.pods.get_mut(address).filter(|scope| scope.pods.contains(pod)) {
                    Some(scope) => scope.missed_ticks = 0,
                    None => drop(self.pods.insert(*address, Scope::of(pod))),
                }
            }
        }
    }

    /// Scope of a local address, with its budget.
    fn scope(&mut self, address: IpAddr) -> Option<(&mut Scope, &mut i64)> {
        match self.pods.get_mut(&address) {
            Some(scope) => Some((scope, &mut self.pods_budget)),
            None => self
                .host_addresses
                .contains(&address)
                .then_some((&mut self.host, &mut self.host_budget)),
        }
    }

    /// Owner of an address, if that is local.
    pub(crate) fn of_address(&mut self, address: IpAddr) -> Option<Arc<Owner>> {
        Some(self.scope(address)?.0.owner.clone())
    }

    pub(crate) fn socket(&mut self, tuple: &Tuple) -> Lookup {
        let sockets = self.scope(tuple.source.ip()).and_then(|(scope, _)| scope.sockets.as_ref());
        sockets.map_or(Lookup::Unknown, |sockets| sockets.find(tuple))
    }

    /// The socket that would get a new connection.
    pub(crate) fn listener(&mut self, tuple: &Tuple) -> Lookup {
        self.socket(&Tuple { destination: (tuple.destination.ip(), 0).into(), ..*tuple })
    }

    /// Owner of a connection's socket, while that is open.
    pub(crate) fn connected(&mut self, tuple: &Tuple) -> Option<Arc<Owner>> {
        let Lookup::Found { inode: inode @ 1.., .. } = self.socket(tuple) else { return None };
        self.of_inode(tuple.source.ip(), inode)
    }

    /// Like [`Self::connected`] for a socket that is newer than any scan, if the budget has room.
    pub(crate) fn sample(&mut self, tuple: &Tuple) -> Option<Arc<Owner>> {
        let Lookup::Found { inode: inode @ 1.., .. } = self.socket(tuple) else { return None };
        let (scope, budget) = self.scope(tuple.source.ip())?;
        if *budget > RESERVED_BUDGET && !scope.inodes.contains_key(&inode) {
            *budget -= scope.scan();
        }
        scope.inodes.get(&inode).cloned()
    }

    /// Owner of the [listener](Self::listener).
    pub(crate) fn listening(&mut self, tuple: &Tuple) -> Option<Arc<Owner>> {
        if let Some(known) = self.listeners.get(&(tuple.protocol, tuple.source)) {
            return known.clone();
        }
        let owner = match self.listener(tuple) {
            Lookup::Listening { inode } | Lookup::Found { inode, .. } => {
                self.of_inode(tuple.source.ip(), inode)
            }
            Lookup::Missing | Lookup::Unknown => return None,
        };
        self.listeners.insert((tuple.protocol, tuple.source), owner.clone());
        owner
    }

    fn of_inode(&mut self, address: IpAddr, inode: u32) -> Option<Arc<Owner>> {
        let (scope, budget) = self.scope(address)?;
        // The first scan is free: at the start of a session, all Pods need one.
        let is_first = scope.is_fresh;
        if (is_first || *budget > 0) && !scope.is_scanned && !scope.inodes.contains_key(&inode) {
            let cost = scope.scan();
            *budget -= if is_first { 0 } else { cost };
            (scope.is_scanned, scope.is_fresh) = (true, false);
        }
        scope.inodes.get(&inode).cloned()
    }
}

impl Scope {
    fn of(pod: &Pod) -> Self {
        let owner = Owner {
            pod: Some(pod.name.clone()),
            container: pod.sole_container.clone(),
            process: None,
        };
        let sockets = Sockets::open(pod.netns.as_deref());
        let sockets = sockets.inspect_err(
            |error| tracing::debug!(pod = pod.name.name, %error, "sockets of pod not read"),
        );
        Self {
            pods: vec![pod.clone()],
            owner: Arc::new(owner),
            sockets: sockets.ok(),
            is_fresh: true,
            ..Self::default()
        }
    }

    /// Returns the cost.
    fn scan(&mut self) -> i64 {
        let mut scan = Scan::default();
        self.pods.iter().for_each(|pod| scan.pod(pod));
        if self.owner.pod.is_none() {
            scan.host();
        }
        self.inodes = scan.owners;
        scan.cost
    }
}

fn host_addresses() -> HashSet<IpAddr> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|one| one.address);
    let addresses = all.filter_map(|one| match one.as_sockaddr_in() {
        Some(v4) => Some(IpAddr::from(v4.ip())),
        None => Some(one.as_sockaddr_in6()?.ip().into()),
    });
    addresses.collect()
}
