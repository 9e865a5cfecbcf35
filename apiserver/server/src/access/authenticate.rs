//! Authentication of requests and tokens.
//!
//! [`table`] has a row per method, in upstream's order: cheap local checks come before calls to other servers. The first
//! row that recognizes the credentials decides. If all rows reject them, the response is 401: a request with invalid
//! credentials is never anonymous. If none accepts them and one could not read the store, it is 503.

use api::status::Status;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::request::Parts;
use http::{HeaderMap, header};
use std::sync::Arc;
use stdx::serve::PeerInfo;

use super::Access;
use super::anonymous::Anonymous;
use super::authenticator::{AuthenticationError, Authenticator, Credentials, Reviewed};
use super::bootstrap_tokens::BootstrapTokens;
use super::client_certificates::ClientCertificates;
use super::configuration::Settings;
use super::jwt::JwtTokens;
use super::request_header::RequestHeader;
use super::static_tokens::StaticTokens;
use super::token_webhook::TokenWebhook;
use super::tokens::Tokens;
use crate::error::{Error, failed_read};
use crate::identity::UserInfo;
use crate::storage;

/// Prefix of the WebSocket subprotocol that carries a bearer token.
pub(crate) const TOKEN_PROTOCOL: &str = "base64url.bearer.authorization.k8s.io.";

/// Warning for an Authorization header with extra blanks.
pub(crate) const EXTRA_SPACE: &str = "the provided Authorization header contains extra space before the bearer token, and is ignored";

/// Error with the reasons of all authenticators that recognized the credentials.
fn rejection(reasons: &[String]) -> AuthenticationError {
    AuthenticationError::Invalid(match reasons {
        [] => "invalid bearer token".to_owned(),
        reasons => format!("[invalid bearer token, {}]", reasons.join(", ")),
    })
}

/// Authenticators in order. Methods that aren't configured are missing.
pub(super) fn table(
    config: &Settings<'_>,
    storage: &storage::Shared,
    tokens: &Arc<Tokens>,
) -> Result<Vec<Box<dyn Authenticator>>, Error> {
    let access = config.access;
    let (proxies, clients) = (access.request_header.as_ref(), config.tls.client_ca.as_deref());
    let rows = [
        row(proxies.map(|proxies| RequestHeader::load(proxies, clients)).transpose()?),
        row(config.tls.client_verifier()?.map(|one| ClientCertificates::new(one, storage.clone()))),
        row(config.token_auth_file.map(StaticTokens::load).transpose()?),
        row(Some(tokens.clone())),
        row(config.bootstrap_tokens.then(|| BootstrapTokens::new(storage.clone()))),
        row(JwtTokens::load(access, tokens.issuers())?),
        row(access.token_webhook.as_ref().map(TokenWebhook::load).transpose()?),
    ];
    Ok(rows.into_iter().flatten().collect())
}

fn row<T: Authenticator + 'static>(one: Option<T>) -> Option<Box<dyn Authenticator>> {
    one.map(|one| Box::new(one) as Box<dyn Authenticator>)
}

/// Methods of authentication of a server.
pub(crate) struct Authenticators {
    rows: Vec<Box<dyn Authenticator>>,
    anonymous: Anonymous,
    /// Audiences of this server.
    audiences: Vec<String>,
}

impl Authenticators {
    pub(super) fn new(
        config: &Settings<'_>,
        storage: &storage::Shared,
        tokens: &Arc<Tokens>,
    ) -> Result<Self, Error> {
        let rows = table(config, storage, tokens)?;
        let anonymous = Anonymous::load(config.access)?;
        Ok(Self { rows, anonymous, audiences: tokens.audiences().to_vec() })
    }

    /// Asks all rows; `None` if none recognizes the credentials.
    async fn ask(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let (mut reasons, mut unread) = (Vec::new(), None);
        for row in &self.rows {
            match row.authenticate(credentials).await {
                Ok(None) => {}
                Ok(Some(reviewed)) => return Ok(Some(reviewed)),
                Err(AuthenticationError::Invalid(reason)) => reasons.push(reason),
                Err(AuthenticationError::Storage(error)) => unread = Some(error),
            }
        }
        if let Some(error) = unread {
            return Err(error.into());
        }
        match reasons.is_empty() && credentials.token.is_none() {
            true => Ok(None),
            false => Err(rejection(&reasons)),
        }
    }
}

impl Access {
    /// Audiences of this server.
    pub(crate) fn audiences(&self) -> &[String] {
        &self.authenticators.audiences
    }

    /// Returns the user of a request, 401 or 503. Invalid credentials are rejected and never treated as anonymous.
    pub(crate) async fn authenticate(
        &self,
        parts: &Parts,
        peer: &PeerInfo,
    ) -> Result<UserInfo, Status> {
        let token = bearer(parts).or_else(|| websocket_token(parts));
        let own_audiences = &self.authenticators.audiences;
        let credentials = Credentials {
            headers: &parts.headers,
            certificates: &peer.certs,
            token: token.as_deref(),
            audiences: own_audiences,
            own_audiences,
        };
        match self.authenticators.ask(&credentials).await {
            Ok(Some(reviewed)) => Ok(reviewed.user.authenticated()),
            Ok(None) if self.authenticators.anonymous.allows(parts.uri.path()) => {
                Ok(UserInfo::anonymous())
            }
            Ok(None) => Err(unauthorized()),
            Err(AuthenticationError::Storage(error)) => Err(failed_read("authentication", &error)),
            Err(AuthenticationError::Invalid(error)) => {
                tracing::debug!(%error, addr = ?peer.addr, "credentials rejected");
                Err(unauthorized())
            }
        }
    }

    /// Verifies a bearer token for these audiences; an empty list means this server.
    pub(crate) async fn by_token(
        &self,
        token: &str,
        audiences: &[String],
    ) -> Result<Reviewed, AuthenticationError> {
        let own_audiences = &self.authenticators.audiences;
        let credentials = Credentials {
            headers: &HeaderMap::new(),
            certificates: &[],
            token: Some(token),
            audiences: if audiences.is_empty() { own_audiences } else { audiences },
            own_audiences,
        };
        self.authenticators.ask(&credentials).await?.ok_or_else(|| rejection(&[]))
    }
}

pub(crate) fn unauthorized() -> Status {
    let mut status = Status::new(401, "Unauthorized", "Unauthorized");
    status.details = None;
    status
}

/// Token of an `Authorization: Bearer` header.
fn bearer(parts: &Parts) -> Option<String> {
    let text = parts.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let mut words = text.trim().splitn(3, ' ');
    let (scheme, token) = (words.next()?, words.next()?);
    let bearer = scheme.eq_ignore_ascii_case("bearer") && !token.is_empty();
    bearer.then(|| token.to_owned())
}

/// Whether the token was ignored because of an extra blank in the header.
pub(crate) fn has_extra_space(parts: &Parts) -> bool {
    let text = parts.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let mut words = text.unwrap_or_default().trim().splitn(3, ' ');
    words.next().is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer"))
        && words.next() == Some("")
        && words.next().is_some_and(|rest| !rest.trim().is_empty())
}

/// Token in a WebSocket subprotocol, because browsers can't set headers there.
fn websocket_token(parts: &Parts) -> Option<String> {
    let offered = parts.headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let mut offered = offered.filter_map(|value| value.to_str().ok()).flat_map(|v| v.split(','));
    let token = offered.find_map(|name| name.trim().strip_prefix(TOKEN_PROTOCOL))?;
    String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(value: &str) -> Parts {
        let request = http::Request::builder().header(header::AUTHORIZATION, value);
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn malformed_authorization_headers_carry_no_token() {
        assert_eq!(bearer(&parts("Bearer x")), Some("x".to_owned()));
        assert_eq!(bearer(&parts("bearer x")), Some("x".to_owned()));
        assert_eq!(bearer(&parts("Bearer ")), None);
        assert_eq!(bearer(&parts("Bearer  x")), None);
        assert_eq!(bearer(&parts("Basic x")), None);
        assert!(has_extra_space(&parts("Bearer  x")));
        assert!(!has_extra_space(&parts("Bearer x")));
    }
}
