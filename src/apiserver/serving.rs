//! Flags of the HTTPS port, and the certificate that a server creates for itself under the name `kube-apiserver`.

use anyhow::{Context, Result, anyhow, bail};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use stdx::pki::{Authority, CertSpec};
use stdx::tls::{Limits, SniCertificate, Version};

/// Flags of the HTTPS port; names are kube-apiserver's.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ServingFlags {
    /// Serving certificate [default: apiserver.crt in --cert-dir].
    #[arg(long, value_name = "FILE", requires = "tls_private_key_file")]
    tls_cert_file: Option<PathBuf>,
    /// Private key of the serving certificate [default: apiserver.key in --cert-dir].
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_private_key_file: Option<PathBuf>,
    /// Serving certificate for clients that ask for one of these names [default: its own]. Can be repeated.
    #[arg(long, value_name = "CERT,KEY[:NAME,...]")]
    tls_sni_cert_key: Vec<String>,
    /// Cipher suites [default: all secure ones].
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    tls_cipher_suites: Vec<String>,
    /// `--tls-min-version` of kube-apiserver, whose name is a flag of the store here.
    #[arg(long = super::command_line::TLS_MIN_VERSION, hide = true, default_value = "VersionTLS12")]
    pub(super) apiserver_tls_min_version: String,
    /// Create a certificate in `--cert-dir` if there is none.
    #[arg(long = super::command_line::SELF_SIGNED, hide = true)]
    pub(super) creates_certificate: bool,
}

impl ServingFlags {
    /// Certificate and key; creates them if they are missing and this is allowed.
    pub(super) fn certificate(
        &self,
        cert_dir: &Path,
        address: IpAddr,
    ) -> Result<(PathBuf, PathBuf)> {
        if let (Some(cert), Some(key)) = (&self.tls_cert_file, &self.tls_private_key_file) {
            return Ok((cert.clone(), key.clone()));
        }
        let (cert, key) = (cert_dir.join("apiserver.crt"), cert_dir.join("apiserver.key"));
        if self.creates_certificate && !cert.exists() && !key.exists() {
            create(&cert, &key, address)
                .with_context(|| format!("creating a certificate in {}", cert_dir.display()))?;
        }
        for needed in [&cert, &key] {
            if !needed.exists() {
                bail!("{} not found: see --cert-dir", needed.display());
            }
        }
        Ok((cert, key))
    }

    /// Certificates by server name.
    pub(super) fn sni_certificates(&self) -> Result<Vec<SniCertificate>> {
        let given = self.tls_sni_cert_key.iter().filter(|text| !matches!(text.as_str(), "" | "[]"));
        given
            .map(|text| {
                text.parse::<SniCertificate>()
                    .map_err(|why| anyhow!("--tls-sni-cert-key={text}: {why}"))
            })
            .collect()
    }

    /// Restrictions on connections.
    pub(super) fn limits(&self) -> Result<Limits> {
        let min_version = match self.apiserver_tls_min_version.as_str() {
            "VersionTLS12" | "TLS1.2" => Version::Tls12,
            "VersionTLS13" | "TLS1.3" => Version::Tls13,
            other => bail!("--tls-min-version must be VersionTLS12 or VersionTLS13, not {other:?}"),
        };
        let cipher_suites = self.tls_cipher_suites.clone();
        Ok(Limits { min_version, cipher_suites, ..Limits::default() })
    }
}

/// Creates a serving certificate with an authority of its own.
fn create(cert: &Path, key: &Path, address: IpAddr) -> Result<()> {
    let authority = Authority::create(&format!("{address}-ca"))?;
    let names = ["kubernetes.default.svc", "kubernetes.default", "kubernetes", "localhost"];
    let issued = authority.issue(&CertSpec {
        cn: address.to_string(),
        ips: vec![address],
        dns_names: names.map(str::to_owned).into(),
        server: true,
        ..CertSpec::default()
    })?;
    let chain = format!("{}{}", issued.cert_pem, authority.cert_pem());
    stdx::pki::write_secret(key, issued.key_pem.as_bytes())?;
    stdx::pki::write_public(cert, chain.as_bytes())?;
    Ok(())
}
