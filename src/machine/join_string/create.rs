//! Creates join strings, each with a new bootstrap token.

use anyhow::{Context, Result};
use client::Client;
use http::Method;
use std::{path::Path, time::Duration};

use super::{JoinString, Role};
use crate::bootstrap_token::{self, NODE_GROUP};
use crate::machine::shared_certificates::SharedCertificates;
use crate::store::listen_url::url_text;

/// Path of the ConfigMap that joining machines read first.
pub(crate) const CLUSTER_INFO: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";

/// URLs of the API servers and their certificate authority.
pub(crate) struct Masters {
    pub urls: Vec<String>,
    pub ca_pem: Vec<u8>,
}

/// Creates a bootstrap token and its join string: for a master if `pki` names the directory of the authorities, else
/// for a node. A zero `ttl` never expires.
pub(crate) async fn create(
    client: &Client,
    masters: &Masters,
    pki: Option<&Path>,
    ttl: Duration,
) -> Result<JoinString> {
    let shared_certificates = pki.map(SharedCertificates::read).transpose()?;
    let settings = match crate::settings::stored::read(client).await {
        // A user may be allowed only to create tokens.
        Err(error) if error.downcast_ref().is_some_and(client::Error::is_forbidden) => {
            Default::default()
        }
        settings => settings?,
    };
    let role = if pki.is_some() { Role::Server } else { Role::Node };
    let mut record =
        bootstrap_token::record(bootstrap_token::generate(), ttl, &[NODE_GROUP.to_owned()]);
    record.description = format!("trireme join, for a {role}");
    bootstrap_token::create(client, &record).await?;
    let key = match shared_certificates {
        None => None,
        Some(shared_certificates) => {
            Some(shared_certificates.publish(client, &record.token).await?)
        }
    };
    Ok(JoinString {
        servers: masters.urls.clone(),
        endpoints: settings.endpoints().map(|endpoint| endpoint.url()).collect(),
        ca_hash: stdx::pki::public_key_hash(&masters.ca_pem)?,
        token: record.token.to_string(),
        role,
        expires: record.expiration.map_or(0, |end| end.as_second()),
        key,
    })
}

/// URLs of the API servers from ConfigMap `cluster-info`.
pub(crate) async fn api_servers(client: &Client) -> Result<Vec<String>> {
    let info = client.request(Method::GET, CLUSTER_INFO, None).await;
    let info = info.context("reading the addresses of the API servers")?;
    let kubeconfig = info["data"]["kubeconfig"].as_str().unwrap_or_default();
    let config = client::kubeconfig::read(kubeconfig, Path::new("/"))?;
    Ok(config.servers.iter().map(url_text).collect())
}
