//! Limits on requests in flight: kube-apiserver's `--max-requests-inflight` and `--max-mutating-requests-inflight`.
//! They apply like this with `--enable-priority-and-fairness=false`; otherwise [`flow_control`](crate::flow_control)
//! shares their sum.
//!
//! An authenticated request takes a seat and releases it with its response; without a free seat the response is 429.
//! A quarter of the seats is reserved for nodes, the scheduler and the controllers, so that a client in a hot loop
//! can't keep them from renewing their Leases. As upstream, group `system:masters` is never rejected, and neither
//! health checks nor [long-running requests](RequestInfo::long_running) take seats.
//!
//! In both modes the nodes' Leases have further seats, because requests that wait for a slow webhook or aggregated API
//! server can hold all others.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::identity::{MASTERS, NODES, UserInfo};
use crate::request_info::RequestInfo;

/// Group of the ServiceAccounts in `kube-system`, which controllers and addons run as.
const SYSTEM_ACCOUNTS: &str = "system:serviceaccounts:kube-system";
/// Components that authenticate as users and not as ServiceAccounts.
const COMPONENTS: [&str; 3] =
    ["system:kube-scheduler", "system:kube-controller-manager", "system:kube-proxy"];
/// Paths of health checks.
const PROBES: [&str; 3] = ["healthz", "livez", "readyz"];
/// Seats for the nodes' Leases; requests beyond them compete for the others.
const HEARTBEAT_SEATS: usize = 64;

/// Seats for read-only and mutating requests.
pub(crate) struct Inflight {
    read_only: Option<Seats>,
    mutating: Option<Seats>,
    heartbeats: Arc<Semaphore>,
}

/// Seats of one class of requests.
struct Seats {
    /// Seats for all clients.
    common: Arc<Semaphore>,
    /// Seats reserved for system components.
    system: Arc<Semaphore>,
}

/// Seat of a request in flight, released on drop. Exempt requests hold an empty one.
#[derive(Debug, Default)]
pub(crate) struct Seat {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Inflight {
    /// Sets the limits for read-only and mutating requests; 0 is no limit.
    pub(crate) fn new(read_only: usize, mutating: usize) -> Self {
        Self {
            read_only: Seats::new(read_only),
            mutating: Seats::new(mutating),
            heartbeats: Arc::new(Semaphore::new(HEARTBEAT_SEATS)),
        }
    }

    /// Takes a seat for a node's write of its Lease; `None` for other requests, or without a free one.
    pub(crate) fn admit_heartbeat(&self, user: &UserInfo, info: &RequestInfo) -> Option<Seat> {
        if !is_node_lease(info) || info.reads() || user.node().is_none() {
            return None;
        }
        Some(Seat { _permit: Some(self.heartbeats.clone().try_acquire_owned().ok()?) })
    }

    /// Takes a seat for a request; `None` if the limit is reached.
    pub(crate) fn admit(&self, user: &UserInfo, info: &RequestInfo) -> Option<Seat> {
        if user.is_in(MASTERS) || info.long_running() || is_probe(info) {
            return Some(Seat::default());
        }
        let seats = if info.reads() { &self.read_only } else { &self.mutating };
        let Some(seats) = seats else { return Some(Seat::default()) };
        let take = |seats: &Arc<Semaphore>| seats.clone().try_acquire_owned().ok();
        let own = if is_system(user) { take(&seats.system) } else { None };
        own.or_else(|| take(&seats.common)).map(|permit| Seat { _permit: Some(permit) })
    }
}

impl Seats {
    fn new(limit: usize) -> Option<Self> {
        let limit = limit.min(Semaphore::MAX_PERMITS);
        let system = (limit / 4).max(usize::from(limit > 1));
        let seats = |count| Arc::new(Semaphore::new(count));
        (limit > 0).then(|| Self { common: seats(limit - system), system: seats(system) })
    }
}

/// Whether a user is a node, the scheduler or a controller.
fn is_system(user: &UserInfo) -> bool {
    user.is_in(NODES) || user.is_in(SYSTEM_ACCOUNTS) || COMPONENTS.contains(&user.name.as_str())
}

/// Whether a request is for Leases of nodes.
pub(crate) fn is_node_lease(info: &RequestInfo) -> bool {
    info.namespace == "kube-node-lease"
        && info.group == "coordination.k8s.io"
        && info.resource == "leases"
}

fn is_probe(info: &RequestInfo) -> bool {
    let first = info.path.trim_start_matches('/').split('/').next().unwrap_or_default();
    !info.is_resource && PROBES.contains(&first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Method;

    fn info(method: Method, target: &str) -> RequestInfo {
        let (path, query) = target.split_once('?').map_or((target, None), |(p, q)| (p, Some(q)));
        RequestInfo::parse(&method, path, query)
    }

    #[test]
    fn seats_are_reserved_for_system_components() {
        let inflight = Inflight::new(0, 8);
        let write = info(Method::PUT, "/apis/coordination.k8s.io/v1/namespaces/a/leases/x");
        let alice = UserInfo::new("alice", &[]);
        let taken: Vec<Seat> = std::iter::from_fn(|| inflight.admit(&alice, &write)).collect();
        assert_eq!(taken.len(), 6);
        let node = UserInfo::new("system:node:n", &[NODES]);
        let controller = UserInfo::new("system:serviceaccount:kube-system:x", &[SYSTEM_ACCOUNTS]);
        let seats = [inflight.admit(&node, &write), inflight.admit(&controller, &write)];
        assert!(seats.iter().all(Option::is_some));
        let scheduler = UserInfo::new("system:kube-scheduler", &[]);
        assert!(inflight.admit(&scheduler, &write).is_none(), "all seats are taken");
        assert!(inflight.admit(&UserInfo::new("root", &[MASTERS]), &write).is_some());
        drop(taken);
        assert!(inflight.admit(&scheduler, &write).is_some(), "the common seats are for all");
        assert!(inflight.admit(&alice, &write).is_some());
    }

    #[test]
    fn reads_and_writes_have_separate_limits() {
        let inflight = Inflight::new(1, 1);
        let alice = UserInfo::new("alice", &[]);
        let pods = "/api/v1/namespaces/a/pods";
        let admit = |method, target: &str| inflight.admit(&alice, &info(method, target));
        let read = admit(Method::GET, pods);
        let write = admit(Method::POST, pods);
        assert!(read.is_some() && write.is_some());
        assert!(admit(Method::GET, "/version").is_none() && admit(Method::PUT, pods).is_none());
        for long in ["?watch=1", "/x/log", "/x/exec", "/x/attach", "/x/portforward", "/x/proxy/y"] {
            assert!(admit(Method::GET, &format!("{pods}{long}")).is_some(), "{long}");
        }
        assert!(admit(Method::GET, "/readyz/etcd").is_some());
    }
}
