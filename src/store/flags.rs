//! Flags of a store member with etcd's names, defaults and environment variables, and their conversion to its
//! configuration.

use anyhow::{Context, Result, bail};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use store::{Listen, Serves};
use url::Url;

use super::{duration, initial_cluster, listen_url::ListenUrl, switch::switch, tls::TlsFlags};

/// Flags of a store member; names are etcd's.
#[derive(Debug, Clone, clap::Args)]
#[allow(clippy::duplicated_attributes, reason = "two arguments are changed alike")]
#[command(
    next_help_heading = "Store",
    mut_arg("force_new_cluster", switch),
    mut_arg("initial_corrupt_check", switch),
    mut_arg("strict_reconfig_check", switch_on),
    mut_arg("enable_grpc_gateway", switch_on)
)]
pub(crate) struct StoreFlags {
    /// Name of this member, unique in the cluster.
    #[arg(long, env = "ETCD_NAME", default_value = "default")]
    pub name: String,
    /// Data directory [default: NAME.etcd for trireme store, else /var/lib/trireme].
    #[arg(long, env = "ETCD_DATA_DIR", hide_default_value = true)]
    pub data_dir: Option<PathBuf>,
    /// URLs to listen on for client traffic: http, https, unix or unixs.
    #[arg(
        long,
        env = "ETCD_LISTEN_CLIENT_URLS",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:2379"
    )]
    listen_client_urls: Vec<ListenUrl>,
    /// URLs to listen on for HTTP and JSON client traffic only; --listen-client-urls then serve only gRPC.
    #[arg(long, env = "ETCD_LISTEN_CLIENT_HTTP_URLS", value_delimiter = ',')]
    listen_client_http_urls: Vec<ListenUrl>,
    /// Additional URLs to listen on for /metrics and /health.
    #[arg(long, env = "ETCD_LISTEN_METRICS_URLS", value_delimiter = ',')]
    listen_metrics_urls: Vec<ListenUrl>,
    /// Client URLs to advertise to the cluster [default: --listen-client-urls].
    #[arg(long, env = "ETCD_ADVERTISE_CLIENT_URLS", value_delimiter = ',')]
    advertise_client_urls: Vec<ListenUrl>,
    /// URLs to listen on for peer traffic.
    #[arg(
        long,
        env = "ETCD_LISTEN_PEER_URLS",
        value_delimiter = ',',
        default_value = "http://127.0.0.1:2380"
    )]
    listen_peer_urls: Vec<ListenUrl>,
    /// Peer URLs to advertise to the cluster [default: --listen-peer-urls].
    #[arg(long, env = "ETCD_INITIAL_ADVERTISE_PEER_URLS", value_delimiter = ',')]
    initial_advertise_peer_urls: Vec<ListenUrl>,
    /// Initial cluster configuration for bootstrapping: name=peer-url,name=peer-url,…
    #[arg(long, env = "ETCD_INITIAL_CLUSTER")]
    initial_cluster: Option<String>,
    /// Initial cluster state: new when bootstrapping a cluster, existing when joining one.
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_STATE", default_value = "new")]
    initial_cluster_state: String,
    /// Cluster token for bootstrapping, which keeps members of other clusters out.
    #[arg(long, env = "ETCD_INITIAL_CLUSTER_TOKEN", default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Heartbeat interval in milliseconds.
    #[arg(long, env = "ETCD_HEARTBEAT_INTERVAL")]
    heartbeat_interval: Option<u64>,
    /// Election timeout in milliseconds.
    #[arg(long, env = "ETCD_ELECTION_TIMEOUT")]
    election_timeout: Option<u64>,
    /// Number of log entries to keep after a snapshot for slow followers.
    #[arg(long, env = "ETCD_SNAPSHOT_CATCHUP_ENTRIES")]
    snapshot_catchup_entries: Option<u64>,
    /// Storage size quota in bytes, above which writes are rejected and a NOSPACE alarm is raised; 0 is 2 GiB.
    #[arg(
        long,
        env = "ETCD_QUOTA_BACKEND_BYTES",
        default_value_t = 0,
        allow_negative_numbers = true
    )]
    quota_backend_bytes: i64,
    /// Maximum number of learners.
    #[arg(long, env = "ETCD_MAX_LEARNERS", default_value_t = store::DEFAULT_MAX_LEARNERS)]
    max_learners: usize,
    /// Reject membership changes that would cause quorum loss. Members must have been connected for five seconds.
    #[arg(long, env = "ETCD_STRICT_RECONFIG_CHECK")]
    strict_reconfig_check: bool,
    /// Maximum number of operations in a transaction.
    #[arg(long, env = "ETCD_MAX_TXN_OPS", default_value_t = store::DEFAULT_MAX_TXN_OPS)]
    max_txn_ops: usize,
    /// Maximum client request size in bytes.
    #[arg(long, env = "ETCD_MAX_REQUEST_BYTES", default_value_t = store::DEFAULT_MAX_REQUEST_BYTES)]
    max_request_bytes: usize,
    /// Memory budget in bytes for concurrent responses to large range requests; further ones wait.
    #[arg(long, env = "ETCD_RANGE_MEMORY_BYTES", default_value_t = store::DEFAULT_RANGE_BYTES)]
    range_memory_bytes: usize,
    /// Interpretation of --auto-compaction-retention: periodic (duration) or revision (number of revisions).
    #[arg(long, env = "ETCD_AUTO_COMPACTION_MODE", default_value = "periodic")]
    auto_compaction_mode: String,
    /// History to keep on auto compaction: hours, a duration such as 5m, or a number of revisions; 0 disables it
    /// [default: 5m under an API server, else 0].
    #[arg(long, env = "ETCD_AUTO_COMPACTION_RETENTION")]
    pub auto_compaction_retention: Option<String>,
    /// Interval of progress notifications on idle watches that request them.
    #[arg(
        long,
        env = "ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL",
        default_value = "10m",
        value_parser = duration::parse
    )]
    watch_progress_notify_interval: Duration,
    /// Restart as a new one-member cluster with the existing data, after permanent loss of the quorum.
    #[arg(long, env = "ETCD_FORCE_NEW_CLUSTER")]
    force_new_cluster: bool,
    /// Compare data with the other members before serving client or peer traffic.
    #[arg(long, env = "ETCD_INITIAL_CORRUPT_CHECK")]
    initial_corrupt_check: bool,
    /// Interval of data corruption checks across all members; 0s disables them.
    #[arg(
        long,
        env = "ETCD_CORRUPT_CHECK_TIME",
        default_value = "0s",
        value_parser = duration::parse
    )]
    corrupt_check_time: Duration,
    /// Interval of compaction hash checks across members, with feature gate CompactHashCheck.
    #[arg(
        long,
        env = "ETCD_COMPACT_HASH_CHECK_TIME",
        default_value = "1m",
        value_parser = duration::parse
    )]
    compact_hash_check_time: Duration,
    /// Log a warning for requests that take longer.
    #[arg(
        long,
        env = "ETCD_WARNING_UNARY_REQUEST_DURATION",
        default_value = "300ms",
        value_parser = duration::parse
    )]
    warning_unary_request_duration: Duration,
    /// Log a warning for log entries that take longer to apply.
    #[arg(
        long,
        env = "ETCD_WARNING_APPLY_DURATION",
        default_value = "100ms",
        value_parser = duration::parse
    )]
    warning_apply_duration: Duration,
    /// Authentication token type: simple, or jwt with its options.
    #[arg(long, env = "ETCD_AUTH_TOKEN", default_value = store::DEFAULT_AUTH_TOKEN)]
    auth_token: String,
    /// Time to live of an unused simple token in seconds.
    #[arg(
        long,
        env = "ETCD_AUTH_TOKEN_TTL",
        default_value_t = store::DEFAULT_AUTH_TOKEN_TTL.as_secs()
    )]
    auth_token_ttl: u64,
    /// Cost of the bcrypt password hash, 4 to 31.
    #[arg(long, env = "ETCD_BCRYPT_COST", default_value_t = store::DEFAULT_BCRYPT_COST)]
    bcrypt_cost: u32,
    /// Serve the API as JSON, too.
    #[arg(long, env = "ETCD_ENABLE_GRPC_GATEWAY")]
    enable_grpc_gateway: bool,
    /// Allowed CORS origins of HTTP and JSON requests.
    #[arg(long, env = "ETCD_CORS", value_delimiter = ',', default_value = "*")]
    cors: Vec<String>,
    /// Host names accepted in HTTP and JSON requests without TLS.
    #[arg(long, env = "ETCD_HOST_WHITELIST", value_delimiter = ',', default_value = "*")]
    host_whitelist: Vec<String>,
    /// Feature gates: Name=true,Name=false.
    #[arg(long, env = "ETCD_FEATURE_GATES", value_delimiter = ',')]
    pub feature_gates: Vec<String>,
    /// Logger; only zap, as in etcd.
    #[arg(long, env = "ETCD_LOGGER", default_value = "zap", hide = true)]
    logger: String,
    /// Log level: debug, info, warn, error, panic or fatal.
    #[arg(long, env = "ETCD_LOG_LEVEL", hide = true)]
    log_level: Option<String>,
    #[command(flatten)]
    tls: TlsFlags,
}

/// A boolean flag that defaults to true.
pub(super) fn switch_on(arg: clap::Arg) -> clap::Arg {
    switch(arg).default_value("true")
}

/// etcd's feature gates that have an effect.
const FEATURE_GATES: &[&str] =
    &["AllAlpha", "CompactHashCheck", "InitialCorruptCheck", "LeaseCheckpoint"];
/// Feature gates that concern only etcd's implementation.
const IGNORED_GATES: &[&str] = &[
    "AllBeta",
    "FastLeaseKeepAlive",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
];
/// Default interval of progress notifications.
const DEFAULT_PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
/// Minimum interval of progress notifications.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// Interval of lease checkpoints, if enabled.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);

impl StoreFlags {
    /// Whether client URLs use https without a configured certificate. False with https peers: their
    /// certificates must come from a shared authority.
    pub(crate) fn needs_certificates(&self) -> bool {
        let is_secure = |urls: &[ListenUrl]| urls.iter().any(ListenUrl::is_secure);
        is_secure(&self.listen_client_urls)
            && !is_secure(&self.listen_peer_urls)
            && !self.tls.has_certificate()
    }

    /// Address of another member in `--initial-cluster`.
    pub(crate) fn other_member(&self) -> Result<Option<IpAddr>> {
        let members = initial_cluster::parse(self.initial_cluster.as_deref().unwrap_or_default())?;
        let others = members.iter().filter(|(name, _)| *name != self.name);
        let urls = others.flat_map(|(_, urls)| urls).filter_map(|url| Url::parse(url).ok());
        let mut addresses =
            urls.filter_map(|url| url.host_str()?.trim_matches(['[', ']']).parse().ok());
        Ok(addresses.next())
    }

    /// Uses the certificates of a master's directory unless flags name others.
    pub(crate) fn with_certificates(mut self, dir: &Path) -> Self {
        if self.client_urls().any(ListenUrl::is_secure) {
            self.tls.fill_client(&dir.join("etcd"));
        }
        if self.listen_peer_urls.iter().any(ListenUrl::is_secure) {
            self.tls.fill_peer(&dir.join("etcd"));
        }
        self
    }

    fn client_urls(&self) -> impl Iterator<Item = &ListenUrl> {
        self.listen_client_urls
            .iter()
            .chain(&self.listen_client_http_urls)
            .chain(&self.listen_metrics_urls)
    }

    /// Log filter from `--log-level`, if given.
    pub(crate) fn log_filter(&self) -> Option<String> {
        let level = self.log_level.as_deref()?;
        Some(match level {
            "panic" | "fatal" => "error".to_owned(),
            level => level.to_owned(),
        })
    }

    /// Applies the thresholds of slow-request warnings.
    fn apply_warning_thresholds(&self, config: &mut store::Config) {
        config.slow_call = self.warning_unary_request_duration;
        config.slow_apply = self.warning_apply_duration;
    }

    /// Applies the data corruption checks.
    fn apply_corruption_checks(&self, config: &mut store::Config) {
        config.initial_corrupt_check =
            self.initial_corrupt_check || self.feature("InitialCorruptCheck");
        config.corrupt_check_time =
            (!self.corrupt_check_time.is_zero()).then_some(self.corrupt_check_time);
        config.compact_hash_check =
            self.feature("CompactHashCheck").then_some(self.compact_hash_check_time);
    }

    /// Configuration of the member; `data_dir` is the default directory.
    pub(crate) fn config(&self, data_dir: PathBuf) -> Result<store::Config> {
        self.check()?;
        let data_dir = self.data_dir.clone().unwrap_or(data_dir);
        let mut peers = self.listen_peer_urls.iter().map(ListenUrl::bind_address);
        let peer = peers.next().context("--listen-peer-urls is empty")??;
        let mut config = store::Config::new(&self.name, data_dir, peer);
        config.listen_peer_also = peers.collect::<Result<_>>()?;
        let texts = |urls: &[ListenUrl]| urls.iter().map(ListenUrl::text).collect();
        config.peer_urls = texts(or(&self.initial_advertise_peer_urls, &self.listen_peer_urls));
        config.client_urls = texts(or(&self.advertise_client_urls, &self.listen_client_urls));
        config.listen_client = self.listen()?;
        config.initial = match &self.initial_cluster {
            Some(list) => initial_cluster::parse(list)?,
            None => vec![(self.name.clone(), config.peer_urls.clone())],
        };
        config.state = match self.initial_cluster_state.as_str() {
            "new" => store::Initial::New,
            "existing" => store::Initial::Existing,
            other => bail!("--initial-cluster-state must be new or existing, not {other:?}"),
        };
        config.token.clone_from(&self.initial_cluster_token);
        config.quota_bytes = self.quota_backend_bytes;
        config.heartbeat = self.heartbeat_interval.map_or(config.heartbeat, Duration::from_millis);
        config.election = self.election_timeout.map_or(config.election, Duration::from_millis);
        config.keep_entries = self.snapshot_catchup_entries.unwrap_or(config.keep_entries);
        config.cors =
            store::CorsConfig { origins: self.cors.clone(), hosts: self.host_whitelist.clone() };
        config.grpc_gateway = self.enable_grpc_gateway;
        config.max_txn_ops = self.max_txn_ops;
        config.max_learners = self.max_learners;
        config.strict_reconfig_check = self.strict_reconfig_check;
        config.max_request_bytes = self.max_request_bytes;
        config.range_bytes = self.range_memory_bytes;
        let retention = self.auto_compaction_retention.as_deref().unwrap_or("0");
        config.auto_compaction = duration::auto_compaction(&self.auto_compaction_mode, retention)?;
        config.progress_interval = self.progress_interval();
        config.force_new_cluster = self.force_new_cluster;
        self.apply_corruption_checks(&mut config);
        self.apply_warning_thresholds(&mut config);
        config.auth_token.clone_from(&self.auth_token);
        config.auth_token_ttl = Duration::from_secs(self.auth_token_ttl);
        config.bcrypt_cost = self.bcrypt_cost;
        config.lease_checkpoints = self.feature("LeaseCheckpoint").then_some(CHECKPOINT_INTERVAL);
        let hosts = || self.listen_client_urls.iter().filter_map(ListenUrl::host);
        let is_secure = |listen: &Listen| listen.secure;
        if config.listen_client.iter().any(is_secure) {
            let hosts: Vec<_> = hosts().collect();
            let is_for_metrics = |listen: &Listen| listen.serves == Serves::Metrics;
            let for_metrics_alone =
                config.listen_client.iter().filter(|one| is_secure(one)).all(is_for_metrics);
            (config.client_tls, config.client_tls_limits) =
                self.tls.client(&config.data_dir, &hosts, for_metrics_alone)?;
            config.client_cert_auth = self.tls.client_cert_auth;
        }
        if self.listen_peer_urls.iter().any(ListenUrl::is_secure) {
            let hosts: Vec<_> = self.listen_peer_urls.iter().filter_map(ListenUrl::host).collect();
            config.peer_tls = Some(self.tls.peer(&config, &hosts)?);
        }
        self.tls.check_applied(&config)?;
        Ok(config)
    }

    fn listen(&self) -> Result<Vec<Listen>> {
        let clients = match self.listen_client_http_urls.is_empty() {
            true => Serves::All,
            false => Serves::Grpc,
        };
        let lists = [
            (&self.listen_client_urls, clients),
            (&self.listen_client_http_urls, Serves::Http),
            (&self.listen_metrics_urls, Serves::Metrics),
        ];
        let urls = lists.iter().flat_map(|(urls, serves)| urls.iter().map(|url| (url, *serves)));
        urls.map(|(url, serves)| url.listen(serves)).collect()
    }

    /// Progress notification interval with etcd's rules: 0 is the default, and short intervals are raised to the
    /// minimum.
    fn progress_interval(&self) -> Duration {
        let requested = self.watch_progress_notify_interval;
        if requested.is_zero() {
            return DEFAULT_PROGRESS_INTERVAL;
        }
        if requested < MIN_PROGRESS_INTERVAL {
            tracing::warn!(?requested, at_least = ?MIN_PROGRESS_INTERVAL, "watch progress notify interval is too short, using the minimum");
        }
        requested.max(MIN_PROGRESS_INTERVAL)
    }

    fn check(&self) -> Result<()> {
        if self.logger != "zap" {
            bail!("--logger must be zap, not {:?}", self.logger);
        }
        let levels = ["debug", "info", "warn", "error", "panic", "fatal"];
        if let Some(level) = self.log_level.as_deref()
            && !levels.contains(&level)
        {
            bail!("--log-level must be one of {}, not {level:?}", levels.join(", "));
        }
        if self.max_learners == 0 {
            bail!("--max-learners must be greater than 0");
        }
        let secure = self.listen_peer_urls.iter().filter(|url| url.is_secure()).count();
        if secure != 0 && secure != self.listen_peer_urls.len() {
            bail!("--listen-peer-urls must be all http or all https");
        }
        for gate in &self.feature_gates {
            let Some((name, value)) = gate.split_once('=') else {
                bail!("--feature-gates must be Name=true or Name=false, not {gate:?}");
            };
            if IGNORED_GATES.contains(&name) {
                tracing::warn!("feature gate {name} has no effect");
            } else if !FEATURE_GATES.contains(&name) {
                bail!("--feature-gates: unrecognized feature gate: {name}");
            }
            if value.parse::<bool>().is_err() {
                bail!("--feature-gates: {name} must be true or false, not {value:?}");
            }
        }
        Ok(())
    }

    /// Whether a feature gate is enabled.
    fn feature(&self, name: &str) -> bool {
        let set = |name: &str| {
            let found = self.feature_gates.iter().rev().find_map(|gate| {
                let (known, value) = gate.split_once('=')?;
                (known == name).then_some(value == "true")
            });
            found.unwrap_or(false)
        };
        set(name) || set("AllAlpha")
    }
}

fn or<'a>(urls: &'a [ListenUrl], other: &'a [ListenUrl]) -> &'a [ListenUrl] {
    if urls.is_empty() { other } else { urls }
}

#[cfg(test)]
mod tests;
