//! `trireme controllers`: the controllers alone, against any API server.

use anyhow::{Context, Result};
use client::{Client, Informers, election};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use stdx::Shutdown;
use stdx::reload::Reload;

use crate::elected_flags::ElectedFlags;

/// Interval at which the files of the certificate authorities are checked.
const AUTHORITY_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Run the controllers alone, against any API server.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Kubeconfig with the API servers and credentials.
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: PathBuf,
    /// Certificate authority of the API servers, published to every namespace in ConfigMap kube-root-ca.crt.
    #[arg(long, value_name = "FILE")]
    root_ca_file: PathBuf,
    /// CIDR range of Service cluster IPs, as configured in the API servers.
    #[arg(long, default_value = "10.96.0.0/16")]
    service_cluster_ip_range: stdx::PerFamily<ipnet::IpNet>,
    /// Let the cluster's DNS run on nodes that a cloud's own controller manager has yet to initialize.
    #[arg(long, value_name = "NAME", value_parser = ["external"])]
    cloud_provider: Option<String>,
    #[command(flatten)]
    port: crate::component_port::PortFlags,
    #[command(flatten)]
    flags: ElectedFlags,
}

/// Configuration of the controllers, reloaded when the files of the certificate authorities change.
pub(crate) type Configuration = Reload<controllers::Config, Invalid>;

/// Error of loading the configuration.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub(crate) struct Invalid(anyhow::Error);

/// Loads the configuration; `root_ca_file` has the certificate authorities of the API servers.
pub(crate) fn configuration(
    flags: ElectedFlags,
    instance: &str,
    root_ca_file: &Path,
    services: stdx::PerFamily<ipnet::IpNet>,
) -> Result<Arc<Configuration>> {
    let mut files = flags.signing_files();
    files.push(root_ca_file.to_owned());
    let (instance, root_ca_file) = (instance.to_owned(), root_ca_file.to_owned());
    let load = move || {
        let root_ca = std::fs::read_to_string(&root_ca_file)
            .with_context(|| format!("reading {}", root_ca_file.display()));
        root_ca.and_then(|pem| flags.controllers(&instance, pem, services)).map_err(Invalid)
    };
    Ok(Arc::new(Reload::new(files, load).map_err(|Invalid(error)| error)?))
}

/// Runs the controllers for a term. They restart when the certificate authorities change.
pub(crate) async fn lead(config: Arc<Configuration>, informers: Informers, term: election::Term) {
    while !term.shutdown.is_triggered() {
        let (current, generation) = config.get_with_generation();
        let stop = term.shutdown.child();
        let running = async {
            let current = controllers::Config::clone(&current);
            let client = term.client.clone();
            let ended = controllers::run(current, client, informers.clone(), stop.clone()).await;
            stop.trigger();
            ended
        };
        let changed = async {
            while config.get_with_generation().1 == generation {
                tokio::time::sleep(AUTHORITY_CHECK_INTERVAL).await;
            }
            tracing::info!("certificate authorities changed, restarting the controllers");
            stop.trigger();
        };
        let (ended, _) = tokio::join!(running, stop.guard(changed));
        if let Err(error) = ended {
            tracing::error!(error = stdx::chain(&error), "controllers stopped");
            return;
        }
    }
}

/// Runs until SIGINT or SIGTERM.
pub(crate) async fn run(mut args: Args) -> Result<()> {
    args.flags.external_cloud_provider = args.cloud_provider.is_some();
    let host = nix::unistd::gethostname().context("reading the host name")?;
    let host = host.to_string_lossy().into_owned();
    let services = args.service_cluster_ip_range;
    let config = configuration(args.flags, &host, &args.root_ca_file, services)?;
    let client = Client::from_kubeconfig(&args.kubeconfig)?;
    let shutdown = Shutdown::new();
    args.port.serve(crate::component_port::CONTROLLERS, &client, &shutdown)?;
    let informers = Informers::new(client.clone(), shutdown.clone());
    controllers::start_informers(&informers);
    let election = election::Config::new("kube-controller-manager", &host);
    let running = election::run(election, client, shutdown.clone(), move |term| {
        lead(config.clone(), informers.clone(), term)
    });
    crate::proxy::until_interrupted(Box::pin(running), &shutdown).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use stdx::pki::{Authority, write_public, write_secret};

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: ElectedFlags,
    }

    #[test]
    fn controllers_get_the_authority_that_replaces_another() {
        let temporary = tempfile::tempdir().expect("a directory");
        let dir = temporary.path().to_owned();
        let (cert, key) = (dir.join("ca.crt"), dir.join("ca.key"));
        let [old, new] = ["old", "new"].map(|name| Authority::create(name).expect("an authority"));
        let write_cert = |one: &Authority| write_public(&cert, one.cert_pem().as_bytes());
        let write_key = |one: &Authority| write_secret(&key, one.key_pem().as_bytes());
        write_cert(&old).and_then(|()| write_key(&old)).expect("a writable directory");
        let files = [("cert", &cert), ("key", &key)]
            .map(|(name, path)| format!("--cluster-signing-{name}-file={}", path.display()));
        let line = Line::try_parse_from(["x".to_owned()].into_iter().chain(files)).expect("flags");
        let services = "10.96.0.0/16".parse().expect("a range");
        let config = configuration(line.flags, "m1", &cert, services).expect("valid files");
        let (first, generation) = config.get_with_generation();
        assert_eq!((first.root_ca_pem.as_str(), generation), (old.cert_pem(), 0));
        // Both are trusted while the new one replaces the old one.
        let both = [new.cert_pem(), old.cert_pem()].concat();
        write_public(&cert, both.as_bytes()).expect("a writable directory");
        assert_eq!(config.get().root_ca_pem, both);
        write_key(&new).and_then(|()| write_cert(&new)).expect("a writable directory");
        let (last, generation) = config.get_with_generation();
        assert_eq!((last.root_ca_pem.as_str(), generation), (new.cert_pem(), 2));
    }
}
