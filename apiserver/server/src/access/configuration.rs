//! Configuration of authentication and authorization, as kube-apiserver's flags give it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::authorization_configuration::Authorizers;
use super::jwt::configuration::JwtAuthenticator;
use super::{request_header, token_webhook};

/// Configuration of one replica's access control.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// Audiences of this server [default: the issuers of ServiceAccount tokens].
    pub audiences: Vec<String>,
    /// Further accepted issuers of ServiceAccount tokens.
    pub further_issuers: Vec<String>,
    /// URL of the key set in the discovery document [default: this server's].
    pub jwks_url: Option<String>,
    /// Maximum lifetime of issued ServiceAccount tokens.
    pub max_token_lifetime: Option<Duration>,
    /// Whether anonymous requests are allowed; `None` if the flag isn't set.
    pub anonymous: Option<bool>,
    /// Front proxies; `None` accepts none.
    pub request_header: Option<request_header::Config>,
    /// Issuers of OpenID Connect tokens.
    pub issuers: Issuers,
    /// Webhook that authenticates tokens.
    pub token_webhook: Option<token_webhook::Config>,
    /// Authorizers in order.
    pub authorization: Authorizers,
    /// Policy file of the authorizer ABAC.
    pub policy_file: Option<PathBuf>,
}

/// Source of the issuers of OpenID Connect tokens.
#[derive(Debug, Clone)]
pub enum Issuers {
    /// AuthenticationConfiguration file, loaded again when it changes.
    File(PathBuf),
    /// The `--oidc-*` flags.
    Given {
        issuers: Vec<JwtAuthenticator>,
        /// Accepted signature algorithms.
        algorithms: Vec<String>,
    },
}

impl Default for Issuers {
    fn default() -> Self {
        Self::Given { issuers: Vec::new(), algorithms: Vec::new() }
    }
}

/// The fields of the [server's configuration](crate::Config) that access control reads.
pub(crate) struct Settings<'a> {
    pub access: &'a Config,
    pub tls: &'a stdx::tls::ServerTls,
    pub issuer: &'a str,
    pub signing_key: &'a Path,
    pub verifying_keys: &'a [PathBuf],
    pub extend_token_expiration: bool,
    pub token_auth_file: Option<&'a Path>,
    pub bootstrap_tokens: bool,
}
