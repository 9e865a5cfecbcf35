//! Connection settings from a user's kubeconfig, which has ways to verify a server that components don't have.

use super::connect::{Connection, Connector};
use super::{Config, Remote, Tls, token::Token};
use crate::{Client, Error};
use std::sync::Arc;
use url::Url;

/// A [`Config`] with kubectl's rules for [`Tls::Pem`]: without an authority, those of the system are trusted.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct UserConfig {
    pub base: Config,
    /// `tls-server-name`.
    pub server_name: Option<String>,
    /// `insecure-skip-tls-verify`.
    pub is_insecure: bool,
}

impl From<Config> for UserConfig {
    fn from(base: Config) -> Self {
        Self { base, ..Self::default() }
    }
}

impl UserConfig {
    /// As [`Client::remote`].
    pub fn client(&self) -> Result<Client, Error> {
        let remote = Remote::with(self.base.clone(), self.connector()?)?;
        Ok(Client::over(Arc::new(remote), &self.base.user_agent))
    }

    /// A client of one master.
    pub fn client_at(&self, server: &Url) -> Result<Client, Error> {
        let mut one = self.clone();
        one.base.servers = vec![server.clone()];
        one.client()
    }

    /// `Authorization` header of requests.
    pub fn authorization(&self) -> Result<Option<http::HeaderValue>, Error> {
        Token::new(self.base.token.clone(), self.base.token_file.clone()).header()
    }

    /// Opens a connection for HTTP/1.1 to one master, as WebSockets need it.
    pub async fn connect(&self, server: &Url) -> Result<Box<dyn Connection>, Error> {
        let connector = self.connector()?;
        connector.connect_http1(server).await.map_err(|cause| Error::Unreachable(Some(cause)))
    }

    fn connector(&self) -> Result<Connector, Error> {
        let connector = match &self.base.tls {
            Tls::Pem { ca, identity } if self.is_insecure || ca.is_empty() => {
                let identity = identity.as_ref().map(|(cert, key)| (&cert[..], &key[..]));
                Connector::fixed(match self.is_insecure {
                    true => stdx::tls::unverified::config_with(identity, &["h2"])?,
                    false => stdx::tls::client_of_system(&[], identity, &["h2"])?,
                })
            }
            tls => Connector::new(tls.clone()),
        };
        Ok(connector?.expecting(self.server_name.clone()))
    }
}
