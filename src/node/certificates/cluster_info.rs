//! Keeps a node's list of masters and authorities up to date with ConfigMap `kube-public/cluster-info`.

use anyhow::{Context, Result};
use client::kubeconfig::{self, Contents};
use client::{Client, Config, Tls};
use http::Method;
use std::path::Path;
use stdx::pki::write_public;
use url::Url;

use super::{CLUSTER, KubeconfigContent, Settings, recovery};
use crate::settings::names::ENDPOINTS_ANNOTATION;

/// Path of the ConfigMap.
const PATH: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";

/// User name in bootstrap kubeconfigs, as in kubeadm's.
pub(crate) const BOOTSTRAP_USER: &str = "tls-bootstrap-token-user";

/// Updates the node's files from the ConfigMap. Clusters without it are left alone.
pub(super) async fn refresh(settings: &Settings, failures: &mut stdx::FailureLog) {
    let is_absent = |error: &client::Error| matches!(error.code(), 401 | 403 | 404);
    match try_refresh(settings).await {
        Err(error) if !error.downcast_ref().is_some_and(is_absent) => {
            failures.failed(format!("{error:#}"));
        }
        _ => failures.succeeded(),
    }
}

pub(super) fn failure_log() -> stdx::FailureLog {
    stdx::FailureLog::new("update of the list of masters")
}

async fn try_refresh(settings: &Settings) -> Result<()> {
    let held = KubeconfigContent::read(&settings.kubeconfig)?;
    // The masters may all have new addresses. Other requests go to them directly, so kubeconfigs lack these URLs.
    let endpoints_file = settings.kubeconfig.with_file_name("api-endpoints");
    let endpoints = stdx::file::read_text(&endpoints_file).unwrap_or_default();
    let endpoint_urls = endpoints.split(',').filter_map(|url| url.parse().ok());
    // The ConfigMap is readable without credentials.
    let config = Config {
        servers: held.servers.iter().cloned().chain(endpoint_urls).collect(),
        tls: Tls::Pem { ca: held.ca_pem.clone(), identity: None },
        ..Config::default()
    };
    let map = Client::remote(config)?.request(Method::GET, PATH, None).await?;
    let current = map["metadata"]["annotations"][ENDPOINTS_ANNOTATION].as_str().unwrap_or_default();
    if current != endpoints {
        write_public(&endpoints_file, current.as_bytes())?;
    }
    let text = map["data"]["kubeconfig"].as_str().context("no kubeconfig in the ConfigMap")?;
    let published = kubeconfig::read(text, Path::new("/"))?;
    let (mut servers, ca_pem) = (merge(&held.servers, published.servers), published.tls.ca_pem()?);
    // After a recovery or a move, the list may still name only lost masters, which could never correct it.
    if held.servers.iter().any(|known| !servers.contains(known)) {
        let tls = Tls::Pem { ca: held.ca_pem.clone(), identity: None };
        let listed = Client::remote(Config { servers: servers.clone(), tls, ..Config::default() })?;
        if listed.request(Method::GET, PATH, None).await.is_err() {
            servers.clone_from(&held.servers);
        }
    }
    if (&servers, &ca_pem) == (&held.servers, &held.ca_pem) {
        return Ok(());
    }
    tracing::info!(masters = servers.len(), "masters or certificate authorities updated");
    let admin = settings.kubeconfig.with_file_name("admin.conf");
    let (admin, recovery) = (Some(admin), Some(recovery::path(&settings.kubeconfig)));
    let others = [&settings.proxy_kubeconfig, &settings.bootstrap_kubeconfig, &admin, &recovery];
    for path in others.into_iter().flatten().filter(|path| path.exists()) {
        update(path, &servers, &ca_pem)?;
    }
    // On a master, the directory is managed by the master.
    if !settings.cert_dir.join("ca.key").exists() {
        write_public(&settings.cert_dir.join("ca.crt"), &ca_pem)?;
    }
    // Written last: this file decides whether an update is needed.
    update(&settings.kubeconfig, &servers, &ca_pem)
}

/// Merges the known masters with the published ones. Only live masters are published, so a shorter list may mean an
/// outage and removes nothing.
fn merge(known: &[Url], mut published: Vec<Url>) -> Vec<Url> {
    if published.len() < known.len() {
        let missing =
            known.iter().filter(|url| !published.contains(url)).cloned().collect::<Vec<_>>();
        published.extend(missing);
    }
    let mut sorted = known.to_vec();
    sorted.sort();
    published.sort();
    if sorted == published { known.to_vec() } else { published }
}

/// Servers of a kubeconfig, the one of its current context first: on a master, that is its own API server.
fn keep_current(current: Option<&Url>, servers: &[Url]) -> Vec<Url> {
    let mut servers = servers.to_vec();
    if let Some(index) = servers.iter().position(|url| Some(url) == current) {
        servers[..=index].rotate_right(1);
    }
    servers
}

/// Replaces servers and authority in a kubeconfig, keeping its user and current context.
fn update(path: &Path, servers: &[Url], ca_pem: &[u8]) -> Result<()> {
    let config = kubeconfig::load(path)?;
    let text = |pem: &[u8]| String::from_utf8_lossy(pem).into_owned();
    let identity = config.tls.identity_pem()?;
    let user = match &identity {
        Some((certificate, _)) => stdx::pki::Certificate::from_pem(certificate)?.common_name,
        None => BOOTSTRAP_USER.to_owned(),
    };
    let contents = Contents {
        cluster: CLUSTER.to_owned(),
        servers: keep_current(config.servers.first(), servers),
        user,
        ca_pem: text(ca_pem),
        identity: identity.map(|(certificate, key)| (text(&certificate), text(&key))),
        token: config.token,
    };
    Ok(contents.write(path)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_master_is_kept_and_a_replaced_one_is_dropped() {
        let urls = |hosts: &[&str]| -> Vec<Url> {
            hosts
                .iter()
                .map(|host| format!("https://{host}:6443").parse().expect("a URL"))
                .collect()
        };
        let known = urls(&["b", "a", "c"]);
        assert_eq!(merge(&known, urls(&["a", "b", "c"])), known);
        assert_eq!(merge(&known, urls(&["a", "b"])), known);
        let published = urls(&["a", "b", "d"]);
        assert_eq!(merge(&known, published.clone()), published);
        let [own, gone] = ["b", "c"].map(|host| urls(&[host]));
        assert_eq!(keep_current(own.first(), &published), urls(&["b", "a", "d"]));
        assert_eq!(keep_current(gone.first(), &published), published);
    }
}
