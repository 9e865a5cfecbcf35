//! Configuration of a store member. The binary parses etcd's flags into it.

use std::{path::PathBuf, time::Duration};

use consensus::{Environment, Faults, Initial, Member, PeerTls, Reserve};
use stdx::tls::{Limits, ServerTls};

use crate::{Address, AutoCompaction, CorsConfig, Listen};

/// Default limit of a request in bytes.
pub const DEFAULT_MAX_REQUEST_BYTES: usize = 3 << 19;
/// Default limit of operations in a transaction.
pub const DEFAULT_MAX_TXN_OPS: usize = 128;
/// Default database quota in bytes.
const DEFAULT_QUOTA_BYTES: i64 = 2 << 30;
/// Default interval of progress notifications on idle watches.
const DEFAULT_PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
/// Default memory for recent events, from which watches catch up.
const DEFAULT_RING_BYTES: usize = 8 << 20;
/// Default memory for cached values.
const DEFAULT_CACHE_BYTES: usize = 64 << 20;
/// Default memory budget of large reads.
pub const DEFAULT_RANGE_BYTES: usize = 256 << 20;

/// etcd's default election timeout, from which clients know the shortest lease.
const ETCD_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Default token type.
pub const DEFAULT_AUTH_TOKEN: &str = "simple";
/// Default lifetime of an unused simple token.
pub const DEFAULT_AUTH_TOKEN_TTL: Duration = Duration::from_secs(300);
/// Default duration from which a gRPC call is logged as slow.
const DEFAULT_SLOW_CALL: Duration = Duration::from_millis(300);
/// Default duration from which applying a group of entries is logged as slow.
const DEFAULT_SLOW_APPLY: Duration = Duration::from_millis(100);
/// Default limit of learners in the cluster.
pub const DEFAULT_MAX_LEARNERS: usize = 1;
/// Default bcrypt cost of password hashes.
pub const DEFAULT_BCRYPT_COST: u32 = 10;

/// Configuration of a store member.
#[derive(Debug, Clone)]
pub struct Config {
    /// Human-readable name, unique in the cluster.
    pub name: String,
    /// Data directory of this member; created if missing.
    pub data_dir: PathBuf,
    /// Address to listen on for peers.
    pub listen_peer: Address,
    /// Further addresses to listen on for peers.
    pub listen_peer_also: Vec<Address>,
    /// URLs that this member advertises to its peers.
    pub peer_urls: Vec<String>,
    /// TLS between members; `None` is plain text.
    pub peer_tls: Option<PeerTls>,
    /// Names and peer URLs of the initial members, this one included.
    pub initial: Vec<(String, Vec<String>)>,
    /// Whether the first start forms a new cluster or joins an existing one.
    pub state: Initial,
    /// Cluster token: distinguishes clusters with the same addresses.
    pub token: String,
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// Election timeout: shortest silence after which a follower starts an election.
    pub election: Duration,
    /// Log entries that are kept for slow followers.
    pub keep_entries: u64,
    /// Addresses that serve the etcd API.
    pub listen_client: Vec<Listen>,
    /// URLs that this member advertises to clients.
    pub client_urls: Vec<String>,
    /// TLS for clients; `None` is plain text.
    pub client_tls: Option<ServerTls>,
    /// Restrictions of client TLS: versions, ciphers, revocation list, allowed names.
    pub client_tls_limits: Limits,
    /// Database quota in bytes; 0 is the default, a negative number is no quota.
    pub quota_bytes: i64,
    /// Limit of a request in bytes.
    pub max_request_bytes: usize,
    /// Limit of operations in a transaction.
    pub max_txn_ops: usize,
    /// Whether all transactions that write have the limits of [`Handle::bulk_txn`](crate::Handle::bulk_txn).
    pub bulk_txns: bool,
    /// Interval of progress notifications on idle watches.
    pub progress_interval: Duration,
    /// Memory for recent events, from which watches catch up.
    pub ring_bytes: usize,
    /// Memory for cached values.
    pub cache_bytes: usize,
    /// [Memory budget](crate::memory_budget) of large reads.
    pub range_bytes: usize,
    /// Longest wait of a read for its part of the budget.
    pub range_timeout: Duration,
    /// Token type, as etcd's `--auth-token`: `simple`, or `jwt` with its options.
    pub auth_token: String,
    /// Lifetime of an unused simple token.
    pub auth_token_ttl: Duration,
    /// bcrypt cost of password hashes, 4 to 31.
    pub bcrypt_cost: u32,
    pub auto_compaction: AutoCompaction,
    /// Whether the cluster recovers from [full disks](crate::disk_space) by itself; etcd leaves
    /// that to an operator.
    pub auto_disarm: bool,
    /// Interval of lease checkpoints; `None` is never.
    pub lease_checkpoints: Option<Duration>,
    /// Whether this member drops all others from the cluster and continues alone with its data.
    pub force_new_cluster: bool,
    /// Whether to compare all data with the other members before serving requests.
    pub initial_corrupt_check: bool,
    /// Interval at which the leader compares all members' data; `None` is never.
    pub corrupt_check_time: Option<Duration>,
    /// Interval at which the leader compares all members' compacted revisions; `None` is never.
    pub compact_hash_check: Option<Duration>,
    /// Limit of learners in the cluster.
    pub max_learners: usize,
    /// Whether to reject membership changes that could cost the majority, as etcd's
    /// `--strict-reconfig-check`.
    pub strict_reconfig_check: bool,
    /// gRPC calls that take longer are logged.
    pub slow_call: Duration,
    /// Groups of log entries that take longer to apply are logged.
    pub slow_apply: Duration,
    /// Whether client certificates name users.
    pub client_cert_auth: bool,
    pub cors: CorsConfig,
    /// Whether the API is also served as JSON.
    pub grpc_gateway: bool,
    /// Bytes that must stay free on the disk; `None` is 64 MiB, or an eighth of a small disk.
    pub min_free_bytes: Option<u64>,
    /// Space reserved for the log on a full disk. A member creates it when it starts, except in a
    /// simulation.
    pub reserve: Reserve,
    /// Faults that tests inject into the log's disk.
    pub faults: Faults,
    /// Network and log disk of a simulation.
    pub environment: Environment,
}

impl Config {
    /// A single-member cluster with default times and limits and no TLS, which serves no network
    /// clients.
    pub fn new(name: &str, data_dir: PathBuf, listen_peer: impl Into<Address>) -> Self {
        let listen_peer = listen_peer.into();
        let scheme = if matches!(listen_peer, Address::Tcp(_)) { "http" } else { "unix" };
        let peer_urls = vec![format!("{scheme}://{listen_peer}")];
        Self {
            name: name.to_owned(),
            data_dir,
            listen_peer,
            listen_peer_also: Vec::new(),
            initial: vec![(name.to_owned(), peer_urls.clone())],
            peer_urls,
            peer_tls: None,
            state: Initial::New,
            token: "etcd-cluster".to_owned(),
            heartbeat: consensus::DEFAULT_HEARTBEAT,
            election: consensus::DEFAULT_ELECTION,
            keep_entries: consensus::DEFAULT_KEEP_ENTRIES,
            listen_client: Vec::new(),
            client_urls: Vec::new(),
            client_tls: None,
            client_tls_limits: Limits::default(),
            quota_bytes: 0,
            max_request_bytes: DEFAULT_MAX_REQUEST_BYTES,
            max_txn_ops: DEFAULT_MAX_TXN_OPS,
            bulk_txns: false,
            progress_interval: DEFAULT_PROGRESS_INTERVAL,
            ring_bytes: DEFAULT_RING_BYTES,
            cache_bytes: DEFAULT_CACHE_BYTES,
            range_bytes: DEFAULT_RANGE_BYTES,
            range_timeout: consensus::PROPOSE_TIMEOUT,
            auth_token: DEFAULT_AUTH_TOKEN.to_owned(),
            auth_token_ttl: DEFAULT_AUTH_TOKEN_TTL,
            bcrypt_cost: DEFAULT_BCRYPT_COST,
            auto_compaction: AutoCompaction::Off,
            auto_disarm: false,
            lease_checkpoints: None,
            force_new_cluster: false,
            initial_corrupt_check: false,
            corrupt_check_time: None,
            compact_hash_check: None,
            max_learners: DEFAULT_MAX_LEARNERS,
            strict_reconfig_check: true,
            slow_call: DEFAULT_SLOW_CALL,
            slow_apply: DEFAULT_SLOW_APPLY,
            client_cert_auth: false,
            cors: CorsConfig::default(),
            grpc_gateway: true,
            min_free_bytes: None,
            reserve: Reserve::default(),
            faults: Faults::default(),
            environment: Environment::default(),
        }
    }

    pub fn id(&self) -> u64 {
        consensus::member_id(&self.peer_urls, &self.token)
    }

    /// Shortest lease in seconds: as in etcd, one and a half election timeouts. Clients see this
    /// number, so it comes from etcd's default election timeout unless one is configured.
    pub(crate) fn min_ttl(&self) -> i64 {
        let is_default = self.election == consensus::DEFAULT_ELECTION;
        let election = if is_default { ETCD_ELECTION_TIMEOUT } else { self.election };
        let millis = election.as_millis() * 3 / 2;
        i64::try_from(millis.div_ceil(1000)).unwrap_or(i64::MAX).max(1)
    }

    /// Database quota in bytes; `None` is no quota.
    pub(crate) fn quota(&self) -> Option<i64> {
        match self.quota_bytes {
            0 => Some(DEFAULT_QUOTA_BYTES),
            bytes if bytes < 0 => None,
            bytes => Some(bytes),
        }
    }

    pub(crate) fn consensus(&self) -> consensus::Config {
        let member = |(name, urls): &(String, Vec<String>)| Member {
            id: consensus::member_id(urls, &self.token),
            name: name.clone(),
            peer_urls: urls.clone(),
            learner: false,
        };
        let dir = self.data_dir.join("raft");
        consensus::Config {
            peer_urls: self.peer_urls.clone(),
            initial: self.initial.iter().map(member).collect(),
            state: self.state,
            tls: self.peer_tls.clone(),
            heartbeat: self.heartbeat,
            election: self.election,
            cluster_token: self.token.clone(),
            keep_entries: self.keep_entries,
            force_new_cluster: self.force_new_cluster,
            reserve: self.reserve.clone(),
            listen_also: self.listen_peer_also.clone(),
            faults: self.faults.clone(),
            environment: self.environment.clone(),
            ..consensus::Config::new(self.id(), &self.name, dir, self.listen_peer.clone())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_ttl_is_that_of_etcd() {
        let address = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = Config::new("m", PathBuf::new(), address);
        assert_eq!(config.min_ttl(), 2);
        for (millis, least) in [(300, 1), (1000, 2), (5000, 8)] {
            config.election = Duration::from_millis(millis);
            assert_eq!(config.min_ttl(), least, "{millis}");
        }
    }
}
