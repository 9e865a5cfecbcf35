//! The cluster under a drill: its hosts, their roles and zones, its quorum, and the faults that it can undergo.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// Maximum length of a fault.
pub const MAX_DURATION: Duration = Duration::from_secs(600);

/// Kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    /// SIGKILL; the processes start again at the end.
    Kill,
    /// SIGSTOP, and SIGCONT at the end.
    Freeze,
    /// The cluster's packets from and to the host are dropped.
    Cut,
    /// The cluster's packets to the host are dropped; its own still arrive.
    OneWayCut,
    /// SIGTERM; the processes start again once they have exited, whatever the fault's duration.
    Restart,
}

impl FaultKind {
    pub const ALL: [Self; 5] =
        [Self::Kill, Self::Freeze, Self::Cut, Self::OneWayCut, Self::Restart];

    /// Whether it acts on packets instead of processes.
    pub fn is_cut(self) -> bool {
        matches!(self, Self::Cut | Self::OneWayCut)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// Role that one master holds at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    StoreLeader,
    Scheduler,
    Controllers,
    /// Holder of the virtual API address.
    Address,
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// A fault of some hosts at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub kind: FaultKind,
    /// Names of the hosts. In a cut they still reach each other, like the hosts of a zone.
    pub hosts: Vec<String>,
    /// Limits signals to the process that has this role; `None` is all components of the hosts. Cuts ignore it.
    pub role: Option<Role>,
    /// At most [`MAX_DURATION`].
    pub duration: Duration,
}

/// A machine of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// Name of its member of the store, and of its Node.
    pub name: String,
    /// Value of the label `topology.kubernetes.io/zone`.
    pub zone: Option<String>,
    /// Whether it has a member of the store with a vote.
    pub is_voter: bool,
    /// Whether it has a Node.
    pub is_node: bool,
    /// Whether its member serves linearizable reads, its API server is ready and its Node is Ready.
    pub is_healthy: bool,
    /// URL of its own API server.
    pub api_url: Option<String>,
    /// Faults that it can undergo.
    pub faults: Vec<FaultKind>,
}

/// Hosts and roles at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    pub hosts: Vec<Host>,
    /// Name of the host of each role that has a holder.
    pub roles: BTreeMap<Role, String>,
    /// Whether an injected fault has yet to end.
    pub has_fault: bool,
}

impl Topology {
    pub fn host(&self, name: &str) -> Option<&Host> {
        self.hosts.iter().find(|host| host.name == name)
    }

    pub fn holder(&self, role: Role) -> Option<&Host> {
        self.host(self.roles.get(&role)?)
    }

    pub fn voters(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.is_voter)
    }

    /// Number of voters that make a quorum.
    pub fn quorum(&self) -> usize {
        self.voters().count() / 2 + 1
    }

    /// Rejects a fault that is too long, that its hosts can't undergo, or that would cost the quorum.
    pub fn check(&self, fault: &Fault) -> Result<(), TargetError> {
        let refused = |reason| Err(TargetError::Refused(reason));
        if fault.duration > MAX_DURATION {
            return refused(format!("a fault may last {MAX_DURATION:?}, not {:?}", fault.duration));
        }
        if fault.hosts.is_empty() {
            return refused("the fault names no host".to_owned());
        }
        for name in &fault.hosts {
            let Some(host) = self.host(name) else {
                return refused(format!("unknown host {name:?}"));
            };
            if !host.faults.contains(&fault.kind) {
                return refused(format!("{name} does not support the fault {}", fault.kind));
            }
        }
        let (voters, needed) = (self.voters().count(), self.quorum());
        let left = self
            .voters()
            .filter(|host| host.is_healthy && !fault.hosts.contains(&host.name))
            .count();
        if voters > 0 && left < needed {
            return refused(format!(
                "{} of {} would cost the quorum: {left} of {voters} members would be healthy, and {needed} are needed",
                fault.kind,
                fault.hosts.join(", ")
            ));
        }
        Ok(())
    }
}

/// Error of a [`Target`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum TargetError {
    /// Nothing was done: the request is unsafe, invalid or not permitted.
    #[error("{0}")]
    Refused(String),
    /// The request may have taken effect.
    #[error("{0}")]
    Failed(String),
}

/// A cluster that undergoes faults, one at a time.
#[async_trait]
pub trait Target: Send + Sync {
    /// Current hosts and roles. Takes seconds while a host is silent, and may fail during a failover.
    async fn topology(&self) -> Result<Topology, TargetError>;

    /// Reserves the cluster for this drill; refused while another one runs.
    async fn acquire(&self) -> Result<(), TargetError> {
        Ok(())
    }

    /// Starts a fault and returns the moment at which it began. It ends by itself, even if this process is killed.
    async fn inject(&self, fault: &Fault) -> Result<Instant, TargetError>;

    /// Waits until the last fault is over, and ends it early where that is possible. Its hosts recover afterwards.
    async fn heal(&self) -> Result<(), TargetError>;

    /// Ends the reservation, which otherwise expires soon after this process.
    async fn release(&self) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_and_invalid_faults_are_refused() {
        let refusal = |healthy: &[bool], hosts: &[&str], kind, seconds| {
            let host = |(at, is_healthy): (usize, &bool)| Host {
                name: at.to_string(),
                is_voter: true,
                is_healthy: *is_healthy,
                faults: vec![FaultKind::Kill],
                ..Host::default()
            };
            let topology = Topology {
                hosts: healthy.iter().enumerate().map(host).collect(),
                ..Topology::default()
            };
            let hosts = hosts.iter().map(ToString::to_string).collect();
            let fault = Fault { kind, hosts, role: None, duration: Duration::from_secs(seconds) };
            topology.check(&fault).err().map(|error| error.to_string()).unwrap_or_default()
        };
        let kill = |healthy: &[bool], hosts: &[&str]| refusal(healthy, hosts, FaultKind::Kill, 1);
        assert_eq!(kill(&[true; 3], &["0"]), "");
        assert_eq!(kill(&[true; 5], &["0", "1"]), "");
        assert!(kill(&[true], &["0"]).contains("quorum"));
        assert!(kill(&[true; 4], &["0", "1"]).contains("quorum"));
        assert!(kill(&[true, true, false], &["0"]).contains("1 of 3 members"));
        assert!(kill(&[true; 3], &["3"]).contains("unknown host"));
        assert!(kill(&[true; 3], &[]).contains("no host"));
        assert!(refusal(&[true; 3], &["0"], FaultKind::OneWayCut, 1).ends_with("one-way-cut"));
        assert!(refusal(&[true; 3], &["0"], FaultKind::Kill, 601).contains("may last 600s"));
    }
}
