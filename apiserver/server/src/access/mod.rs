//! Access control: authentication, impersonation and authorization.
//!
//! | question | place |
//! |---|---|
//! | methods of authentication, in order | [`authenticate`] |
//! | authorizers, in order | [`authorize`] |
//! | configuration files | [`jwt::configuration`], [`authorization_configuration`] |

pub(crate) mod abac;
pub(crate) mod anonymous;
pub(crate) mod authenticate;
pub(crate) mod authenticator;
pub mod authorization_configuration;
pub(crate) mod authorization_webhook;
pub(crate) mod authorize;
pub(crate) mod bootstrap_tokens;
pub(crate) mod cache;
pub(crate) mod client_certificates;
pub mod configuration;
pub(crate) mod escalation;
pub(crate) mod impersonate;
pub mod jwt;
pub(crate) mod node;
pub(crate) mod pod_references;
pub(crate) mod rbac;
pub mod request_header;
pub(crate) mod rules;
pub(crate) mod signers;
pub(crate) mod static_tokens;
pub(crate) mod subject_access_review;
pub(crate) mod token_keys;
pub mod token_webhook;
pub(crate) mod tokens;

use api::status::Status;
use std::sync::Arc;

use self::authenticate::Authenticators;
use self::authorize::Chain;
use self::configuration::Settings;
use self::escalation::Grant;
use self::node::Nodes;
use self::rbac::Rbac;
use self::tokens::Tokens;
use crate::attributes::Attributes;
use crate::error::{Error, failed_read};
use crate::identity::UserInfo;
use crate::request_info::RequestInfo;
use crate::storage;

/// Authenticators and authorizers of the server.
pub(crate) struct Access {
    /// Issuer of ServiceAccount tokens.
    pub tokens: Arc<Tokens>,
    authenticators: Authenticators,
    /// RBAC roles and bindings.
    pub rbac: Arc<Rbac>,
    /// Node authorizer.
    pub nodes: Arc<Nodes>,
    authorizers: Chain,
}

/// View of [`Access`] for admission plugins and strategies: it checks permissions, and neither issues nor verifies
/// credentials.
#[derive(Clone, Copy)]
pub(crate) struct Authorizer<'a>(&'a Access);

impl<'a> Authorizer<'a> {
    pub(crate) fn new(access: &'a Access) -> Self {
        Self(access)
    }

    pub(crate) async fn decide(self, user: &UserInfo, wanted: &Attributes<'_>) -> Verdict {
        self.0.decide(user, wanted).await
    }

    pub(crate) async fn check_grant(self, grant: &Grant<'_>) -> Result<(), Status> {
        self.0.check_grant(grant).await
    }
}

/// Decision of one authorizer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Decision {
    /// The request is allowed, for this reason.
    Allow(String),
    /// The authorizer has no opinion.
    #[default]
    NoOpinion,
    /// This authorizer doesn't allow the request, for this reason or because of this error. Others still may.
    Denied(String),
    /// An object that the decision depends on could not be read.
    FailedRead(storage::Error),
}

/// Decision about a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub allowed: bool,
    /// Later authorizers are not asked.
    pub denied: bool,
    /// Reasons; may be empty.
    pub reason: String,
    /// Errors during evaluation; may be empty.
    pub error: String,
    /// Read of the store without whose failure the request might have been allowed.
    pub failed_read: Option<storage::Error>,
}

impl Verdict {
    fn enforce(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Result<(), Status> {
        match &self.failed_read {
            _ if self.allowed => Ok(()),
            Some(error) => Err(failed_read("authorization", error)),
            None => Err(forbidden(user, wanted, &self.reason)),
        }
    }
}

impl From<Decision> for Verdict {
    fn from(decision: Decision) -> Self {
        let (allowed, reason) = match decision {
            Decision::Allow(reason) => (true, reason),
            Decision::NoOpinion => (false, String::new()),
            Decision::Denied(reason) => (false, reason),
            Decision::FailedRead(error) => {
                return Self {
                    error: error.to_string(),
                    failed_read: Some(error),
                    ..Self::default()
                };
            }
        };
        Self { allowed, reason, ..Self::default() }
    }
}

impl Access {
    /// Creates authenticators and authorizers as configured.
    pub(crate) fn new(config: &Settings<'_>, storage: storage::Shared) -> Result<Self, Error> {
        let tokens = Arc::new(Tokens::new(config, storage.clone())?);
        let authenticators = Authenticators::new(config, &storage, &tokens)?;
        let (nodes, rbac) = (Arc::new(Nodes::new(storage.clone())), Arc::<Rbac>::default());
        let authorizers = Chain::load(config.access, nodes.clone(), rbac.clone(), storage)?;
        Ok(Self { tokens, authenticators, rbac, nodes, authorizers })
    }

    /// Returns 403 unless a request is allowed.
    pub(crate) async fn authorize(
        &self,
        user: &UserInfo,
        info: &RequestInfo,
    ) -> Result<(), Status> {
        let wanted = Attributes::of(info);
        let verdict = self.decide(user, &wanted).await;
        crate::audit::authorized(verdict.allowed, &verdict.reason);
        verdict.enforce(user, &wanted)
    }

    /// Returns 403 unless these attributes are allowed.
    pub(crate) async fn check(
        &self,
        user: &UserInfo,
        wanted: &Attributes<'_>,
    ) -> Result<(), Status> {
        self.decide(user, wanted).await.enforce(user, wanted)
    }
}

/// 403 with upstream's message.
pub(crate) fn forbidden(user: &UserInfo, wanted: &Attributes<'_>, reason: &str) -> Status {
    let who = &user.name;
    let why = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    let verb = wanted.verb;
    if !wanted.is_resource {
        let text = format!("User {who:?} cannot {verb} path {:?}{why}", wanted.path);
        return Status::forbidden("", "", "", &text);
    }
    let place = match wanted.namespace {
        "" => "at the cluster scope".to_owned(),
        namespace => format!("in the namespace {namespace:?}"),
    };
    let text = format!(
        "User {who:?} cannot {verb} resource {:?} in API group {:?} {place}{why}",
        wanted.full_resource(),
        wanted.group
    );
    Status::forbidden(wanted.group, wanted.resource, wanted.name, &text)
}
