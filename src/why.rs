//! `trireme why`: explains a decision of the cluster. Each kind of question has a module.

mod connection;
mod pending;

use anyhow::{Context, Result};
use std::path::PathBuf;

use crate::terminal::Output;
use crate::user_kubeconfig;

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
    /// Kubeconfig of a user that may read Pods, nodes, volumes, workloads and policies [default: admin.conf on a master, or ~/.kube/config].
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
    let (context, config) =
        user_kubeconfig::open(args.kubeconfig.as_deref(), args.data_dir.as_deref()).await?;
    let client =
        config.client().with_context(|| format!("kubeconfig {}", context.file.display()))?;
    let namespace = args.namespace.or(context.namespace);
    let namespace = namespace.as_deref().unwrap_or("default");
    match &args.connection {
        Some(connection) => connection.answer(&client, namespace, args.output).await,
        None => Box::pin(args.subject.answer(&client, namespace, args.output)).await,
    }
}
