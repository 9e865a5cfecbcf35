//! The dashboard of a dev cluster: a gateway in this process, and the addon.

use anyhow::{Context, Result};
use client::Client;
use futures::future::LocalBoxFuture;
use std::{io::IsTerminal, net::Ipv4Addr, path::PathBuf, time::Duration};

use super::layout::{Cluster, Dir};
use crate::dashboard::serving::{self, Serving};
use crate::settings::{stored, table::DASHBOARD};
use crate::terminal;

const SETTING_TIMEOUT: Duration = Duration::from_secs(5);

/// Configures a gateway for a kubeconfig. It is passed in, because the gateway's drills import dev clusters.
pub(crate) type Configure = fn(PathBuf) -> LocalBoxFuture<'static, Result<::dashboard::Config>>;

/// Reports a failure and goes on: the cluster works without a dashboard.
pub(super) async fn start(dir: &Dir, cluster: &Cluster, configure: Configure) -> Option<Serving> {
    let report = |error: anyhow::Error| terminal::note(format_args!("warning: {error:#}"));
    if !cluster.simulated() && cluster.nodes().next().is_some() {
        let result = tokio::time::timeout(SETTING_TIMEOUT, turn_on_addon(dir)).await;
        let result = result.unwrap_or_else(|elapsed| Err(elapsed.into()));
        result.context("turning on the addon dashboard").unwrap_or_else(report);
    }
    serve(dir, configure).await.context("starting the dashboard").map_err(report).ok()
}

/// Keeps a value that the user has set.
async fn turn_on_addon(dir: &Dir) -> Result<()> {
    let client = Client::from_kubeconfig(dir.file("kubeconfig"))?;
    if stored::read(&client).await?.0.contains_key(DASHBOARD) {
        return Ok(());
    }
    stored::change(&client, &[(DASHBOARD, Some("true"))]).await
}

async fn serve(dir: &Dir, configure: Configure) -> Result<Serving> {
    let config = configure(dir.file("kubeconfig")).await?;
    Serving::start(config, serving::listen(Ipv4Addr::LOCALHOST.into(), None).await?)
}

/// Prints the URL to standard error, since programs read standard output.
pub(super) fn announce(dashboard: &Serving) {
    let print = |url: String| terminal::note(format_args!("  see it:   {url}"));
    print(dashboard.url());
    // A program that has started this one may need the input itself.
    let another = if std::io::stdin().is_terminal() && std::io::stdout().is_terminal() {
        dashboard.print_url_on_enter(print);
        "Enter"
    } else {
        "`trireme dashboard`"
    };
    terminal::note(format_args!(
        "            (the dashboard; this URL signs in once, {another} prints another)"
    ));
}
