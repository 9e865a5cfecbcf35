//! Configuration of a member, and the derivation of member and cluster ids.

use std::{path::PathBuf, time::Duration};

use sha1::{Digest, Sha1};
use stdx::{
    serve::Address,
    tls::{Allowed, Limits},
};

use crate::{Environment, Error, Faults, Reserve};

/// Time for a proposal, elections included.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Default time between a leader's heartbeats.
pub const DEFAULT_HEARTBEAT: Duration = Duration::from_millis(50);
/// Default election timeout.
pub const DEFAULT_ELECTION: Duration = Duration::from_millis(500);

/// Configuration of a member.
#[derive(Debug, Clone)]
pub struct Config {
    /// This member's id as a founder, from [`member_id`]. A member that joins gets its id from the cluster.
    pub id: u64,
    /// Human-readable name, unique in the cluster.
    pub name: String,
    /// Directory for this crate's files, created if missing.
    pub data_dir: PathBuf,
    /// Address to listen on for other members.
    pub listen_peer: Address,
    /// More such addresses.
    pub listen_also: Vec<Address>,
    /// URLs at which other members connect to this one.
    pub peer_urls: Vec<String>,
    /// Members of a new cluster; or members that a joining member can ask for its id, itself
    /// included.
    pub initial: Vec<Member>,
    pub state: Initial,
    /// Certificates for connections between members; `None` is plain text.
    pub tls: Option<PeerTls>,
    /// Time between heartbeats.
    pub heartbeat: Duration,
    /// Election timeout: an election against a leader that is reachable but silent begins after
    /// this time at the earliest. It grows on long links and slow machines.
    ///
    /// A leader whose process or host is down is replaced earlier, see
    /// [`failure_detection`](crate::failure_detection). A value other than [`DEFAULT_ELECTION`] is
    /// also the minimum silence before a host counts as down.
    pub election: Duration,
    /// Distinguishes this cluster from others with the same addresses.
    pub cluster_token: String,
    /// Log entries kept behind the durable state for members that lag. In production at least
    /// 10,000.
    pub keep_entries: u64,
    /// Removes all other members from the cluster at the start: for the last survivor of a lost
    /// majority. Ignored if the last start had it too, or while the cluster can work.
    pub force_new_cluster: bool,
    /// Space for the log on a full disk.
    pub reserve: Reserve,
    /// Fault injection for tests.
    pub faults: Faults,
    /// Network and disk, replaceable by a simulation.
    pub environment: Environment,
}

impl Config {
    /// A member of a new cluster, with default times and without TLS.
    pub fn new(id: u64, name: &str, data_dir: PathBuf, listen_peer: impl Into<Address>) -> Self {
        Self {
            id,
            name: name.to_owned(),
            data_dir,
            listen_peer: listen_peer.into(),
            listen_also: Vec::new(),
            peer_urls: Vec::new(),
            initial: Vec::new(),
            state: Initial::New,
            tls: None,
            heartbeat: DEFAULT_HEARTBEAT,
            election: DEFAULT_ELECTION,
            cluster_token: String::new(),
            keep_entries: DEFAULT_KEEP_ENTRIES,
            force_new_cluster: false,
            reserve: Reserve::default(),
            faults: Faults::default(),
            environment: Environment::default(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.election < self.heartbeat * 3 {
            return Err(Error::Config(format!(
                "the election timeout ({:?}) must be at least three heartbeats ({:?})",
                self.election, self.heartbeat
            )));
        }
        if self.state == Initial::New && !self.initial.iter().any(|m| m.id == self.id) {
            return Err(Error::Config(format!(
                "member {:x} ({}) is not among the initial members",
                self.id, self.name
            )));
        }
        for (at, member) in self.initial.iter().enumerate() {
            if member.peer_urls.is_empty() {
                return Err(Error::Config(format!("member {} has no peer URL", member.name)));
            }
            if self.initial[..at].iter().any(|other| other.id == member.id) {
                return Err(Error::Config(format!("member {} is named twice", member.name)));
            }
        }
        Ok(())
    }
}

/// Default of [`Config::keep_entries`].
pub const DEFAULT_KEEP_ENTRIES: u64 = 10_000;

/// First start of a member, with an empty data directory, as etcd's `--initial-cluster-state`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Initial {
    /// Forms a new cluster with the other initial members.
    New,
    /// Joins a cluster, once it has added this member.
    Existing,
}

/// Certificate files for connections between members.
#[derive(Debug, Clone, Default)]
pub struct PeerTls {
    /// Certificate authority of all members. Without one, members need no client certificate, and
    /// trust only servers with their own certificate.
    pub ca: Option<PathBuf>,
    /// This member's certificate, for both sides of a connection.
    pub cert: PathBuf,
    /// Private key of `cert`.
    pub key: PathBuf,
    /// Certificate and key for outgoing connections, if they differ.
    pub client: Option<(PathBuf, PathBuf)>,
    /// Certificate revocation list.
    pub crl: Option<PathBuf>,
    /// Names that are accepted in members' certificates.
    pub allowed: Allowed,
    /// Whether a certificate with host names or addresses must name the address from which its peer connects.
    pub verifies_address: bool,
    /// TLS versions and cipher suites of the listener. `crl` and `allowed` replace its other fields.
    pub limits: Limits,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct Member {
    /// Never reused: a member that lost its data must be removed and added again.
    pub id: u64,
    /// Human-readable name; empty until a joining member has started.
    pub name: String,
    /// URLs at which other members connect to it.
    pub peer_urls: Vec<String>,
    /// Whether the member has no vote until an operator promotes it. Other new members get their
    /// vote once they have caught up.
    pub learner: bool,
}

/// Derives a founding member's id from its URLs and the cluster's token, like etcd. Never 0.
pub fn member_id(peer_urls: &[String], token: &str) -> u64 {
    let mut urls: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    urls.sort_unstable();
    let mut hash = Sha1::new();
    urls.iter().for_each(|url| hash.update(url));
    hash.update(token);
    first_u64(hash)
}

/// Derives a cluster's id from the ids of its first members, like etcd. Never 0.
pub fn cluster_id(members: &[Member]) -> u64 {
    let mut ids: Vec<u64> = members.iter().map(|m| m.id).collect();
    ids.sort_unstable();
    let mut hash = Sha1::new();
    ids.iter().for_each(|id| hash.update(id.to_be_bytes()));
    first_u64(hash)
}

fn first_u64(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    let mut bytes = [0u8; 8];
    bytes.copy_from_slice(&digest[..8]);
    u64::from_be_bytes(bytes).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_equal_those_of_etcd() {
        // From an etcd with default flags.
        let urls = vec!["http://localhost:2380".to_owned()];
        let id = member_id(&urls, "etcd-cluster");
        assert_eq!(id, 0x8e9e_05c5_2164_694d);
        assert_eq!(cluster_id(&[Member { id, ..Member::default() }]), 0xcdf8_1819_4e3a_8c32);
    }

    #[test]
    fn a_member_id_does_not_depend_on_the_order_of_urls() {
        let (a, b) = ("http://a:1".to_owned(), "http://b:1".to_owned());
        let one_way = member_id(&[a.clone(), b.clone()], "t");
        assert_eq!(one_way, member_id(&[b, a.clone()], "t"));
        assert_ne!(one_way, member_id(&[a], "t"));
    }
}
