//! `trireme why`: explains a decision of the cluster. Each kind of question has a module.

mod connection;
mod pending;

use anyhow::{Context, Result};
use client::Client;
use std::path::PathBuf;

use crate::machine::files;
use crate::target_cluster;
use crate::terminal::Output;

/// Explain why a Pod gets no node, or whether network policies allow a connection.
///
/// Examples:  trireme why web-0;  trireme why deployment/web;  trireme why -f job.yaml;  trireme why --from shop/web --to shop/db:5432
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    subject: pending::Subject,
    #[command(flatten)]
    connection: Option<connection::Question>,
    /// Namespace of Pods that are given without one [default: that of the kubeconfig's context].
    #[arg(long, short)]
    namespace: Option<String>,
    /// Kubeconfig of a user that may read Pods, nodes, volumes, workloads and policies [default: admin.conf on a master].
    #[arg(long, env = "KUBECONFIG", value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Data directory of a dev cluster, in place of a kubeconfig.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Output format: text or json.
    #[arg(long, short, default_value = "text")]
    output: Output,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let kubeconfig = match &args.data_dir {
        Some(dir) => target_cluster::open(Some(dir)).await?.kubeconfig,
        None => files::admin_kubeconfig(args.kubeconfig)?,
    };
    let client = Client::from_kubeconfig(&kubeconfig)
        .with_context(|| format!("kubeconfig {}", kubeconfig.display()))?;
    let namespace = args.namespace.or_else(|| context_namespace(&kubeconfig));
    let namespace = namespace.as_deref().unwrap_or("default");
    match &args.connection {
        Some(connection) => connection.answer(&client, namespace, args.output).await,
        None => Box::pin(args.subject.answer(&client, namespace, args.output)).await,
    }
}

pub(crate) fn context_namespace(kubeconfig: &std::path::Path) -> Option<String> {
    let file: serde_json::Value =
        serde_yaml_ng::from_slice(&std::fs::read(kubeconfig).ok()?).ok()?;
    let current =
        file["contexts"].as_array()?.iter().find(|one| one["name"] == file["current-context"])?;
    current["context"]["namespace"].as_str().filter(|name| !name.is_empty()).map(str::to_owned)
}
