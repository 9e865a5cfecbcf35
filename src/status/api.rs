//! The masters' part of `trireme status` as a [route of the API server](server::cluster_status).
//!
//! It is collected when a client asks, and needs no quorum. Nodes are left out: they have their own permission, and a
//! client can watch them.

use anyhow::{Context, Result};
use api::status::Status;
use client::Client;
use serde_json::json;
use server::storage::{self, embedded::Embedded};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::{sync::Mutex, time::timeout};

use super::verdict::Verdict;
use super::{Holders, members};
use crate::machine::{files, health};
use crate::target_cluster;

/// Time in which further readers get the same response.
const CACHE_TIME: Duration = Duration::from_secs(1);

struct Reporter {
    master: String,
    /// Data directory of a dev cluster.
    dev_dir: Option<PathBuf>,
    /// The last response, with its time. Locked while collecting, so that concurrent readers share the result.
    last: Mutex<Option<(Instant, Result<String, Status>)>>,
}

/// Serves the route if this is a master of `dev`, `init` or `join`. Others have no credentials for their peers.
pub(crate) fn serve(server: &Arc<server::Server>, cert_dir: &Path) {
    let master = server.config.name.clone();
    let dev_dir = cert_dir.ancestors().nth(2).and_then(|dir| crate::dev::open(dir).ok());
    let dev_dir = dev_dir.filter(|(dir, _)| cert_dir.starts_with(dir.host(&master)));
    let dev_dir = dev_dir.map(|(dir, _)| dir.path().to_owned());
    if dev_dir.is_none() && (cert_dir != files::pki() || !files::kubeconfig("admin").exists()) {
        return;
    }
    let reporter = Arc::new(Reporter { master, dev_dir, last: Mutex::default() });
    let weak = Arc::downgrade(server);
    server.serve_cluster_status(Box::new(move |storage| {
        let (server, reporter) = (weak.upgrade(), reporter.clone());
        Box::pin(async move {
            let server = server.ok_or_else(|| Status::internal("the API server has stopped"))?;
            let transport = server.local("system:apiserver", &["system:masters"]);
            reporter.get(&Client::local(transport, "kube-apiserver"), &storage).await
        })
    }));
}

/// Keeps the log of failovers until the store ends.
pub(crate) fn record_failovers(store: &store::Handle, master: &str) {
    let store = store.clone();
    let recording =
        server::failovers::record(Arc::new(Embedded::new(store.clone())), master.into());
    stdx::task::spawn("failovers", async move {
        tokio::select! {
            _ = store.closed() => {}
            () = recording => {}
        }
    });
}

impl Reporter {
    async fn get(&self, client: &Client, storage: &storage::Shared) -> Result<String, Status> {
        let mut last = self.last.lock().await;
        if let Some((_, response)) = last.as_ref().filter(|(at, _)| at.elapsed() < CACHE_TIME) {
            return response.clone();
        }
        let response = Box::pin(self.collect(client, storage)).await;
        let response = response.map_err(|error| Status::internal(&format!("{error:#}")));
        *last = Some((Instant::now(), response.clone()));
        response
    }

    async fn collect(&self, client: &Client, storage: &storage::Shared) -> Result<String> {
        let target = timeout(health::TIMEOUT, target_cluster::open(self.dev_dir.as_deref())).await;
        let target =
            target.with_context(|| format!("the store of {} doesn't respond", self.master))??;
        let members = members(&target).await?;
        // After the members, whose timeouts are longer than a failover.
        let holders = async {
            match members.iter().any(|member| member.name == self.master && member.has_quorum) {
                true => Holders::read(client).await,
                false => Holders::default(),
            }
        };
        let (holders, failovers) =
            tokio::join!(holders, timeout(CACHE_TIME, server::failovers::read(storage)));
        let verdict =
            Verdict::of_cluster(&members, Ok(&[]), &holders.vacant, self.dev_dir.is_some());
        let unready = members.iter().filter(|member| member.api_error.is_some());
        let mut report = json!(verdict);
        for (field, value) in [
            ("members", json!(members)),
            ("unready_api_servers", unready.map(|member| member.name.as_str()).collect()),
            ("leaders", json!(holders.leaders)),
            ("api_address", json!(holders.api_address)),
            ("failovers", json!(failovers.ok().and_then(Result::ok))),
            ("reported_by", json!(self.master)),
            ("dev_data_dir", json!(self.dev_dir.as_deref().map(Path::to_string_lossy))),
        ] {
            report[field] = value;
        }
        Ok(report.to_string())
    }
}
