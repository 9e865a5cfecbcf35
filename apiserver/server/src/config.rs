//! Configuration of the API server.

mod runtime_config;

use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;
use stdx::PerFamily;

pub use self::runtime_config::RuntimeConfig;
pub use crate::admission::configuration::Admission;

/// Configuration of one replica.
#[derive(Debug, Clone)]
pub struct Config {
    /// Name of this replica's member.
    pub name: String,
    /// Address at which Pods reach this replica, published in the endpoints of the Service `default/kubernetes`.
    pub advertise_address: IpAddr,
    /// Listening address.
    pub listen: SocketAddr,
    /// Serving certificate and client CA.
    pub tls: stdx::tls::ServerTls,
    /// Restrictions on TLS connections.
    pub tls_limits: stdx::tls::Limits,
    /// Serving certificates for clients that ask for their names.
    pub sni_certificates: Vec<stdx::tls::SniCertificate>,
    /// Service cluster IP range.
    pub service_cidr: IpNet,
    /// Range of the other IP family, in a dual-stack cluster.
    pub secondary_service_cidr: Option<IpNet>,
    /// First and last port of the node port range.
    pub node_ports: (u16, u16),
    /// Issuer of ServiceAccount tokens.
    pub issuer: String,
    /// PEM file of the key that signs ServiceAccount tokens.
    pub signing_key: PathBuf,
    /// PEM files of further keys that verify ServiceAccount tokens; the signing key always does.
    pub verifying_keys: Vec<PathBuf>,
    /// The default tokens of Pods are valid for a year, though nodes replace them every hour.
    pub extend_token_expiration: bool,
    /// Static tokens: a CSV file with lines of `token,user,uid,"groups"`.
    pub token_auth_file: Option<PathBuf>,
    /// Accept bootstrap tokens.
    pub bootstrap_tokens: bool,
    /// Further authenticators, and the authorizers.
    pub access: crate::access::configuration::Config,
    /// Names of disabled admission plugins.
    pub disabled_admission_plugins: Vec<String>,
    /// Settings of admission plugins.
    pub admission: Admission,
    /// Seconds for which Pods tolerate a node that is not ready, by default.
    pub not_ready_toleration_seconds: i64,
    /// Seconds for which Pods tolerate an unreachable node, by default.
    pub unreachable_toleration_seconds: i64,
    /// Built-in resources that are not served.
    pub runtime_config: RuntimeConfig,
    /// Seconds for which Events are kept; 0 is forever.
    pub event_ttl_seconds: u32,
    /// Watches without a timeout last between this number of seconds and twice as long; 0 is no limit.
    pub min_watch_seconds: u32,
    /// Time for which the server is not ready, but serves, before it stops.
    pub shutdown_delay: Duration,
    /// Timeout of requests other than watches and streams.
    pub request_timeout: Duration,
    /// Share the limits on requests in flight by priority and fairness.
    pub priority_and_fairness: bool,
    /// Maximum number of read-only requests in flight; 0 is no limit.
    pub max_requests_inflight: usize,
    /// Maximum number of mutating requests in flight; 0 is no limit.
    pub max_mutating_requests_inflight: usize,
    /// Encryption at rest.
    pub encryption: crate::storage::encryption::Config,
    /// Audit events.
    pub audit: crate::audit::Config,
    /// Client certificate for requests to node agents.
    pub agent_client_cert: Option<PathBuf>,
    /// Key of that certificate.
    pub agent_client_key: Option<PathBuf>,
    /// CA of the node agents' serving certificates.
    pub agent_ca: Option<PathBuf>,
    /// Types of a Node's addresses at which its agent is reached, in the order of preference.
    pub agent_address_types: Vec<String>,
    /// Redirects of aggregated API servers are errors: clients would follow them with their credentials.
    pub reject_aggregated_redirects: bool,
    /// Client certificate for aggregated API servers (`--proxy-client-cert-file`).
    pub proxy_client_cert: Option<PathBuf>,
    /// Key of that certificate.
    pub proxy_client_key: Option<PathBuf>,
}

impl Config {
    /// Configuration with upstream's defaults.
    pub fn new(name: &str, listen: SocketAddr, tls: stdx::tls::ServerTls) -> Self {
        Self {
            name: name.to_owned(),
            advertise_address: listen.ip(),
            listen,
            tls,
            tls_limits: stdx::tls::Limits::default(),
            sni_certificates: Vec::new(),
            service_cidr: "10.96.0.0/16".parse().expect("a valid range"),
            secondary_service_cidr: None,
            node_ports: (30_000, 32_767),
            issuer: "https://kubernetes.default.svc.cluster.local".to_owned(),
            signing_key: PathBuf::new(),
            verifying_keys: Vec::new(),
            extend_token_expiration: true,
            token_auth_file: None,
            bootstrap_tokens: true,
            access: crate::access::configuration::Config::default(),
            disabled_admission_plugins: Vec::new(),
            admission: Admission::default(),
            not_ready_toleration_seconds: 300,
            unreachable_toleration_seconds: 300,
            runtime_config: RuntimeConfig::default(),
            event_ttl_seconds: 3600,
            min_watch_seconds: 1800,
            shutdown_delay: Duration::ZERO,
            request_timeout: Duration::from_secs(60),
            priority_and_fairness: true,
            max_requests_inflight: 400,
            max_mutating_requests_inflight: 200,
            encryption: crate::storage::encryption::Config::default(),
            audit: crate::audit::Config::default(),
            agent_client_cert: None,
            agent_client_key: None,
            agent_ca: None,
            agent_address_types: ["InternalIP", "ExternalIP", "Hostname"].map(str::to_owned).into(),
            reject_aggregated_redirects: true,
            proxy_client_cert: None,
            proxy_client_key: None,
        }
    }

    pub(crate) fn service_cidrs(&self) -> PerFamily<IpNet> {
        let all = [self.service_cidr].into_iter().chain(self.secondary_service_cidr);
        PerFamily::first_of(all.map(|range| range.trunc())).expect("there is a primary range")
    }
}
