//! `trireme server --only`: one component of a master as a process of its own, with the flags of the whole master.
//!
//! Each uses only the component below it on the same machine, and waits for it instead of exiting into a back-off.

use anyhow::{Context, Result};
use client::{Client, Tls};
use server::storage::etcd::{self, Etcd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::tls::ClientTls;
use stdx::{FailureLog, Shutdown};

use super::elected::Elected;
use super::{Args, COMPACTION_INTERVAL, store_config, withdraw};
use crate::apiserver::feature_gates;
use crate::apiserver::flags::ApiFlags;
use crate::machine::pki::Authorities;
use crate::machine::ports::url;
use crate::machine::static_pods::Component;
use crate::store::serve_store;

const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
pub(super) struct PodFlags {
    /// Run only this component, as its static Pod does. The others must run on the same machine, with the same flags.
    #[arg(long, value_name = "COMPONENT")]
    pub(super) only: Option<Component>,
    /// Directories that static Pods mount besides those that other flags name, such as that of a KMS plugin's socket.
    #[arg(long = "static-pod-mounts", value_delimiter = ',', value_name = "DIR")]
    _mounts: Vec<PathBuf>,
}

/// Runs until SIGINT, SIGTERM or a failure.
pub(super) async fn run(args: &Args, component: Component) -> Result<()> {
    let interrupted = Shutdown::new();
    // The handler comes before the lock: process 1 of a container ignores signals without one.
    let mut signal = Box::pin(crate::dev::interrupted());
    if futures::poll!(&mut signal).is_ready() {
        return Ok(());
    }
    let trigger = interrupted.clone();
    stdx::task::spawn("signals", async move {
        signal.await;
        trigger.trigger();
    });
    if !interrupted.guard(component.occupy()).await.unwrap_or(Ok(false))? {
        return Ok(());
    }
    let api = args.api.clone().with_address(args.store.other_member()?);
    match component {
        Component::Store => Box::pin(run_store(args, &interrupted)).await,
        Component::Apiserver => Box::pin(run_api_server(args, &api, &interrupted)).await,
        _ => run_elected(args, &api, component, &interrupted).await,
    }
}

fn member_config(args: &Args) -> Result<store::Config> {
    let mut flags = args.store.clone().with_certificates(&args.api.cert_dir);
    flags.feature_gates = feature_gates::check(&flags.feature_gates, true)?;
    let mut config = store_config(&flags, COMPACTION_INTERVAL)?;
    // The API server binds a gang in one transaction.
    config.bulk_txns = true;
    Ok(config)
}

async fn run_store(args: &Args, interrupted: &Shutdown) -> Result<()> {
    let (config, stop) = (member_config(args)?, Shutdown::new());
    let clients = store::Serving::from(&config);
    let Some(store) = interrupted.guard(store::start(config, stop.clone())).await else {
        return Ok(());
    };
    let store = store?;
    let serving = serve_store(clients, &store, &stop).await?;
    args.start_backups(&store);
    crate::status::api::record_failovers(&store, &args.store.name);
    if let Some(closed) = interrupted.guard(store.closed()).await {
        return closed.context("store stopped");
    }
    stop.trigger();
    let _ = serving.await;
    store.closed().await.context("store stopped")
}

async fn run_api_server(args: &Args, api: &ApiFlags, interrupted: &Shutdown) -> Result<()> {
    let stop = Shutdown::new();
    // Before the store is needed, whose certificates may have expired too.
    api.renew_certificates(&stop)?;
    let config = api.config(&args.store.name)?;
    crate::certificate_metrics::report_master(&api.cert_dir, &config, &stop);
    let [ca, cert, key] = ["ca.crt", "client.crt", "client.key"]
        .map(|name| Some(api.cert_dir.join("etcd").join(name)));
    // The store compacts itself.
    let member = etcd::Config {
        ca,
        cert,
        key,
        compaction: Duration::ZERO,
        ..etcd::Config::new(member_config(args)?.client_urls)
    };
    let Some(storage) = interrupted.guard(Box::pin(connect(&member, &stop))).await else {
        return Ok(());
    };
    storage.stand_for_election(&stop);
    let server = server::Server::start(config, Arc::new(storage), stop.clone()).await?;
    crate::faults::api::serve(&server, &api.cert_dir);
    crate::status::api::serve(&server, &api.cert_dir);
    let address = api.start_tasks(&server, None);
    interrupted.triggered().await;
    address.release().await;
    withdraw(&server).await;
    stop.trigger();
    server.closed().await;
    Ok(())
}

/// Waits until the member runs, votes and has a quorum.
async fn connect(member: &etcd::Config, stop: &Shutdown) -> Etcd {
    let mut failures = FailureLog::new("first read of this master's store");
    loop {
        let connected = Etcd::connect(member, stop).await;
        failures.record(&connected);
        if let Ok(storage) = connected {
            return storage;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn run_elected(
    args: &Args,
    api: &ApiFlags,
    component: Component,
    interrupted: &Shutdown,
) -> Result<()> {
    let config = api.config(&args.store.name)?;
    let client = client(api, &config, component)?;
    if interrupted.guard(until_ready(&client)).await.is_none() {
        return Ok(());
    }
    let mut elected = Elected::new(args, &config, client.clone());
    if component == Component::Scheduler {
        elected.start_scheduler(client)?;
    } else {
        elected.start_controllers(client.with_user_agent("trireme-manifests"))?;
        elected.start_cloud(args.cloud.config(args.elected.cluster_cidr)?);
    }
    interrupted.triggered().await;
    elected.stop().await;
    Ok(())
}

/// Waits for the API server, so that its absence is one line in the log instead of one for each informer.
async fn until_ready(client: &Client) {
    let mut failures = FailureLog::new("readiness check of this master's API server");
    while let Err(error) = client.text("/readyz").await {
        failures.failed(
            stdx::chain(&error).lines().find(|line| !line.starts_with("[+]")).unwrap_or_default(),
        );
        tokio::time::sleep(RETRY_DELAY).await;
    }
    failures.succeeded();
}

/// Client of this master's API server, which renews the certificate with all others in its directory.
fn client(api: &ApiFlags, config: &server::Config, component: Component) -> Result<Client> {
    let name = component.name();
    let [cert, key] = ["crt", "key"].map(|ending| api.cert_dir.join(name).with_extension(ending));
    let [authorities, own] =
        [&api.ca_file(), &cert].map(|path| std::fs::read(path).unwrap_or_default());
    if !key.exists() || stdx::pki::issuer_index(&authorities, &own).is_none() {
        let groups: &[&str] =
            if component == Component::Controllers { &["system:masters"] } else { &[] };
        Authorities::open(&api.cert_dir)?.issue_component(&api.cert_dir, name, groups)?;
    }
    let tls = Tls::Files(ClientTls {
        ca: Some(api.ca_file()),
        cert: Some(cert),
        key: Some(key),
        ..ClientTls::default()
    });
    let servers = vec![url(api.address(), config.listen.port()).parse()?];
    Ok(Client::remote(client::Config {
        servers,
        tls,
        user_agent: name.into(),
        ..client::Config::default()
    })?)
}
