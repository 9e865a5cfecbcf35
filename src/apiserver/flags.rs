//! Flags of the API server and their conversion to its configuration. Shared by `trireme server` and `trireme
//! apiserver`.

use anyhow::{Context, Result, anyhow, bail};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::tls::{ClientAuth, ServerTls};
use stdx::{HasFamily, PerFamily, Shutdown};

use super::admission::AdmissionFlags;
use super::audit::AuditFlags;
use super::authentication::AuthenticationFlags;
use super::authorization::AuthorizationFlags;
use super::encryption::EncryptionFlags;
use super::serving::ServingFlags;
use crate::api_address::{Master, tasks};
use crate::certs::renewal::{self, Selection};
use crate::machine::address;
use crate::store::duration;

/// Types of the addresses of a Node.
const ADDRESS_TYPES: [&str; 5] =
    ["Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP"];

/// Flags of the API server; names are kube-apiserver's.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "API server")]
pub(crate) struct ApiFlags {
    /// IP address at which Pods and nodes reach this API server [default: the bind address, or the source address of
    /// the route to the other masters].
    #[arg(long)]
    advertise_address: Option<IpAddr>,
    /// IP address to listen on; :: is all addresses of both families, as is 0.0.0.0 if the advertised address is IPv6.
    #[arg(long, default_value = "0.0.0.0")]
    bind_address: IpAddr,
    /// HTTPS port.
    #[arg(long, default_value_t = 6443)]
    secure_port: u16,
    /// Directory of certificates and keys: apiserver.{crt,key}, ca.crt, sa.{key,pub},
    /// apiserver-kubelet-client.{crt,key}, etcd/ca.crt, etcd/server.{crt,key}.
    #[arg(long, default_value = "/var/lib/trireme/pki", value_name = "DIR")]
    pub cert_dir: PathBuf,
    /// CIDR range of Service cluster IPs; for dual stack, one of each IP family with a comma, the primary one first.
    #[arg(long, default_value = "10.96.0.0/16")]
    pub service_cluster_ip_range: PerFamily<IpNet>,
    /// Port range of NodePort Services.
    #[arg(long, default_value = "30000-32767")]
    service_node_port_range: String,
    /// Issuer of ServiceAccount tokens. Can be repeated: tokens of all are accepted, the first one is in new tokens.
    #[arg(
        long,
        default_value = "https://kubernetes.default.svc.cluster.local",
        value_name = "URL"
    )]
    service_account_issuer: Vec<String>,
    /// Private key that signs ServiceAccount tokens [default: sa.key in --cert-dir].
    #[arg(long)]
    service_account_signing_key_file: Option<PathBuf>,
    /// URL of the key set in the discovery document of the issuer [default: this API server's].
    #[arg(long, value_name = "URL")]
    service_account_jwks_uri: Option<String>,
    /// Maximum lifetime of ServiceAccount tokens; longer requests get this one.
    #[arg(long, value_parser = duration::parse, value_name = "DURATION")]
    service_account_max_token_expiration: Option<Duration>,
    /// Make the default tokens of Pods valid for a year, for programs that read them only once. They still end with
    /// their Pod.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    service_account_extend_token_expiration: bool,
    /// Additional keys that verify ServiceAccount tokens: PEM files of keys and certificates.
    #[arg(long)]
    service_account_key_file: Vec<PathBuf>,
    /// File of static bearer tokens, one per line: token,user,uid,"groups".
    #[arg(long, value_name = "FILE")]
    token_auth_file: Option<PathBuf>,
    /// Accept bootstrap tokens (Secrets of type bootstrap.kubernetes.io/token in kube-system).
    #[arg(
        long,
        default_value_t = true,
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true",
        value_name = "BOOL"
    )]
    enable_bootstrap_token_auth: bool,
    /// Timeout of requests other than watches, as a number of seconds or a duration.
    #[arg(long, default_value = "60", value_parser = seconds)]
    request_timeout: Duration,
    /// Share the maximum numbers of concurrent requests between clients by FlowSchemas and
    /// PriorityLevelConfigurations. Requests above their share wait; without this, they are rejected.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    enable_priority_and_fairness: bool,
    /// Maximum number of concurrent read-only requests; more are rejected with status 429. 0 is unlimited.
    #[arg(long, default_value_t = 400, value_name = "N")]
    max_requests_inflight: usize,
    /// Maximum number of concurrent mutating requests; more are rejected with status 429. 0 is unlimited.
    #[arg(long, default_value_t = 200, value_name = "N")]
    max_mutating_requests_inflight: usize,
    /// Watches without a timeout end after one to two times this duration; 0 is never.
    #[arg(long, default_value_t = 1800, value_name = "SECONDS")]
    min_request_timeout: u32,
    /// Time after SIGTERM for which /readyz fails but requests are served. Open requests then get up to
    /// --request-timeout.
    #[arg(long, default_value = "0s", value_parser = duration::parse, value_name = "DURATION")]
    shutdown_delay_duration: Duration,
    /// Time for which Events are kept; 0s is forever.
    #[arg(long, default_value = "1h", value_parser = duration::parse, value_name = "DURATION")]
    event_ttl: Duration,
    /// Built-in APIs to disable or enable, such as batch/v1=false or batch/v1/cronjobs=false.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    runtime_config: Vec<String>,
    /// Respond with status 502 instead of the redirects of aggregated API servers.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    aggregator_reject_forwarding_redirect: bool,
    /// Types of the addresses at which node agents are reached, in the order of preference.
    #[arg(long, value_delimiter = ',', value_parser = ADDRESS_TYPES, default_value = "InternalIP,ExternalIP,Hostname", value_name = "LIST")]
    kubelet_preferred_address_types: Vec<String>,
    /// Client certificate for node agents [default: apiserver-kubelet-client.crt in --cert-dir].
    #[arg(long, value_name = "FILE", requires = "kubelet_client_key")]
    kubelet_client_certificate: Option<PathBuf>,
    /// Private key of that certificate.
    #[arg(long, value_name = "FILE", requires = "kubelet_client_certificate")]
    kubelet_client_key: Option<PathBuf>,
    /// Certificate authority of node agents [default: ca.crt in --cert-dir].
    #[arg(long, value_name = "FILE")]
    kubelet_certificate_authority: Option<PathBuf>,
    /// Client certificate for aggregated API servers [default: one of an authority in the store].
    #[arg(long, value_name = "FILE", requires = "proxy_client_key_file")]
    proxy_client_cert_file: Option<PathBuf>,
    /// Private key of that certificate.
    #[arg(long, value_name = "FILE", requires = "proxy_client_cert_file")]
    proxy_client_key_file: Option<PathBuf>,
    #[command(flatten)]
    admission: AdmissionFlags,
    #[command(flatten)]
    pub(super) serving: ServingFlags,
    #[command(flatten)]
    authentication: AuthenticationFlags,
    #[command(flatten)]
    authorization: AuthorizationFlags,
    #[command(flatten)]
    pub encryption: EncryptionFlags,
    #[command(flatten)]
    audit: AuditFlags,
}

impl ApiFlags {
    /// Sets the default of --advertise-address; `other` is the address of another master.
    pub(crate) fn with_address(mut self, other: Option<IpAddr>) -> Self {
        let bound = Some(self.bind_address).filter(|ip| !ip.is_unspecified());
        let family = self.service_cluster_ip_range.primary().family();
        self.advertise_address =
            self.advertise_address.or(bound).or_else(|| address::preferring(family, other));
        if self.address().family() != family {
            tracing::warn!(
                address = %self.address(),
                "Pods can't reach this API server: --advertise-address must be {family}, as the first --service-cluster-ip-range"
            );
        }
        // For kube-apiserver, 0.0.0.0 always includes IPv6. The firewall of an IPv4 cluster may not expect that.
        if bound.is_none() && self.address().is_ipv6() {
            self.bind_address = Ipv6Addr::UNSPECIFIED.into();
        }
        self
    }

    /// The advertised address; loopback on a machine without a network.
    pub(crate) fn address(&self) -> IpAddr {
        self.advertise_address.unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// Configuration of the API server.
    pub(crate) fn config(&self, name: &str) -> Result<server::Config> {
        server::check_config_map(scheduler::CONFIG_MAP, scheduler::check_config_map);
        let file = |name: &str| self.cert_dir.join(name);
        let (cert, key) = self.serving.certificate(&self.cert_dir, self.address())?;
        let tls = ServerTls {
            cert,
            key,
            client_ca: self.client_ca()?,
            client_auth: ClientAuth::Requested,
            alpn: vec!["h2", "http/1.1"],
        };
        let listen = SocketAddr::new(self.bind_address, self.secure_port);
        let mut config = server::Config::new(name, listen, tls);
        config.advertise_address = self.address();
        config.service_cidr = self.service_cluster_ip_range.primary();
        config.secondary_service_cidr = self.service_cluster_ip_range.secondary();
        config.node_ports = ports(&self.service_node_port_range)?;
        config.tls_limits = self.serving.limits()?;
        config.sni_certificates = self.serving.sni_certificates()?;
        let issuers = self.service_account_issuer.split_first();
        let (issuer, further) = issuers.context("--service-account-issuer is empty")?;
        config.issuer.clone_from(issuer);
        config.access.further_issuers = further.to_vec();
        config.access.jwks_url.clone_from(&self.service_account_jwks_uri);
        config.access.max_token_lifetime =
            self.service_account_max_token_expiration.filter(|limit| !limit.is_zero());
        config.extend_token_expiration = self.service_account_extend_token_expiration;
        if config.extend_token_expiration
            && config.access.max_token_lifetime > Some(Duration::from_secs(3600))
        {
            tracing::warn!(
                "--service-account-max-token-expiration limits the default tokens of Pods only with \
                 --service-account-extend-token-expiration=false"
            );
        }
        config.access.authorization = self.authorization.config()?;
        config.access.policy_file = self.authorization.authorization_policy_file.clone();
        self.authentication.apply(&mut config.access)?;
        let signing = self.service_account_signing_key_file.clone();
        config.signing_key = signing.unwrap_or_else(|| file("sa.key"));
        config.verifying_keys.clone_from(&self.service_account_key_file);
        config.token_auth_file.clone_from(&self.token_auth_file);
        config.bootstrap_tokens = self.enable_bootstrap_token_auth;
        self.apply_to_requests(&mut config)?;
        self.admission.apply(&mut config)?;
        config.agent_address_types.clone_from(&self.kubelet_preferred_address_types);
        let or =
            |given: &Option<PathBuf>, name: &str| Some(given.clone().unwrap_or_else(|| file(name)));
        config.agent_client_cert =
            or(&self.kubelet_client_certificate, "apiserver-kubelet-client.crt");
        config.agent_client_key = or(&self.kubelet_client_key, "apiserver-kubelet-client.key");
        config.agent_ca = or(&self.kubelet_certificate_authority, "ca.crt");
        config.proxy_client_cert.clone_from(&self.proxy_client_cert_file);
        config.proxy_client_key.clone_from(&self.proxy_client_key_file);
        config.encryption = self.encryption.config();
        config.audit = self.audit.config()?;
        Ok(config)
    }

    /// Certificate authority of client certificates. Only a server that creates its own certificate can do without.
    fn client_ca(&self) -> Result<Option<PathBuf>> {
        let default = self.cert_dir.join("ca.crt");
        match &self.authentication.client_ca_file {
            Some(given) => Ok(Some(given.clone())),
            None if default.exists() => Ok(Some(default)),
            None if self.serving.creates_certificate => Ok(None),
            None => bail!("{} not found: see --cert-dir", default.display()),
        }
    }

    /// Sets the served resources, and the limits on requests.
    fn apply_to_requests(&self, config: &mut server::Config) -> Result<()> {
        let resources = server::config::RuntimeConfig::parse(&self.runtime_config);
        config.runtime_config = resources.map_err(|why| anyhow!("--runtime-config: {why}"))?;
        config.request_timeout = self.request_timeout;
        config.min_watch_seconds = self.min_request_timeout;
        config.shutdown_delay = self.shutdown_delay_duration;
        let ttl = u32::try_from(self.event_ttl.as_millis().div_ceil(1000));
        config.event_ttl_seconds =
            ttl.context("--event-ttl is too long; 0s keeps Events forever")?;
        config.priority_and_fairness = self.enable_priority_and_fairness;
        config.max_requests_inflight = self.max_requests_inflight;
        config.max_mutating_requests_inflight = self.max_mutating_requests_inflight;
        config.reject_aggregated_redirects = self.aggregator_reject_forwarding_redirect;
        Ok(())
    }

    /// Starts the tasks of a master for its names, its Node's label and the virtual address, except as
    /// `kube-apiserver`, whose cluster is set up by other tools.
    pub(crate) fn start_tasks(
        &self,
        server: &Arc<server::Server>,
        store: Option<store::Handle>,
    ) -> tasks::Handle {
        if self.serving.creates_certificate {
            return tasks::Handle::default();
        }
        super::serving_names::start(server.clone(), store.clone());
        let client = client::Client::local(
            server.local("system:apiserver", &["system:masters"]),
            "kube-apiserver",
        );
        let (name, cert_dir, shutdown) =
            (server.config.name.clone(), self.cert_dir.clone(), server.shutdown.clone());
        let label = super::control_plane_label::keep(
            client.clone(),
            name.clone(),
            cert_dir.with_file_name("kubelet.conf"),
        );
        stdx::task::spawn(
            "control-plane-label",
            async move { shutdown.guard(Box::pin(label)).await },
        );
        let bound = Some(self.bind_address).filter(|ip| !ip.is_unspecified());
        let api =
            SocketAddr::new(bound.unwrap_or(server.config.advertise_address), self.secure_port);
        tasks::start(Master { name, api, cert_dir, client, store }, server)
    }

    /// Renews expiring certificates now and until shutdown, if the authorities' keys are available.
    pub(crate) fn renew_certificates(&self, shutdown: &Shutdown) -> Result<()> {
        renewal::renew(&self.cert_dir, Selection::Due).context("renewing certificates")?;
        let keeping = renewal::keep(self.cert_dir.clone(), shutdown.clone());
        stdx::task::spawn("certificates", keeping);
        Ok(())
    }

    /// File with the certificate authorities of the API servers.
    pub(crate) fn ca_file(&self) -> PathBuf {
        self.cert_dir.join("ca.crt")
    }
}

/// Parses a number of seconds or a duration.
fn seconds(text: &str) -> Result<Duration> {
    text.parse().map(Duration::from_secs).or_else(|_| duration::parse(text))
}

fn ports(range: &str) -> Result<(u16, u16)> {
    let bad = || format!("--service-node-port-range must be like 30000-32767, not {range:?}");
    let (first, last) = range.split_once('-').with_context(bad)?;
    let (first, last) = (first.parse().with_context(bad)?, last.parse().with_context(bad)?);
    if first > last {
        bail!(bad());
    }
    Ok((first, last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_is_a_number_of_seconds_or_a_duration() {
        assert_eq!(seconds("90").expect("seconds"), Duration::from_secs(90));
        assert_eq!(seconds("1m30s").expect("a duration"), Duration::from_secs(90));
        assert!(seconds("soon").is_err());
    }

    #[test]
    fn a_port_range_has_an_order() {
        assert_eq!(ports("1-2").expect("ok"), (1, 2));
        assert!(ports("2-1").is_err() && ports("x").is_err());
    }
}
