//! Requests and renews the certificates of a node.
//!
//! | certificate | file | signer |
//! |---|---|---|
//! | the agent as client, `system:node:NAME` | `--kubeconfig` | `kubernetes.io/kube-apiserver-client-kubelet` |
//! | the agent's HTTPS server | `kubelet.crt`, `kubelet.key` in `--cert-dir` | `kubernetes.io/kubelet-serving` |
//! | the service proxy, `system:kube-proxy` | `--proxy-kubeconfig` | `kubernetes.io/kube-apiserver-client` |
//! | recovery after expiry | `recovery.conf` | `kubernetes.io/kube-apiserver-client` |
//!
//! The first certificate is requested with the credentials of `--bootstrap-kubeconfig` and renewed with itself while
//! it is valid, or else with the recovery certificate; the others are requested with the node's credentials. On a master,
//! whose `--cert-dir` contains the authority's key, all are signed locally, the bootstrap kubeconfig needs no
//! credentials, and there is no recovery certificate.
//!
//! Certificates of other authorities are managed by the administrator and never renewed.

mod cluster_info;
mod recovery;
mod request;

use anyhow::{Context, Result, bail};
use client::Client;
use client::kubeconfig::{self, Contents};
use jiff::Timestamp;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::Shutdown;
use stdx::backoff::Backoff;
use stdx::pki::{Authority, CertSpec, Certificate, Issued, issuer_index, write_public};
use url::Url;

pub(crate) use self::cluster_info::BOOTSTRAP_USER;
use self::request::{Purpose, Rejected};
use crate::certificate_metrics::{self, CLIENT_RENEWAL_ERRORS, SERVER_RENEWAL_ERRORS};

/// Group of all nodes.
const NODES_GROUP: &str = "system:nodes";
/// User name of the service proxy.
const PROXY_USER: &str = "system:kube-proxy";
/// Name of the cluster in kubeconfigs.
const CLUSTER: &str = "trireme";
/// File name of the serving certificate.
const SERVING_CERTIFICATE: &str = "kubelet.crt";
/// Common name of the self-signed serving certificate that the agent starts with.
const TEMPORARY: &str = "trireme temporary";
/// Range of fractions of the lifetime from which the renewal time is chosen at random, as in the kubelet.
const RENEWAL_FRACTIONS: std::ops::Range<f64> = 0.7..0.9;
/// Maximum interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval between two checks.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Back-off after failures.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_secs(15));

/// Identity of a node and paths of its certificates.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Name of the Node object.
    pub name: String,
    /// IP addresses of the node.
    pub ip: stdx::PerFamily<IpAddr>,
    /// Directory of the serving certificate and of the authority's certificate.
    pub cert_dir: PathBuf,
    /// Kubeconfig of the agent.
    pub kubeconfig: PathBuf,
    /// Kubeconfig of the service proxy; `None` if it uses the agent's.
    pub proxy_kubeconfig: Option<PathBuf>,
    /// Kubeconfig with the credentials for the first certificate.
    pub bootstrap_kubeconfig: Option<PathBuf>,
}

/// Requests and renews a node's certificates.
pub(crate) struct Certificates {
    settings: Settings,
    /// Fraction of the lifetime after which certificates are renewed.
    renewal_fraction: f64,
}

/// Relevant content of a kubeconfig.
struct KubeconfigContent {
    servers: Vec<Url>,
    ca_pem: Vec<u8>,
    /// Client certificate, PEM; `None` if the kubeconfig has a token.
    certificate: Option<Vec<u8>>,
}

impl KubeconfigContent {
    fn read(path: &Path) -> Result<Self> {
        let config = kubeconfig::load(path)?;
        let (ca_pem, identity) = (config.tls.ca_pem()?, config.tls.identity_pem()?);
        let certificate = identity.map(|(certificate, _)| certificate);
        Ok(Self { servers: config.servers, ca_pem, certificate })
    }
}

/// Renewal state of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Valid; to be renewed at this time.
    Good(Timestamp),
    /// Valid, but due for renewal.
    Due,
    /// Missing or expired.
    Missing,
}

impl Certificates {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings, renewal_fraction: rand::random_range(RENEWAL_FRACTIONS) }
    }

    /// Obtains the certificates that the node can't start without; retries while the masters are unreachable.
    pub(crate) async fn prepare(&self) -> Result<()> {
        let mut backoff = RETRY_BACKOFF;
        let mut failures = stdx::FailureLog::new("certificate request");
        while let Err(error) = self.obtain_missing().await {
            if error.downcast_ref::<Rejected>().is_some() || !is_retryable(&error) {
                return Err(error);
            }
            failures.failed(format!("{error:#}"));
            // Static Pods must not wait for a master. `keep` replaces the expired certificates.
            if is_outage(&error) && self.has_kubeconfigs() {
                return self.prepare_serving();
            }
            backoff.sleep().await;
        }
        failures.succeeded();
        self.prepare_serving()
    }

    fn has_kubeconfigs(&self) -> bool {
        let Settings { kubeconfig, proxy_kubeconfig, .. } = &self.settings;
        kubeconfig.exists() && proxy_kubeconfig.as_deref().is_none_or(Path::exists)
    }

    async fn obtain_missing(&self) -> Result<()> {
        let Settings { kubeconfig, proxy_kubeconfig, .. } = &self.settings;
        if self.state_of(kubeconfig)? == State::Missing {
            self.renew_client().await.context("client certificate of this node")?;
        }
        if let Some(path) = proxy_kubeconfig
            && self.state_of(path)? == State::Missing
        {
            self.renew_proxy(path).await.context("client certificate of the service proxy")?;
        }
        Ok(())
    }

    fn prepare_serving(&self) -> Result<()> {
        let Settings { cert_dir, kubeconfig, .. } = &self.settings;
        let (cert, key, ca) = self.serving_files();
        if !ca.exists() {
            write_public(&ca, &KubeconfigContent::read(kubeconfig)?.ca_pem)?;
        }
        stdx::pki::finish_write(&cert, &key)?;
        if !cert.exists() || !key.exists() {
            // The server starts with a self-signed certificate; the real one is approved once the Node object has its
            // addresses.
            let spec = CertSpec { cn: TEMPORARY.to_owned(), server: true, ..CertSpec::default() };
            let issued = Authority::create(TEMPORARY)?.issue(&spec)?;
            issued.write(&cert, &key).with_context(|| cert_dir.display().to_string())?;
        }
        Ok(())
    }

    /// Renews certificates until shutdown.
    pub(crate) async fn keep(self, shutdown: Shutdown) -> Result<()> {
        certificate_metrics::report_node(
            self.settings.kubeconfig.clone(),
            self.serving_files().0,
            &shutdown,
        );
        let mut backoff = RETRY_BACKOFF;
        let mut failures = stdx::FailureLog::new("certificate renewal");
        let mut info_failures = cluster_info::failure_log();
        loop {
            let Some(renewed) = shutdown.guard(self.renew(&mut info_failures)).await else {
                return Ok(());
            };
            let wait = match renewed {
                Ok(next) => {
                    backoff.reset();
                    failures.succeeded();
                    let left = Duration::try_from(next.duration_since(Timestamp::now()));
                    left.unwrap_or_default().clamp(MIN_CHECK_INTERVAL, CHECK_INTERVAL)
                }
                Err(error) => {
                    failures.failed(format!("{error:#}"));
                    backoff.next_delay()
                }
            };
            if shutdown.guard(tokio::time::sleep(wait)).await.is_none() {
                return Ok(());
            }
        }
    }

    /// Renews all due certificates; returns the time of the next check.
    async fn renew(&self, info_failures: &mut stdx::FailureLog) -> Result<Timestamp> {
        if self.settings.bootstrap_kubeconfig.is_some() {
            cluster_info::refresh(&self.settings, info_failures).await;
        }
        let mut next = Timestamp::now() + CHECK_INTERVAL;
        match self.state_of(&self.settings.kubeconfig)? {
            State::Good(until) => next = next.min(until),
            State::Due | State::Missing => {
                let renewed =
                    self.renew_client().await.inspect_err(|_| CLIENT_RENEWAL_ERRORS.inc());
                renewed.context("client certificate of this node")?;
            }
        }
        if let Some(path) = &self.settings.proxy_kubeconfig {
            match self.state_of(path)? {
                State::Good(until) => next = next.min(until),
                State::Due | State::Missing => {
                    self.renew_proxy(path).await.context("certificate of the service proxy")?;
                }
            }
        }
        // After those, because it may need manual approval.
        match self.state_of_serving()? {
            State::Good(until) => next = next.min(until),
            State::Due | State::Missing => {
                let renewed =
                    self.renew_serving().await.inspect_err(|_| SERVER_RENEWAL_ERRORS.inc());
                renewed.context("serving certificate of this node")?;
            }
        }
        self.renew_recovery().await.context("recovery certificate of this node")?;
        Ok(next)
    }

    /// Renews all certificates, due or not, after an update of the certificate authorities.
    pub(crate) async fn renew_all(&self) -> Result<()> {
        if self.settings.bootstrap_kubeconfig.is_some() {
            cluster_info::refresh(&self.settings, &mut cluster_info::failure_log()).await;
        }
        self.renew_client().await.context("client certificate of this node")?;
        self.renew_serving().await.context("serving certificate of this node")?;
        self.renew_recovery().await.context("recovery certificate of this node")?;
        match &self.settings.proxy_kubeconfig {
            Some(path) => self.renew_proxy(path).await.context("certificate of the service proxy"),
            None => Ok(()),
        }
    }

    fn serving_files(&self) -> (PathBuf, PathBuf, PathBuf) {
        let file = |name: &str| self.settings.cert_dir.join(name);
        (file(SERVING_CERTIFICATE), file("kubelet.key"), file("ca.crt"))
    }

    /// State of the client certificate in a kubeconfig.
    fn state_of(&self, path: &Path) -> Result<State> {
        if !path.exists() {
            return Ok(State::Missing);
        }
        let held = KubeconfigContent::read(path)?;
        match held.certificate {
            Some(pem) => self.renewal_state(&pem, &held.ca_pem),
            None => Ok(State::Good(Timestamp::MAX)),
        }
    }

    fn state_of_serving(&self) -> Result<State> {
        let (cert, _, ca) = self.serving_files();
        let (pem, ca) = (std::fs::read(&cert), std::fs::read(&ca));
        let (pem, ca) = (pem.with_context(|| cert.display().to_string())?, ca.unwrap_or_default());
        let Certificate { common_name, ips, .. } = Certificate::from_pem(&pem)?;
        if common_name == TEMPORARY {
            return Ok(State::Missing);
        }
        let has_moved = !ips.is_empty() && !ips.contains(&self.settings.ip.primary());
        if has_moved && issuer_index(&ca, &pem).is_some() {
            return Ok(State::Due);
        }
        self.renewal_state(&pem, &ca)
    }

    fn renewal_state(&self, pem: &[u8], ca_pem: &[u8]) -> Result<State> {
        let now = Timestamp::now();
        let certificate = Certificate::from_pem(pem)?;
        if certificate.not_after <= now {
            return Ok(State::Missing);
        }
        let until = certificate.at_lifetime_fraction(self.renewal_fraction);
        Ok(match issuer_index(ca_pem, pem) {
            // Issued by an unknown authority: managed by the administrator.
            None => State::Good(Timestamp::MAX),
            // The signing authority is first in the bundle; another one is being rotated out.
            Some(index) if index > 0 => State::Due,
            Some(_) if until <= now => State::Due,
            Some(_) => State::Good(until),
        })
    }

    /// The cluster's authority; `None` except on masters.
    fn authority(&self) -> Result<Option<Authority>> {
        let file = |name: &str| std::fs::read_to_string(self.settings.cert_dir.join(name)).ok();
        let (Some(cert), Some(key)) = (file("ca.crt"), file("ca.key")) else { return Ok(None) };
        Ok(Some(Authority::from_pem(&cert, &key).context("certificate authority in --cert-dir")?))
    }

    /// Signs a certificate locally if the authority's key is available, else requests it from the API server.
    async fn issue(&self, purpose: Purpose, spec: &CertSpec, credentials: &Path) -> Result<Issued> {
        match self.authority()? {
            Some(authority) => Ok(authority.issue(spec)?),
            None => request::issue(credentials, purpose, spec).await,
        }
    }

    async fn renew_client(&self) -> Result<()> {
        let Settings { kubeconfig, bootstrap_kubeconfig, .. } = &self.settings;
        if self.state_of(kubeconfig)? != State::Missing {
            return self.request_client(kubeconfig).await;
        }
        let recovery = recovery::path(kubeconfig);
        if kubeconfig.exists() && self.state_of(&recovery)? != State::Missing {
            match self.request_client(&recovery).await {
                Err(error) if is_refusal(&error) => {
                    tracing::warn!(
                        error = format!("{error:#}"),
                        "recovery certificate rejected: probably Node {} was deleted, which revoked its recovery \
                         certificate",
                        self.settings.name
                    );
                }
                outcome => return outcome,
            }
        }
        match bootstrap_kubeconfig {
            Some(bootstrap) => self.request_client(bootstrap).await,
            None if kubeconfig.exists() && self.authority()?.is_some() => {
                self.request_client(kubeconfig).await
            }
            None => bail!(
                "{} is missing or expired, and --bootstrap-kubeconfig is not set",
                kubeconfig.display()
            ),
        }
    }

    /// Replaces the agent's client certificate, with the credentials of a kubeconfig.
    async fn request_client(&self, credentials: &Path) -> Result<()> {
        let spec = CertSpec {
            cn: format!("system:node:{}", self.settings.name),
            organizations: vec![NODES_GROUP.to_owned()],
            client: true,
            ..CertSpec::default()
        };
        self.replace(&self.settings.kubeconfig, Purpose::Agent, &spec, credentials).await
    }

    /// Requests a recovery certificate if the node has none, or one of an earlier Node object or authority.
    async fn renew_recovery(&self) -> Result<()> {
        let Settings { name, kubeconfig, bootstrap_kubeconfig, .. } = &self.settings;
        if bootstrap_kubeconfig.is_none() || self.authority()?.is_some() {
            return Ok(());
        }
        let (client, path) = (Client::from_kubeconfig(kubeconfig)?, recovery::path(kubeconfig));
        let Some(spec) = recovery::spec(&client, name).await? else { return Ok(()) };
        if path.exists() {
            let pem = KubeconfigContent::read(&path)?.certificate.unwrap_or_default();
            let is_current =
                issuer_index(&KubeconfigContent::read(kubeconfig)?.ca_pem, &pem) == Some(0);
            if is_current && Certificate::from_pem(&pem)?.common_name == spec.cn {
                return Ok(());
            }
        }
        if recovery::is_offered(&client).await? {
            self.replace(&path, Purpose::User, &spec, kubeconfig).await?;
        }
        Ok(())
    }

    /// Writes a kubeconfig, mode 0600, with a new client certificate and the servers of the credentials.
    async fn replace(
        &self,
        path: &Path,
        purpose: Purpose,
        spec: &CertSpec,
        credentials: &Path,
    ) -> Result<()> {
        let issued = self.issue(purpose, spec, credentials).await?;
        let masters = KubeconfigContent::read(credentials)?;
        let contents = Contents {
            cluster: CLUSTER.to_owned(),
            servers: masters.servers,
            user: spec.cn.clone(),
            ca_pem: String::from_utf8_lossy(&masters.ca_pem).into_owned(),
            identity: Some((issued.cert_pem, issued.key_pem)),
            token: None,
        };
        contents.write(path)?;
        tracing::info!(user = spec.cn, file = %path.display(), "client certificate renewed");
        Ok(())
    }

    async fn renew_proxy(&self, path: &Path) -> Result<()> {
        let spec = CertSpec { cn: PROXY_USER.to_owned(), client: true, ..CertSpec::default() };
        self.replace(path, Purpose::User, &spec, &self.settings.kubeconfig).await
    }

    async fn renew_serving(&self) -> Result<()> {
        let Settings { name, ip, kubeconfig, .. } = &self.settings;
        let spec = CertSpec {
            cn: format!("system:node:{name}"),
            organizations: vec![NODES_GROUP.to_owned()],
            dns_names: vec![name.clone()],
            ips: ip.iter().collect(),
            server: true,
            ..CertSpec::default()
        };
        let issued = self.issue(Purpose::Server, &spec, kubeconfig).await?;
        let (cert, key, _) = self.serving_files();
        issued.write(&cert, &key).with_context(|| cert.display().to_string())?;
        tracing::info!(file = %cert.display(), "serving certificate renewed");
        Ok(())
    }
}

/// Whether a directory has a serving certificate other than the self-signed one that the agent starts with.
pub(crate) fn has_serving_certificate(cert_dir: &Path) -> bool {
    let pem = std::fs::read(cert_dir.join(SERVING_CERTIFICATE)).unwrap_or_default();
    Certificate::from_pem(&pem).is_ok_and(|certificate| certificate.common_name != TEMPORARY)
}

/// Whether the cluster does not accept the credentials or the request.
fn is_refusal(error: &anyhow::Error) -> bool {
    let api_error = error.downcast_ref::<client::Error>();
    error.is::<Rejected>() || api_error.is_some_and(client::Error::is_forbidden)
}

/// Whether no master could be reached, or none with a majority.
fn is_outage(error: &anyhow::Error) -> bool {
    let api_error = error.chain().find_map(|cause| cause.downcast_ref::<client::Error>());
    api_error.is_some_and(|error| matches!(error.code(), 0 | 500..))
}

/// Whether a retry may succeed: the masters are unreachable, or the request is not approved yet.
fn is_retryable(error: &anyhow::Error) -> bool {
    let api_error = error.chain().find_map(|cause| cause.downcast_ref::<client::Error>());
    // A new cluster may not have its RBAC roles yet.
    api_error.is_some_and(|error| error.retryable() || error.is_forbidden() || error.code() >= 500)
        || error.chain().any(|cause| cause.is::<request::Pending>())
}

#[cfg(test)]
mod tests;
