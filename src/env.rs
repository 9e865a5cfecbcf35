//! `trireme env`: shell exports for kubectl and etcdctl.

use anyhow::Result;
use std::path::PathBuf;

use crate::{shell::quote, target_cluster, terminal};

/// Print shell exports for kubectl and etcdctl. Usage: eval "$(trireme env --data-dir DIR)".
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Data directory of a dev cluster [default: the cluster of this master].
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Prints the exports.
pub(crate) async fn run(args: &Args) -> Result<()> {
    let target = target_cluster::open(args.data_dir.as_deref()).await?;
    let endpoints: Vec<&str> = target.masters.iter().map(|one| one.client_url.as_str()).collect();
    let pki = |name: &str| target.store_pki.join(name).display().to_string();
    let mut exports = vec![
        ("KUBECONFIG", target.kubeconfig.display().to_string()),
        ("ETCDCTL_API", "3".to_owned()),
        ("ETCDCTL_ENDPOINTS", endpoints.join(",")),
        ("ETCDCTL_CACERT", pki("ca.crt")),
        ("ETCDCTL_CERT", pki("client.crt")),
        ("ETCDCTL_KEY", pki("client.key")),
    ];
    if let Some(dir) = &args.data_dir {
        let dir = std::path::absolute(dir)?;
        exports.push(("TRIREME_DATA_DIR", dir.display().to_string()));
    }
    for (name, value) in exports {
        terminal::line(format!("export {name}={}", quote(&value)));
    }
    Ok(())
}
