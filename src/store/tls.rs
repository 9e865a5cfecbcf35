//! TLS flags for client and peer traffic.

use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use stdx::pki::{Authority, CertSpec, Issued, write_public, write_secret};
use stdx::tls::{Allowed, ClientAuth, Limits, ServerTls, Version};

use super::switch::switch;

/// Common name of self-signed certificates.
const COMMON_NAME: &str = "trireme store";

/// TLS flags; names are etcd's.
#[derive(Debug, Clone, clap::Args)]
#[allow(clippy::duplicated_attributes, reason = "several arguments are changed alike")]
#[command(
    mut_arg("client_cert_auth", switch),
    mut_arg("peer_client_cert_auth", switch),
    mut_arg("peer_skip_client_san_verification", switch),
    mut_arg("auto_tls", switch),
    mut_arg("peer_auto_tls", switch)
)]
pub(crate) struct TlsFlags {
    /// Server certificate for client traffic.
    #[arg(long, env = "ETCD_CERT_FILE")]
    cert_file: Option<PathBuf>,
    /// Private key of --cert-file.
    #[arg(long, env = "ETCD_KEY_FILE")]
    key_file: Option<PathBuf>,
    /// Certificate authority of clients, which must then present a certificate.
    #[arg(long, env = "ETCD_TRUSTED_CA_FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Authenticate clients as the user in the common name of their certificate, if authentication is enabled.
    #[arg(long, env = "ETCD_CLIENT_CERT_AUTH")]
    pub(super) client_cert_auth: bool,
    /// Certificate revocation list for client certificates.
    #[arg(long, env = "ETCD_CLIENT_CRL_FILE")]
    client_crl_file: Option<PathBuf>,
    /// Host names of which a client certificate must contain one.
    #[arg(long, env = "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME", value_delimiter = ',')]
    client_cert_allowed_hostname: Vec<String>,
    /// Serve client traffic with a self-signed certificate that is generated at start.
    #[arg(long, env = "ETCD_AUTO_TLS")]
    auto_tls: bool,
    /// Cipher suites for client and peer traffic [default: all secure ones].
    #[arg(long, env = "ETCD_CIPHER_SUITES", value_delimiter = ',')]
    cipher_suites: Vec<String>,
    /// Minimum TLS version: TLS1.2 or TLS1.3.
    #[arg(long, env = "ETCD_TLS_MIN_VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Maximum TLS version: TLS1.2 or TLS1.3.
    #[arg(long, env = "ETCD_TLS_MAX_VERSION")]
    tls_max_version: Option<String>,
    /// Certificate for peer traffic.
    #[arg(long, env = "ETCD_PEER_CERT_FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Private key of --peer-cert-file.
    #[arg(long, env = "ETCD_PEER_KEY_FILE")]
    peer_key_file: Option<PathBuf>,
    /// Certificate authority of peers. Without it, peers need no certificate and trust the one in --peer-cert-file.
    #[arg(long, env = "ETCD_PEER_TRUSTED_CA_FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Require a certificate of --peer-trusted-ca-file from peers. If it has host names or addresses, the peer must
    /// connect from one of them.
    #[arg(long, env = "ETCD_PEER_CLIENT_CERT_AUTH")]
    peer_client_cert_auth: bool,
    /// Accept peers that connect from another address than their certificate names, as behind NAT.
    #[arg(long, env = "ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION")]
    peer_skip_client_san_verification: bool,
    /// Client certificate for outgoing peer connections [default: --peer-cert-file].
    #[arg(long, env = "ETCD_PEER_CLIENT_CERT_FILE")]
    peer_client_cert_file: Option<PathBuf>,
    /// Private key of --peer-client-cert-file.
    #[arg(long, env = "ETCD_PEER_CLIENT_KEY_FILE")]
    peer_client_key_file: Option<PathBuf>,
    /// Certificate revocation list for peer certificates.
    #[arg(long, env = "ETCD_PEER_CRL_FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Common names of which a peer certificate must have one.
    #[arg(long, env = "ETCD_PEER_CERT_ALLOWED_CN", value_delimiter = ',')]
    peer_cert_allowed_cn: Vec<String>,
    /// Host names of which a peer certificate must contain one.
    #[arg(long, env = "ETCD_PEER_CERT_ALLOWED_HOSTNAME", value_delimiter = ',')]
    peer_cert_allowed_hostname: Vec<String>,
    /// Encrypt peer traffic with certificates generated at start. They can be forged with the
    /// --initial-cluster-token.
    #[arg(long, env = "ETCD_PEER_AUTO_TLS")]
    peer_auto_tls: bool,
}

impl TlsFlags {
    /// Whether a server certificate for client traffic is configured.
    pub(super) fn has_certificate(&self) -> bool {
        self.cert_file.is_some() || self.auto_tls
    }

    /// Sets defaults for client traffic from a directory with ca.crt, server.crt and server.key.
    pub(super) fn fill_client(&mut self, dir: &Path) {
        self.client_cert_auth |= self.cert_file.is_none();
        fill(dir, [&mut self.cert_file, &mut self.key_file, &mut self.trusted_ca_file]);
    }

    /// Sets defaults for peer traffic from such a directory.
    pub(super) fn fill_peer(&mut self, dir: &Path) {
        fill(
            dir,
            [&mut self.peer_cert_file, &mut self.peer_key_file, &mut self.peer_trusted_ca_file],
        );
    }

    /// Refuses flags that restrict access if no URL has TLS. etcd would serve all clients then.
    pub(super) fn check_applied(&self, config: &store::Config) -> Result<()> {
        let given =
            |flags: &[(&'static str, bool)]| flags.iter().find(|flag| flag.1).map(|flag| flag.0);
        if let Some(flag) = given(&[
            ("client-cert-auth", self.client_cert_auth),
            ("trusted-ca-file", self.trusted_ca_file.is_some()),
            ("client-crl-file", self.client_crl_file.is_some()),
            ("client-cert-allowed-hostname", !self.client_cert_allowed_hostname.is_empty()),
        ]) {
            if config.client_tls.is_none() {
                bail!("--{flag} needs an https URL in --listen-client-urls");
            }
            let plain = config.listen_client.iter().filter(|listen| !listen.secure);
            for listen in plain.filter(|listen| listen.serves != store::Serves::Metrics) {
                tracing::warn!(address = %listen.address, "--{flag} has no effect on a URL without TLS");
            }
        }
        if config.client_tls.is_none() && self.has_certificate() {
            tracing::warn!("--cert-file and --auto-tls have no effect: no client URL has TLS");
        }
        if config.peer_tls.is_some() {
            return Ok(());
        }
        if let Some(flag) = given(&[
            ("peer-client-cert-auth", self.peer_client_cert_auth),
            ("peer-trusted-ca-file", self.peer_trusted_ca_file.is_some()),
            ("peer-crl-file", self.peer_crl_file.is_some()),
            ("peer-cert-allowed-cn", !self.peer_cert_allowed_cn.is_empty()),
            ("peer-cert-allowed-hostname", !self.peer_cert_allowed_hostname.is_empty()),
        ]) {
            bail!("--{flag} needs an https URL in --listen-peer-urls");
        }
        if self.peer_cert_file.is_some() || self.peer_auto_tls {
            tracing::warn!(
                "--peer-cert-file and --peer-auto-tls have no effect: no peer URL has TLS"
            );
        }
        Ok(())
    }

    /// TLS configuration for client traffic.
    pub(super) fn client(
        &self,
        data_dir: &Path,
        hosts: &[&str],
        is_for_metrics_alone: bool,
    ) -> Result<(Option<ServerTls>, Limits)> {
        let (cert, key) = match (self.cert_file.clone(), self.key_file.clone()) {
            (Some(cert), Some(key)) => (cert, key),
            _ if self.auto_tls => {
                let authority = Authority::create(COMMON_NAME)?;
                let issued = issue(&authority, hosts)?;
                let (cert, key, _) =
                    save(&data_dir.join("fixtures").join("client"), &authority, &issued)?;
                (cert, key)
            }
            // etcd's wording, where it has one.
            _ if is_for_metrics_alone => bail!(
                "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
            ),
            _ => bail!("https client URLs need --cert-file and --key-file, or --auto-tls"),
        };
        let client_auth = match (self.client_cert_auth, &self.trusted_ca_file) {
            (true, None) => bail!("--client-cert-auth needs --trusted-ca-file"),
            // As in etcd, an authority alone already requires client certificates.
            (_, Some(_)) => ClientAuth::Required,
            (false, None) => ClientAuth::None,
        };
        if self.client_crl_file.is_some() && client_auth == ClientAuth::None {
            bail!("--client-crl-file needs --trusted-ca-file");
        }
        if !self.client_cert_allowed_hostname.is_empty() && client_auth == ClientAuth::None {
            bail!("--client-cert-allowed-hostname needs --trusted-ca-file");
        }
        let client_ca = self.trusted_ca_file.clone();
        let tls = ServerTls { cert, key, client_ca, client_auth, alpn: vec!["h2", "http/1.1"] };
        let allowed =
            Allowed { hosts: self.client_cert_allowed_hostname.clone(), ..Allowed::default() };
        Ok((Some(tls), Limits { crl: self.client_crl_file.clone(), allowed, ..self.limits()? }))
    }

    /// Versions and cipher suites, for clients and peers.
    fn limits(&self) -> Result<Limits> {
        let limits = Limits {
            min_version: version("--tls-min-version", &self.tls_min_version)?,
            max_version: self
                .tls_max_version
                .as_deref()
                .map_or(Ok(Version::Tls13), |text| version("--tls-max-version", text))?,
            cipher_suites: self.cipher_suites.clone(),
            ..Limits::default()
        };
        if limits.max_version < limits.min_version {
            bail!("--tls-max-version is older than --tls-min-version");
        }
        Ok(limits)
    }

    /// Separate client certificate for outgoing peer connections, if any.
    fn peer_client(&self) -> Result<Option<(PathBuf, PathBuf)>> {
        match (self.peer_client_cert_file.clone(), self.peer_client_key_file.clone()) {
            (Some(cert), Some(key)) => Ok(Some((cert, key))),
            (None, None) => Ok(None),
            _ => bail!("--peer-client-cert-file and --peer-client-key-file must be used together"),
        }
    }

    /// Accepted names in peer certificates.
    fn peer_allowed(&self) -> Result<Allowed> {
        let common_names = self.peer_cert_allowed_cn.clone();
        let hosts = self.peer_cert_allowed_hostname.clone();
        if !common_names.is_empty() && !hosts.is_empty() {
            bail!("--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive");
        }
        Ok(Allowed { common_names, hosts })
    }

    /// TLS configuration for peer traffic.
    pub(super) fn peer(&self, config: &store::Config, hosts: &[&str]) -> Result<store::PeerTls> {
        let allowed = self.peer_allowed()?;
        if self.peer_trusted_ca_file.is_none()
            && (self.peer_crl_file.is_some() || allowed != Allowed::default())
        {
            bail!(
                "--peer-crl-file, --peer-cert-allowed-cn and --peer-cert-allowed-hostname need \
                 --peer-trusted-ca-file"
            );
        }
        let (limits, has_ca) = (self.limits()?, self.peer_trusted_ca_file.is_some());
        match (&self.peer_cert_file, &self.peer_key_file) {
            (Some(_), Some(_)) if self.peer_client_cert_auth && !has_ca => {
                bail!("--peer-client-cert-auth needs --peer-trusted-ca-file")
            }
            (Some(cert), Some(key)) => Ok(store::PeerTls {
                ca: self.peer_trusted_ca_file.clone(),
                cert: cert.clone(),
                key: key.clone(),
                client: self.peer_client()?,
                crl: self.peer_crl_file.clone(),
                allowed,
                limits,
                verifies_address: self.peer_client_cert_auth
                    && !self.peer_skip_client_san_verification,
            }),
            _ if has_ca => {
                bail!("--peer-trusted-ca-file needs --peer-cert-file and --peer-key-file")
            }
            _ if self.peer_auto_tls => {
                // All members derive the same authority from the cluster token. As in etcd, this prevents
                // eavesdropping but not impersonation.
                let seed = Sha256::digest(format!("{COMMON_NAME} {}", config.token)).into();
                let authority = Authority::from_seed(COMMON_NAME, seed)?;
                let issued = issue(&authority, hosts)?;
                let dir = config.data_dir.join("fixtures").join("peer");
                let (cert, key, ca) = save(&dir, &authority, &issued)?;
                Ok(store::PeerTls { ca: Some(ca), cert, key, limits, ..store::PeerTls::default() })
            }
            _ => bail!(
                "https peer URLs need --peer-cert-file and --peer-key-file, or --peer-auto-tls"
            ),
        }
    }
}

/// Sets the paths of a certificate, its key and its authority, unless they are set.
fn fill(dir: &Path, paths: [&mut Option<PathBuf>; 3]) {
    for (path, name) in paths.into_iter().zip(["server.crt", "server.key", "ca.crt"]) {
        path.get_or_insert_with(|| dir.join(name));
    }
}

fn version(flag: &str, text: &str) -> Result<Version> {
    match text {
        "TLS1.2" => Ok(Version::Tls12),
        "TLS1.3" => Ok(Version::Tls13),
        other => bail!("{flag} must be TLS1.2 or TLS1.3, not {other:?}"),
    }
}

/// Issues a certificate for these hosts.
fn issue(authority: &Authority, hosts: &[&str]) -> Result<Issued> {
    let (mut ips, mut dns_names) = (Vec::new(), vec!["localhost".to_owned()]);
    for host in hosts {
        match host.parse::<IpAddr>() {
            Ok(ip) => ips.push(ip),
            Err(_) => dns_names.push((*host).to_owned()),
        }
    }
    let cn = COMMON_NAME.to_owned();
    let spec = CertSpec { cn, ips, dns_names, server: true, client: true, ..CertSpec::default() };
    Ok(authority.issue(&spec)?)
}

/// Writes certificate, key and authority; returns their paths.
fn save(dir: &Path, authority: &Authority, issued: &Issued) -> Result<(PathBuf, PathBuf, PathBuf)> {
    let path = |name: &str| dir.join(name);
    let (cert, key, ca) = (path("cert.pem"), path("key.pem"), path("ca.pem"));
    let write = || {
        std::fs::create_dir_all(dir)?;
        write_public(&cert, issued.cert_pem.as_bytes())?;
        write_secret(&key, issued.key_pem.as_bytes())?;
        write_public(&ca, authority.cert_pem().as_bytes())
    };
    write().with_context(|| format!("writing certificates to {}", dir.display()))?;
    Ok((cert, key, ca))
}
