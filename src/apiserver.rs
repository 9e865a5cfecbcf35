//! `trireme apiserver`: an API server without scheduler and controllers, on an embedded store member or an external
//! etcd.

mod admission;
mod audit;
mod authentication;
mod authorization;
pub(crate) mod command_line;
mod control_plane_label;
mod encryption;
pub(crate) mod feature_gates;
pub(crate) mod flags;
pub(crate) mod other_flags;
mod serving;
mod serving_names;
mod unused_storage;

use anyhow::{Context, Result};
use flags::ApiFlags;
use other_flags::OtherFlags;
use std::{path::PathBuf, sync::Arc, time::Duration};
use stdx::Shutdown;

use crate::server::{Replica, withdraw};
use crate::store::{StoreFlags, duration};

/// Run the API server alone, on an embedded store member or an external etcd (--etcd-servers).
///
/// Accepts kube-apiserver's flags. A binary or link named `kube-apiserver` behaves as this command.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    // First, because the others take their values out of the matches.
    #[command(flatten)]
    unused: unused_storage::UnusedStorage,
    #[command(flatten)]
    etcd: EtcdFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    api: ApiFlags,
    #[command(flatten)]
    other: OtherFlags,
}

/// Flags of an external etcd; names are kube-apiserver's.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "External etcd")]
struct EtcdFlags {
    /// URLs of an external etcd v3 (etcd or `trireme store`). Of the store's flags only --name applies then. Leader
    /// election waits for Leases to expire: early release of a dead holder's Lease needs the embedded store.
    #[arg(long, value_delimiter = ',', value_name = "URL")]
    etcd_servers: Vec<String>,
    /// Certificate authority of the etcd servers; required for https.
    #[arg(long, value_name = "FILE")]
    etcd_cafile: Option<PathBuf>,
    /// Client certificate for etcd.
    #[arg(long, value_name = "FILE", requires = "etcd_keyfile")]
    etcd_certfile: Option<PathBuf>,
    /// Private key of the client certificate.
    #[arg(long, value_name = "FILE", requires = "etcd_certfile")]
    etcd_keyfile: Option<PathBuf>,
    /// Prefix of all keys in the external etcd.
    #[arg(long, default_value = "/registry")]
    etcd_prefix: String,
    /// Interval of compaction requests, to etcd or the embedded store; 0s disables them.
    #[arg(long, default_value = "5m", value_parser = duration::parse)]
    etcd_compaction_interval: Duration,
}

impl EtcdFlags {
    /// Storage configuration; `None` without an external etcd.
    fn config(&self) -> Option<server::storage::etcd::Config> {
        let mut config = server::storage::etcd::Config::new(self.etcd_servers.clone());
        config.ca.clone_from(&self.etcd_cafile);
        config.cert.clone_from(&self.etcd_certfile);
        config.key.clone_from(&self.etcd_keyfile);
        config.prefix.clone_from(&self.etcd_prefix);
        config.compaction = self.etcd_compaction_interval;
        (!config.servers.is_empty()).then_some(config)
    }
}

/// Runs until SIGINT, SIGTERM or a failure of the store.
pub(crate) async fn run(args: Args) -> Result<()> {
    args.other.warn();
    args.unused.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    if let Some(config) = args.etcd.config() {
        return run_on_external_etcd(&args, &config).await;
    }
    let replica =
        Replica::start(&args.store, &args.api, args.etcd.etcd_compaction_interval).await?;
    tokio::select! {
        closed = replica.store.closed() => return closed.context("store stopped"),
        () = crate::dev::interrupted() => {}
    }
    replica.stop().await
}

/// Runs on an external etcd until SIGINT or SIGTERM.
async fn run_on_external_etcd(args: &Args, config: &server::storage::etcd::Config) -> Result<()> {
    feature_gates::check(&args.store.feature_gates, false)?;
    let shutdown = Shutdown::new();
    args.api.renew_certificates(&shutdown)?;
    let mut api = args.api.clone().with_address(None);
    if let Some(version) = &args.unused.tls_min_version {
        api.serving.apiserver_tls_min_version.clone_from(version);
    }
    let api = api.config(&args.store.name)?;
    crate::certificate_metrics::report_master(&args.api.cert_dir, &api, &shutdown);
    let storage = server::storage::etcd::Etcd::connect(config, &shutdown);
    let storage = Box::pin(storage).await.context("connecting to --etcd-servers")?;
    storage.stand_for_election(&shutdown);
    let server = server::Server::start(api, Arc::new(storage), shutdown.clone()).await?;
    let address = args.api.start_tasks(&server, None);
    crate::dev::interrupted().await;
    address.release().await;
    withdraw(&server).await;
    shutdown.trigger();
    server.closed().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn flags_of_the_unused_storage_cause_warnings() {
        let unused = |line: &str| Line::try_parse_from(line.split(' ')).expect("flags").args.unused;
        let external =
            unused("x --etcd-servers=http://a --data-dir=d --tls-min-version VersionTLS13");
        assert_eq!(external.warnings, ["--data-dir has no effect with --etcd-servers"]);
        assert_eq!(external.tls_min_version.as_deref(), Some("VersionTLS13"));
        let embedded = unused("x --data-dir=d --etcd-prefix=/p");
        assert_eq!(embedded.warnings, ["--etcd-prefix has no effect without --etcd-servers"]);
    }

    #[test]
    fn etcd_servers_select_an_external_etcd() {
        let parse = |flags: &[&str]| Line::try_parse_from([&["x"], flags].concat());
        let config = |flags: &[&str]| parse(flags).expect("flags").args.etcd.config();
        assert!(config(&[]).is_none());
        let config = config(&["--etcd-servers=http://a:1,http://b:2"]).expect("external etcd");
        assert_eq!(config.servers, ["http://a:1", "http://b:2"]);
        assert_eq!(config.prefix, "/registry");
        assert_eq!(config.compaction, Duration::from_secs(300));
        assert!(parse(&["--etcd-certfile=x"]).is_err());
    }
}
