//! `trireme kubeconfig`, and writing of kubeconfigs with one user and all masters, so that clients can fail over
//! between them.

use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::kubeconfig::Contents;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::pki::{Authority, CertSpec};

use crate::settings::{names::Endpoint, stored};
use crate::{target_cluster, terminal};

/// Time after which the master's copy of the settings is used.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(3);

/// Print a kubeconfig with a new client certificate, for use on another machine.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// User name [default: an administrator].
    #[arg(long)]
    user: Option<String>,
    /// Groups of the user.
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    groups: Vec<String>,
    /// Server of the current context [default: the setting control-plane-endpoint, or api-address, or this master].
    #[arg(long, value_name = "HOST[:PORT]")]
    server: Option<Endpoint>,
    /// Data directory of a dev cluster [default: the cluster of this master].
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

/// Issues a client certificate and prints the kubeconfig.
pub(crate) async fn run(args: Args) -> Result<()> {
    let target = target_cluster::open(args.data_dir.as_deref()).await?;
    let pki = target.store_pki.parent().unwrap_or(&target.store_pki);
    let read = |name: &str| {
        let path = pki.join(name);
        std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))
    };
    let authority = Authority::from_pem(&read("ca.crt")?, &read("ca.key")?)?;
    let (user, organizations) = match args.user {
        Some(user) => (user, args.groups),
        None => ("admin".to_owned(), vec!["system:masters".to_owned()]),
    };
    let spec = CertSpec { cn: user.clone(), organizations, client: true, ..CertSpec::default() };
    let issued = authority.issue(&spec)?;
    let contents = Contents {
        cluster: "trireme".to_owned(),
        servers: servers(&target, args.server).await?,
        user,
        ca_pem: read("ca.crt")?,
        identity: Some((issued.cert_pem, issued.key_pem)),
        token: None,
    };
    terminal::line(contents.to_yaml().trim_end());
    Ok(())
}

/// URLs for the contexts: first those that outlive a master, then each master.
async fn servers(
    target: &target_cluster::TargetCluster,
    given: Option<Endpoint>,
) -> Result<Vec<url::Url>> {
    let client = client::Client::from_kubeconfig(&target.kubeconfig)?;
    let settings = match tokio::time::timeout(SETTINGS_TIMEOUT, stored::read(&client)).await {
        Ok(Ok(settings)) => settings,
        _ => stored::load(stdx::file::parent(&target.kubeconfig)),
    };
    let own =
        client::kubeconfig::load(&target.kubeconfig)?.servers.first().map(ToString::to_string);
    // A dev cluster has its own load balancer.
    let first =
        given.map(|endpoint| endpoint.url()).or(own.clone().filter(|_| target.nodes.is_some()));
    let shared = first.into_iter().chain(settings.endpoints().map(|endpoint| endpoint.url()));
    let mut servers = Vec::new();
    for url in shared.chain(own).chain(target.masters.iter().map(|master| master.api_url.clone())) {
        let url = url.parse()?;
        if !servers.contains(&url) {
            servers.push(url);
        }
    }
    Ok(servers)
}

/// Content of a kubeconfig.
pub(crate) struct Kubeconfig<'a> {
    pub user: &'a str,
    /// Client certificate, PEM.
    pub cert: &'a str,
    /// Private key, PEM.
    pub key: &'a str,
    /// Certificate authority of the servers, PEM.
    pub ca: &'a str,
    /// Context name and URL of each server; the first one is the current context.
    pub servers: &'a [(String, String)],
}

impl Kubeconfig<'_> {
    /// Serialises the kubeconfig as JSON, which is valid YAML.
    fn text(&self) -> String {
        let data = |pem: &str| STANDARD.encode(pem);
        let cluster = |(name, url): &(String, String)| {
            json!({"name": name, "cluster": {
                "server": url, "certificate-authority-data": data(self.ca)}})
        };
        let context = |(name, _): &(String, String)| json!({"name": name, "context": {"cluster": name, "user": self.user}});
        let user = json!({"name": self.user, "user": {
            "client-certificate-data": data(self.cert), "client-key-data": data(self.key)}});
        let all = |one: &dyn Fn(&(String, String)) -> Value| -> Vec<Value> {
            self.servers.iter().map(one).collect()
        };
        let document = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "preferences": {},
            "clusters": all(&cluster),
            "contexts": all(&context),
            "current-context": self.servers.first().map(|(name, _)| name),
            "users": [user],
        });
        serde_yaml_ng::to_string(&document).unwrap_or_else(|_| document.to_string())
    }

    /// Writes the file with mode 0600.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        stdx::pki::write_secret(path, self.text().as_bytes())?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_server_is_a_context_and_the_first_is_current() {
        let servers = [
            ("trireme".to_owned(), "https://127.0.0.1:6443".to_owned()),
            ("master-1".to_owned(), "https://10.0.0.11:6443".to_owned()),
        ];
        let file = Kubeconfig { user: "admin", cert: "C", key: "K", ca: "A", servers: &servers };
        let read: Value = serde_yaml_ng::from_str(&file.text()).expect("yaml");
        assert_eq!(read["current-context"], "trireme");
        assert_eq!(read["contexts"][1]["context"]["cluster"], "master-1");
        assert_eq!(read["clusters"][1]["cluster"]["server"], "https://10.0.0.11:6443");
        assert_eq!(read["users"][0]["user"]["client-key-data"], STANDARD.encode("K"));
    }
}
