//! `trireme env`: shell exports for kubectl and etcdctl.

use anyhow::Result;
use std::path::{Path, PathBuf};

use crate::{target_cluster, terminal};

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

/// Shell line that sets up a terminal for a dev cluster. If the program was started by its path, the line also puts its
/// directory on the `PATH`.
pub(crate) fn setup_line(program: &Path, data_dir: &Path) -> String {
    let quoted = |path: &Path| quote(&path.to_string_lossy());
    let exports = format!("eval \"$(trireme env --data-dir {})\"", quoted(data_dir));
    // A bare name has an empty parent, which has no absolute form.
    match program.parent().and_then(|dir| std::path::absolute(dir).ok()) {
        Some(dir) => format!("export PATH={}:\"$PATH\"; {exports}", quoted(&dir)),
        None => exports,
    }
}

/// Quotes a value for the shell.
fn quote(value: &str) -> String {
    format!("'{}'", value.replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn values_are_quoted_for_the_shell() {
        assert_eq!(super::quote("a b'c"), "'a b'\\''c'");
    }

    #[test]
    fn the_setup_line_extends_the_path_only_for_a_program_started_by_its_path() {
        let line = |program: &str| super::setup_line(program.as_ref(), "/my data".as_ref());
        let exports = r#"eval "$(trireme env --data-dir '/my data')""#;
        assert_eq!(line("trireme"), exports);
        assert_eq!(line("/a b/trireme"), format!(r#"export PATH='/a b':"$PATH"; {exports}"#));
    }
}
