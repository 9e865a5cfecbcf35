//! Renews the certificates of a master, whose directory holds the authorities and their keys.

use anyhow::{Context, Result};
use client::kubeconfig::{self, Contents};
use jiff::Timestamp;
use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::Shutdown;
use stdx::pki::{Authority, Certificate, finish_write, issuer_index};

use super::files;

/// Fraction of the lifetime after which a certificate is renewed.
const RENEWAL_FRACTION: f64 = 2.0 / 3.0;
/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Selection of certificates to renew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// Certificates that expire soon or whose authority is being rotated.
    Due,
    /// All certificates.
    All,
}

impl Selection {
    /// Whether a certificate is selected. Never one of an unknown authority: those are managed by the administrator.
    fn includes(self, authorities: &[u8], pem: &[u8]) -> Result<bool> {
        let Some(index) = issuer_index(authorities, pem) else { return Ok(false) };
        let until = Certificate::from_pem(pem)?.at_lifetime_fraction(RENEWAL_FRACTION);
        Ok(self == Self::All || index > 0 || until <= Timestamp::now())
    }
}

/// Authority of a directory, with the PEM bundle of all trusted ones; `None` without its key.
fn authority(folder: &Path) -> Result<Option<(Authority, String)>> {
    let read = |name: &str| std::fs::read_to_string(folder.join(name)).ok();
    let (Some(cert), Some(key)) = (read("ca.crt"), read("ca.key")) else { return Ok(None) };
    let authority = Authority::from_pem(&cert, &key);
    let authority = authority.with_context(|| format!("authority in {}", folder.display()))?;
    Ok(Some((authority, cert)))
}

/// Renews the certificates in a directory and its subdirectory `etcd`. Running servers and clients reload them.
pub(crate) fn renew(cert_dir: &Path, selection: Selection) -> Result<()> {
    let _lock = lock(cert_dir);
    for folder in [cert_dir.to_owned(), cert_dir.join("etcd")] {
        let certificates = files(&folder, "crt")?;
        let pairs = certificates.iter().map(|cert| (cert, cert.with_extension("key")));
        for (cert, key) in pairs.clone().filter(|(_, key)| key.exists()) {
            finish_write(cert, &key).with_context(|| cert.display().to_string())?;
        }
        let Some((authority, authorities)) = authority(&folder)? else { continue };
        let is_leaf = |cert: &Path| {
            !cert.file_stem().is_some_and(|name| name.to_string_lossy().starts_with("ca"))
        };
        for (cert, key) in pairs.filter(|(cert, key)| key.exists() && is_leaf(cert)) {
            let pem = std::fs::read(cert).with_context(|| cert.display().to_string())?;
            if selection
                .includes(authorities.as_bytes(), &pem)
                .with_context(|| cert.display().to_string())?
            {
                let issued = authority.issue(&Certificate::from_pem(&pem)?.spec())?;
                issued.write(cert, &key).with_context(|| cert.display().to_string())?;
                tracing::info!(file = %cert.display(), "certificate renewed");
            }
        }
    }
    Ok(())
}

/// Keeps two renewals from undoing each other; `None` without the authority's key or without locks. The directory
/// itself is locked by each write of a pair.
fn lock(cert_dir: &Path) -> Option<File> {
    File::open(cert_dir.join("ca.key")).ok().filter(|key| key.lock().is_ok())
}

/// Adds and removes names and addresses in the serving certificates of API server and store, unless the administrator
/// manages them.
pub(crate) fn change_names(
    cert_dir: &Path,
    add: &BTreeSet<String>,
    remove: &BTreeSet<String>,
) -> Result<()> {
    if add.is_empty() && remove.is_empty() {
        return Ok(());
    }
    let _lock = lock(cert_dir);
    for cert in ["apiserver.crt", "etcd/server.crt"].map(|name| cert_dir.join(name)) {
        let Some((authority, authorities)) =
            authority(stdx::file::parent(&cert))?.filter(|_| cert.exists())
        else {
            continue;
        };
        let pem = std::fs::read(&cert).with_context(|| cert.display().to_string())?;
        let mut spec = Certificate::from_pem(&pem)?.spec();
        let old: BTreeSet<String> =
            spec.ips.drain(..).map(|ip| ip.to_string()).chain(spec.dns_names.drain(..)).collect();
        let new = &(&old - remove) | add;
        if new == old || issuer_index(authorities.as_bytes(), &pem).is_none() {
            continue;
        }
        for name in new {
            match name.parse() {
                Ok(ip) => spec.ips.push(ip),
                Err(_) => spec.dns_names.push(name),
            }
        }
        authority
            .issue(&spec)?
            .write(&cert, &cert.with_extension("key"))
            .with_context(|| cert.display().to_string())?;
        tracing::info!(file = %cert.display(), "names in certificate changed");
    }
    Ok(())
}

/// Renews the client certificates in kubeconfigs, signed by the authority of this directory.
pub(crate) fn renew_kubeconfigs(
    cert_dir: &Path,
    paths: &[PathBuf],
    selection: Selection,
) -> Result<()> {
    let Some((authority, authorities)) = authority(cert_dir)? else { return Ok(()) };
    for path in paths {
        let config = kubeconfig::load(path)?;
        let Some((pem, _)) = config.tls.identity_pem()? else { continue };
        if !selection.includes(authorities.as_bytes(), &pem)? {
            continue;
        }
        let certificate = Certificate::from_pem(&pem)?;
        let issued = authority.issue(&certificate.spec())?;
        let contents = Contents {
            cluster: "trireme".to_owned(),
            servers: config.servers,
            user: certificate.common_name,
            ca_pem: authorities.clone(),
            identity: Some((issued.cert_pem, issued.key_pem)),
            token: None,
        };
        contents.write(path)?;
        tracing::info!(file = %path.display(), "client certificate renewed");
    }
    Ok(())
}

/// Renews due certificates until shutdown, at first those that expired while this master was off.
pub(crate) async fn keep(cert_dir: PathBuf, shutdown: Shutdown) {
    loop {
        let renewed = renew(&cert_dir, Selection::Due).and_then(|()| {
            renew_kubeconfigs(&cert_dir, &super::kubeconfigs_beside(&cert_dir)?, Selection::Due)
        });
        if let Err(error) = renewed {
            tracing::warn!(error = format!("{error:#}"), "certificate renewal failed");
        }
        if shutdown.guard(tokio::time::sleep(CHECK_INTERVAL)).await.is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::pki::{CertSpec, write_public, write_secret};

    #[test]
    fn certificates_of_unknown_authorities_are_not_renewed() {
        let temporary = tempfile::tempdir().expect("a directory");
        let dir = temporary.path().to_owned();
        let file = |name: &str| dir.join(name);
        let ours = Authority::create("authority").expect("an authority");
        let other = Authority::create("authority").expect("an authority");
        write_public(&file("ca.crt"), ours.cert_pem().as_bytes()).expect("a writable directory");
        write_secret(&file("ca.key"), ours.key_pem().as_bytes()).expect("a writable directory");
        let spec = CertSpec { cn: "kube-apiserver".into(), server: true, ..CertSpec::default() };
        for (name, authority) in [("apiserver", &ours), ("foreign", &other)] {
            let issued = authority.issue(&spec).expect("a certificate");
            let paths = (file(&format!("{name}.crt")), file(&format!("{name}.key")));
            issued.write(&paths.0, &paths.1).expect("a writable directory");
        }
        let read = |name: &str| std::fs::read(file(name)).expect("a certificate");
        let before = ["apiserver.crt", "foreign.crt", "ca.crt"].map(read);
        renew(&dir, Selection::Due).expect("no error");
        assert_eq!(["apiserver.crt", "foreign.crt", "ca.crt"].map(read), before, "none is due");
        renew(&dir, Selection::All).expect("no error");
        let after = ["apiserver.crt", "foreign.crt", "ca.crt"].map(read);
        assert_ne!(after[0], before[0]);
        assert_eq!(after[1..], before[1..]);
    }
}
