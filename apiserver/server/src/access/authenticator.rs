//! The interface of all methods of authentication.

use async_trait::async_trait;
use http::HeaderMap;
use rustls_pki_types::CertificateDer;

use crate::identity::UserInfo;
use crate::storage;

/// Key in `extra` with the fingerprint of the credentials.
pub(crate) const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";

/// Credentials of a request, or the token of a TokenReview.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Credentials<'a> {
    /// Headers of the request; empty in a TokenReview.
    pub headers: &'a HeaderMap,
    /// Client certificate chain, leaf first; not verified.
    pub certificates: &'a [CertificateDer<'static>],
    /// Bearer token.
    pub token: Option<&'a str>,
    /// Audiences that the token must be for.
    pub audiences: &'a [String],
    /// Audiences of this server, which tokens without audiences are for.
    pub own_audiences: &'a [String],
}

impl Credentials<'_> {
    /// Accepts a user whose credentials name no audience.
    pub(crate) fn accept(&self, user: UserInfo) -> Option<Reviewed> {
        let own = |audience: &&String| self.own_audiences.contains(audience);
        let audiences: Vec<String> = self.audiences.iter().filter(own).cloned().collect();
        (!audiences.is_empty() || self.audiences.is_empty()).then_some(Reviewed { user, audiences })
    }
}

/// Authenticated user.
#[derive(Debug, Clone)]
pub(crate) struct Reviewed {
    pub user: UserInfo,
    /// Requested audiences that the credentials are valid for.
    pub audiences: Vec<String>,
}

/// Failure of an authenticator that has recognized the credentials.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AuthenticationError {
    /// The credentials are rejected, for this reason.
    #[error("{0}")]
    Invalid(String),
    /// The credentials may be valid: an object that they depend on could not be read.
    #[error(transparent)]
    Storage(#[from] storage::Error),
}

impl From<String> for AuthenticationError {
    fn from(reason: String) -> Self {
        Self::Invalid(reason)
    }
}

/// Method of authentication.
#[async_trait]
pub(crate) trait Authenticator: Send + Sync {
    /// Returns the user; `None` if there are no credentials for this method.
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError>;
}
