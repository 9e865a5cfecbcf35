//! `trireme certs`: lists, renews and replaces the certificates on this machine.

mod authority;
pub(crate) mod renewal;

use anyhow::{Context, Result};
use jiff::Timestamp;
use serde::Serialize;
use std::path::{Path, PathBuf};
use stdx::pki::Certificate;

use crate::node::certificates::{Certificates, Settings};
use crate::terminal::{self, Output};

/// Seconds per day.
const DAY: i64 = 24 * 3600;

/// Check, renew or replace the certificates on this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory of certificates, as in trireme server and trireme node.
    #[arg(long, default_value = "/var/lib/trireme/pki", value_name = "DIR", global = true)]
    cert_dir: PathBuf,
    /// Kubeconfigs with client certificates [default: *.conf beside --cert-dir].
    #[arg(long, value_name = "FILE", global = true)]
    kubeconfig: Vec<PathBuf>,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text", global = true)]
    output: Output,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List certificates and the days until they expire.
    Check,
    /// Renew all certificates now. Signed by the local authority or, on a node, by the API server. Running processes
    /// reload them.
    Rotate,
    /// Rotate the certificate authority in three steps.
    Authority(authority::Args),
}

/// Runs the command.
pub(crate) async fn run(args: Args) -> Result<()> {
    match &args.action {
        Action::Check => {}
        Action::Rotate => rotate(&args).await?,
        Action::Authority(action) => {
            authority::run(&args.cert_dir, action)?;
            // Authorities are in these files too.
            renewal::renew_kubeconfigs(
                &args.cert_dir,
                &args.kubeconfigs()?,
                renewal::Selection::All,
            )?;
        }
    }
    let rows = inventory(&args.cert_dir, &args.kubeconfigs()?)?;
    match args.output {
        Output::Text => table(&rows),
        Output::Json => terminal::line(serde_json::to_string_pretty(&rows)?),
    }
    Ok(())
}

/// A certificate, as listed.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    file: PathBuf,
    subject: String,
    issuer: String,
    is_authority: bool,
    expires: String,
    days_left: i64,
}

impl Row {
    fn new(file: &Path, certificate: Certificate) -> Self {
        Self {
            file: file.to_owned(),
            expires: api::meta::rfc3339(certificate.not_after),
            days_left: certificate.remaining(Timestamp::now()).as_secs().div_euclid(DAY),
            subject: certificate.common_name,
            issuer: certificate.issuer,
            is_authority: certificate.is_authority,
        }
    }
}

/// Days until the first certificate on this machine expires; `None` without certificates.
pub(crate) fn min_days_left() -> Result<Option<i64>> {
    let cert_dir = crate::machine::files::pki();
    let rows = inventory(&cert_dir, &kubeconfigs_beside(&cert_dir)?)?;
    Ok(rows.iter().map(|row| row.days_left).min())
}

/// Lists the certificates in directories and kubeconfigs.
fn inventory(cert_dir: &Path, kubeconfigs: &[PathBuf]) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for dir in [cert_dir.to_owned(), cert_dir.join("etcd")] {
        for path in files(&dir, "crt")? {
            let pem = std::fs::read(&path).with_context(|| path.display().to_string())?;
            let all = Certificate::all_from_pem(&pem);
            let all = all.with_context(|| path.display().to_string())?;
            // Of a chain, only the leaf is listed; of a bundle of authorities, all are.
            let own = all.into_iter().enumerate().filter(|(at, one)| *at == 0 || one.is_authority);
            rows.extend(own.map(|(_, one)| Row::new(&path, one)));
        }
    }
    for path in kubeconfigs {
        if let Some((pem, _)) = client::kubeconfig::load(path)?.tls.identity_pem()? {
            rows.push(Row::new(path, Certificate::from_pem(&pem)?));
        }
    }
    Ok(rows)
}

impl Args {
    fn kubeconfigs(&self) -> Result<Vec<PathBuf>> {
        if !self.kubeconfig.is_empty() {
            return Ok(self.kubeconfig.clone());
        }
        kubeconfigs_beside(&self.cert_dir)
    }
}

/// Kubeconfigs beside a directory of certificates.
fn kubeconfigs_beside(cert_dir: &Path) -> Result<Vec<PathBuf>> {
    files(cert_dir.parent().unwrap_or(Path::new("/")), "conf")
}

/// Sorted files of a directory with this extension; empty if the directory does not exist.
fn files(dir: &Path, ending: &str) -> Result<Vec<PathBuf>> {
    let Ok(entries) = std::fs::read_dir(dir) else { return Ok(Vec::new()) };
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let mut paths =
        paths.collect::<Result<Vec<_>, _>>().with_context(|| dir.display().to_string())?;
    paths.retain(|path| path.extension().is_some_and(|found| found == ending) && path.is_file());
    paths.sort();
    Ok(paths)
}

fn table(rows: &[Row]) {
    let width = |text: fn(&Row) -> usize, title: &str| {
        rows.iter().map(text).max().unwrap_or(0).max(title.len())
    };
    let file = width(|row| row.file.display().to_string().len(), "FILE");
    let subject = width(|row| row.subject.len(), "SUBJECT");
    let issuer = width(|row| row.issuer.len(), "ISSUER");
    terminal::line(format!(
        "{:<file$}  {:<subject$}  {:<issuer$}  {:<20}  {:>9}",
        "FILE", "SUBJECT", "ISSUER", "EXPIRES", "DAYS LEFT"
    ));
    for row in rows {
        let name = row.file.display().to_string();
        terminal::line(format!(
            "{name:<file$}  {:<subject$}  {:<issuer$}  {:<20}  {:>9}",
            row.subject, row.issuer, row.expires, row.days_left
        ));
    }
}

/// Renews all certificates that can be signed here or requested from the API server.
async fn rotate(args: &Args) -> Result<()> {
    renewal::renew(&args.cert_dir, renewal::Selection::All)?;
    let kubeconfigs = args.kubeconfigs()?;
    if args.cert_dir.join("ca.key").exists() {
        return renewal::renew_kubeconfigs(&args.cert_dir, &kubeconfigs, renewal::Selection::All);
    }
    match settings(&args.cert_dir, &kubeconfigs)? {
        Some(settings) => Certificates::new(settings).renew_all().await,
        None => Ok(()),
    }
}

/// Settings of the node that these files belong to, if any.
fn settings(cert_dir: &Path, kubeconfigs: &[PathBuf]) -> Result<Option<Settings>> {
    let (mut node, mut proxy_kubeconfig, mut bootstrap_kubeconfig) = (None, None, None);
    for path in kubeconfigs {
        let Some((pem, _)) = client::kubeconfig::load(path)?.tls.identity_pem()? else {
            // Has a bootstrap token instead of a certificate.
            bootstrap_kubeconfig = Some(path.clone());
            continue;
        };
        let user = Certificate::from_pem(&pem)?.common_name;
        if let Some(name) = user.strip_prefix("system:node:") {
            node = Some((name.to_owned(), path.clone()));
        } else if user == "system:kube-proxy" {
            proxy_kubeconfig = Some(path.clone());
        }
    }
    let Some((name, kubeconfig)) = node else { return Ok(None) };
    let serving = cert_dir.join("kubelet.crt");
    let pem = std::fs::read(&serving).with_context(|| serving.display().to_string())?;
    let ip = stdx::PerFamily::first_of(Certificate::from_pem(&pem)?.ips);
    let ip = ip.with_context(|| format!("{} has no IP address", serving.display()))?;
    let cert_dir = cert_dir.to_owned();
    Ok(Some(Settings { name, ip, cert_dir, kubeconfig, proxy_kubeconfig, bootstrap_kubeconfig }))
}
