//! `trireme server`: a master. Store and API server are active on every master; scheduler and controllers run
//! everywhere and work while they hold their leader Lease.

mod certificates;
mod elected;
mod manifests;
mod only;

use anyhow::{Context, Result, bail};
use client::Client;
use std::{sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::task::JoinHandle;

use self::elected::Elected;
use crate::apiserver::feature_gates;
use crate::apiserver::flags::ApiFlags;
use crate::apiserver::other_flags::OtherFlags;
use crate::cloud_controller_manager::CloudFlags;
use crate::elected_flags::ElectedFlags;
use crate::store::{StoreFlags, serve_store};

/// Default data directory.
const DATA_DIR: &str = "/var/lib/trireme";
/// Interval of store compactions, and the history that they keep; kube-apiserver's default.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(300);
/// Memory for recent events. The API server has no watch cache: all its watches resume from these, or from disk.
const RING_BYTES: usize = 32 << 20;
/// Components selectable with `--components`.
const COMPONENTS: [&str; 5] =
    ["store", "apiserver", "controllers", "scheduler", "cloud-controller-manager"];

/// Run a master: store, API server, scheduler and controllers.
#[derive(Debug, clap::Args)]
#[command(mut_arg("listen_client_urls", |arg| arg.default_value("https://127.0.0.1:2379")))]
pub(crate) struct Args {
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    api: ApiFlags,
    #[command(flatten)]
    elected: ElectedFlags,
    #[command(flatten)]
    ports: elected::ElectedPorts,
    #[command(flatten)]
    other: OtherFlags,
    /// Comma-separated components to run.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "LIST",
        default_value = "store,apiserver,controllers,scheduler,cloud-controller-manager"
    )]
    components: Vec<String>,
    /// KubeSchedulerConfiguration of this master, reloaded when it changes [default: the ConfigMap kube-system/trireme-scheduler].
    #[arg(long, value_name = "FILE")]
    scheduler_config: Option<std::path::PathBuf>,
    #[command(flatten)]
    pod: only::PodFlags,
    #[command(flatten)]
    manifests: manifests::ManifestFlags,
    #[command(flatten)]
    cloud: CloudFlags,
}

impl Args {
    fn start_backups(&self, store: &store::Handle) {
        let data_dir = self.store.data_dir.as_deref().unwrap_or(DATA_DIR.as_ref());
        crate::backup::service::start(
            store,
            &self.store.name,
            data_dir,
            &self.api.cert_dir,
            self.api.encryption.config().file,
        );
    }

    fn wants(&self, component: &str) -> bool {
        self.components.iter().any(|one| one == component)
    }
}

/// Runs until SIGINT, SIGTERM or a failure of the store.
pub(crate) async fn run(args: Args) -> Result<()> {
    args.other.warn();
    if let Some(unknown) = args.components.iter().find(|name| !COMPONENTS.contains(&&***name)) {
        bail!("unknown component {unknown:?}; available: {}", COMPONENTS.join(", "));
    }
    if !args.wants("store") || !args.wants("apiserver") {
        bail!(
            "--components must include store and apiserver; the others have their own commands: trireme --help"
        );
    }
    announcer::reserve_descriptors();
    if let Some(component) = args.pod.only {
        return Box::pin(only::run(&args, component)).await;
    }
    let cloud = args.cloud.config(args.elected.cluster_cidr)?;
    crate::process_setup::protect_from_oom_killer();
    let replica = Replica::start(&args.store, &args.api, COMPACTION_INTERVAL).await?;
    args.start_backups(&replica.store);
    crate::status::api::record_failovers(&replica.store, &args.store.name);
    // The controllers need the combined permissions of many ServiceAccounts.
    let client = replica.client("system:kube-controller-manager", &["system:masters"]);
    let mut elected = Elected::new(&args, &replica.server.config, client);
    elected.start_controllers(replica.client("system:trireme-manifests", &["system:masters"]))?;
    elected.start_cloud(cloud);
    elected.start_scheduler(replica.client("system:kube-scheduler", &[]))?;
    crate::process_setup::notify_ready();
    let failed = tokio::select! {
        closed = replica.store.closed() => Some(closed),
        () = crate::dev::interrupted() => None,
    };
    if let Some(closed) = failed {
        return closed.context("store stopped");
    }
    // Shutdown order: release leader Leases, finish open requests, transfer Raft leadership.
    elected.stop().await;
    replica.stop().await
}

/// Store member and API server of this process.
pub(crate) struct Replica {
    pub store: store::Handle,
    server: Arc<server::Server>,
    store_stop: Shutdown,
    server_stop: Shutdown,
    address: crate::api_address::tasks::Handle,
    serving: JoinHandle<()>,
}

impl Replica {
    /// Starts both. The store is compacted at this interval.
    pub(crate) async fn start(
        flags: &StoreFlags,
        api: &ApiFlags,
        compaction_interval: Duration,
    ) -> Result<Self> {
        let (store_stop, server_stop) = (Shutdown::new(), Shutdown::new());
        let api = api.clone().with_address(flags.other_member()?);
        if flags.needs_certificates() {
            certificates::create(&api.cert_dir.join("etcd"), api.address())?;
        }
        api.renew_certificates(&server_stop)?;
        let mut flags = flags.clone().with_certificates(&api.cert_dir);
        flags.feature_gates = feature_gates::check(&flags.feature_gates, true)?;
        let config = store_config(&flags, compaction_interval)?;
        let clients = store::Serving::from(&config);
        let api_config = api.config(&flags.name)?;
        crate::certificate_metrics::report_master(&api.cert_dir, &api_config, &server_stop);
        let store = store::start(config, store_stop.clone()).await?;
        let serving = serve_store(clients, &store, &store_stop).await?;
        let storage = Arc::new(server::storage::embedded::Embedded::new(store.clone()));
        let server = server::Server::start(api_config, storage, server_stop.clone()).await?;
        let address = api.start_tasks(&server, Some(store.clone()));
        crate::faults::api::serve(&server, &api.cert_dir);
        crate::status::api::serve(&server, &api.cert_dir);
        Ok(Self { store, server, store_stop, server_stop, address, serving })
    }

    /// Client of this process's API server that authenticates as `user`.
    fn client(&self, user: &str, groups: &[&str]) -> Client {
        Client::local(self.server.local(user, groups), user.rsplit(':').next().unwrap_or(user))
    }

    /// Stops both: the API server finishes open requests, the store transfers leadership.
    pub(crate) async fn stop(self) -> Result<()> {
        self.address.release().await;
        withdraw(&self.server).await;
        self.server_stop.trigger();
        self.server.closed().await;
        self.store_stop.trigger();
        let _ = self.serving.await;
        self.store.closed().await.context("store stopped")
    }
}

/// Waits for `--shutdown-delay-duration`, or for a second signal.
pub(crate) async fn withdraw(server: &server::Server) {
    tokio::select! {
        () = server.withdraw() => {}
        () = crate::dev::interrupted() => {}
    }
}

/// Configuration of a store under an API server: compacted at this interval (zero disables it) unless a flag says
/// otherwise, and a NOSPACE alarm is disarmed once there is space again.
fn store_config(flags: &StoreFlags, compaction_interval: Duration) -> Result<store::Config> {
    let mut config = flags.config(DATA_DIR.into())?;
    config.auto_disarm = true;
    config.ring_bytes = RING_BYTES;
    if flags.auto_compaction_retention.is_none() && !compaction_interval.is_zero() {
        config.auto_compaction = store::AutoCompaction::Periodic(compaction_interval);
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use store::AutoCompaction::{Off, Periodic};

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn the_store_is_compacted_every_five_minutes_by_default() {
        let hour = Duration::from_secs(3600);
        for (flags, interval, expected) in [
            ("", COMPACTION_INTERVAL, Periodic(Duration::from_secs(300))),
            ("--auto-compaction-mode=revision", hour, Periodic(hour)),
            ("--auto-compaction-retention=1", COMPACTION_INTERVAL, Periodic(hour)),
            ("--auto-compaction-retention=0", COMPACTION_INTERVAL, Off),
            ("", Duration::ZERO, Off),
        ] {
            let plain = "--listen-client-urls=http://127.0.0.1:2379";
            let flags = ["x", plain].into_iter().chain(flags.split_whitespace());
            let line = Line::try_parse_from(flags.clone()).expect("flags");
            let config = store_config(&line.args.store, interval).expect("flags");
            let found = (config.auto_compaction, config.auto_disarm);
            assert_eq!(found, (expected, true), "{:?}", flags.collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_master_takes_the_flags_of_kube_apiserver() {
        let temporary = tempfile::tempdir().expect("a directory");
        let directory = format!("--cert-dir={}", temporary.path().display());
        let flags = "x --create-certificate --profiling=false --tracing-config-file=t --event-ttl=2h \
            --shutdown-delay-duration=7s --min-request-timeout=9 --default-unreachable-toleration-seconds=20 \
            --service-account-extend-token-expiration=false --kubelet-preferred-address-types=Hostname,ExternalIP";
        let line =
            Line::try_parse_from(flags.split(' ').chain([directory.as_str()])).expect("flags");
        let config = line.args.api.config("m").expect("a configuration");
        assert_eq!((config.event_ttl_seconds, config.min_watch_seconds), (7200, 9));
        assert_eq!(
            (config.not_ready_toleration_seconds, config.unreachable_toleration_seconds),
            (300, 20)
        );
        assert_eq!(config.shutdown_delay, Duration::from_secs(7));
        assert_eq!(config.agent_address_types, ["Hostname", "ExternalIP"]);
        assert!(!config.extend_token_expiration);
    }

    #[test]
    fn missing_certificates_for_etcd_clients_are_created() {
        let temporary = tempfile::tempdir().expect("a directory");
        let dir = temporary.path().to_owned();
        let line = Line::try_parse_from(["x"]).expect("flags");
        let flags = line.args.store;
        assert!(flags.needs_certificates());
        certificates::create(&dir.join("etcd"), line.args.api.address()).expect("created");
        let created = std::fs::read(dir.join("etcd/client.crt")).expect("a certificate");
        let config = store_config(&flags.with_certificates(&dir), Duration::ZERO).expect("flags");
        assert!(config.listen_client.iter().all(|listen| listen.secure));
        let tls = config.client_tls.expect("certificates");
        assert_eq!(tls.client_auth, stdx::tls::ClientAuth::Required);
        certificates::create(&dir.join("etcd"), line.args.api.address()).expect("kept");
        assert_eq!(std::fs::read(dir.join("etcd/client.crt")).expect("a certificate"), created);

        let others = [
            "--listen-client-urls=http://127.0.0.1:2379",
            "--listen-peer-urls=https://127.0.0.1:2380",
        ];
        for flag in others {
            let flags = Line::try_parse_from(["x", flag]).expect("flags").args.store;
            assert!(!flags.needs_certificates(), "{flag}");
        }
    }
}
