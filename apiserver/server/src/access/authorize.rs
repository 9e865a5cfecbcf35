//! Authorization of requests.
//!
//! Members of `system:masters` may do everything. For others the authorizers run in the configured order, until one
//! allows or denies the request. If none does, the request is rejected with the reasons of all.
//!
//! RBAC and the node authorizer decide by this replica's state, which may lag. Before a rejection the replica catches
//! up and asks them again: a permission holds on all replicas once its write is acknowledged. The removal of a
//! permission takes effect on each replica when it arrives there.

use std::sync::Arc;
use std::time::Duration;
use stdx::reload::Reload;

use super::authorization_configuration::{self as configuration, Authorizers};
use super::authorization_webhook::AuthorizationWebhook;
use super::configuration::Config;
use super::node::Nodes;
use super::rbac::Rbac;
use super::rules::Rule;
use super::{Access, Attributes, Verdict, abac};
use crate::error::Error;
use crate::identity::{MASTERS, UserInfo};
use crate::storage;

/// Time for catching up before a rejection, which passes if the store has no quorum.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Authorizer of one mode.
enum Mode {
    AlwaysAllow,
    AlwaysDeny,
    Abac(Arc<abac::Policies>),
    Node(Arc<Nodes>),
    Rbac(Arc<Rbac>),
    Webhook(Box<AuthorizationWebhook>),
}

/// State that authorizers keep when they are loaded again.
struct Shared {
    nodes: Arc<Nodes>,
    rbac: Arc<Rbac>,
    policies: Option<Arc<abac::Policies>>,
}

/// Authorizer with its name.
struct Named {
    name: String,
    mode: Mode,
}

/// Authorizers in order.
pub(crate) struct Chain {
    authorizers: Reload<Vec<Named>, Error>,
    storage: storage::Shared,
}

/// Rules of a user in a namespace.
#[derive(Debug, Default)]
pub(crate) struct UserRules {
    pub rules: Vec<Rule>,
    /// An authorizer may allow more than the rules.
    pub is_incomplete: bool,
    pub errors: Vec<String>,
}

impl Chain {
    /// Creates the configured authorizers.
    pub(super) fn load(
        config: &Config,
        nodes: Arc<Nodes>,
        rbac: Arc<Rbac>,
        storage: storage::Shared,
    ) -> Result<Self, Error> {
        // Policies are read once, also if the authorizers are loaded again.
        let policies = config.policy_file.as_deref().map(abac::Policies::load).transpose()?;
        let shared = Shared { nodes, rbac, policies: policies.map(Arc::new) };
        let create = move |authorizers: &[configuration::Authorizer]| {
            authorizers.iter().map(|one| Named::new(one, &shared)).collect::<Result<Vec<_>, _>>()
        };
        let chain = match &config.authorization {
            Authorizers::Given(authorizers) => {
                let authorizers = authorizers.clone();
                Reload::new(Vec::new(), move || create(&authorizers))
            }
            Authorizers::File(path) => {
                let file = path.clone();
                Reload::new(vec![path.clone()], move || create(&configuration::load(&file)?))
            }
        };
        Ok(Self { authorizers: chain?, storage })
    }

    /// Authorizes a request of a user who isn't a member of `system:masters`.
    async fn decide(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Verdict {
        let (mut reasons, mut errors, mut failed_read) = (Vec::new(), Vec::new(), None);
        for one in self.authorizers.get().iter() {
            let verdict = one.mode.decide(user, wanted).await;
            if verdict.allowed || verdict.denied {
                return verdict;
            }
            if !verdict.reason.is_empty() {
                reasons.push(format!("{}: {}", one.name, verdict.reason));
            }
            if !verdict.error.is_empty() {
                errors.push(verdict.error);
            }
            failed_read = failed_read.or(verdict.failed_read);
        }
        // An external etcd tells the progress of watches too seldom.
        if self.storage.member() != 0 {
            let again = self.allow_after_catching_up(user, wanted);
            if let Ok(Some(verdict)) = tokio::time::timeout(CATCH_UP_TIMEOUT, Box::pin(again)).await
            {
                return verdict;
            }
        }
        let error = match errors.as_slice() {
            [] => String::new(),
            [one] => one.clone(),
            many => format!("[{}]", many.join(", ")),
        };
        Verdict { reason: reasons.join("\n"), error, failed_read, ..Verdict::default() }
    }

    /// Asks the authorizers that decide by stored objects again, with all writes so far. `None` if they still
    /// refuse.
    async fn allow_after_catching_up(
        &self,
        user: &UserInfo,
        wanted: &Attributes<'_>,
    ) -> Option<Verdict> {
        let revision = self.storage.barrier().await.ok()?;
        let mut undecided = None;
        for one in self.authorizers.get().iter() {
            match &one.mode {
                Mode::Rbac(rbac) => rbac.reach(revision).await,
                Mode::Node(nodes) if user.node().is_some() => nodes.reach(revision).await,
                _ => continue,
            }
            let verdict = one.mode.decide(user, wanted).await;
            if verdict.allowed {
                return Some(verdict);
            }
            if verdict.failed_read.is_some() {
                undecided = Some(verdict);
            }
        }
        undecided
    }
}

impl Named {
    fn new(config: &configuration::Authorizer, shared: &Shared) -> Result<Self, Error> {
        let mode = match (config.mode.as_str(), &config.webhook) {
            ("AlwaysAllow", _) => Mode::AlwaysAllow,
            ("AlwaysDeny", _) => Mode::AlwaysDeny,
            ("Node", _) => Mode::Node(shared.nodes.clone()),
            ("RBAC", _) => Mode::Rbac(shared.rbac.clone()),
            ("ABAC", _) => {
                let text = "authorization-mode ABAC's authorization policy file not passed";
                let policies = shared.policies.clone();
                Mode::Abac(policies.ok_or_else(|| Error::Access(text.to_owned()))?)
            }
            ("Webhook", Some(webhook)) => {
                let webhook = AuthorizationWebhook::new(webhook);
                let failed = |why| Error::Access(format!("authorizer {:?}: {why}", config.name));
                Mode::Webhook(Box::new(webhook.map_err(failed)?))
            }
            (mode, _) => {
                return Err(Error::Access(format!(
                    "authorization-mode {mode:?} is not a valid mode"
                )));
            }
        };
        Ok(Self { name: config.name.clone(), mode })
    }
}

impl Mode {
    async fn decide(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Verdict {
        match self {
            Mode::AlwaysAllow => Verdict { allowed: true, ..Verdict::default() },
            Mode::AlwaysDeny => {
                let reason = "Everything is forbidden.".to_owned();
                Verdict { reason, ..Verdict::default() }
            }
            Mode::Abac(policies) => policies.decide(user, wanted),
            Mode::Node(nodes) => nodes.decide(user, wanted).await.into(),
            Mode::Rbac(rbac) => rbac.decide(user, wanted).into(),
            Mode::Webhook(webhook) => webhook.decide(user, wanted).await,
        }
    }

    /// Adds what a user may do.
    fn add_rules(&self, user: &UserInfo, namespace: &str, found: &mut UserRules) {
        let unknown = match self {
            Mode::AlwaysAllow => return found.rules.extend(Rule::everything()),
            Mode::AlwaysDeny => return,
            Mode::Abac(policies) => return found.rules.extend(policies.rules(user, namespace)),
            Mode::Rbac(rbac) => {
                let (rules, errors) = rbac.rules(user, namespace);
                found.rules.extend(rules);
                return found.errors.extend(errors);
            }
            Mode::Node(_) if user.node().is_none() => return,
            Mode::Node(_) => "node authorizer does not support user rule resolution",
            Mode::Webhook(_) => "webhook authorizer does not support user rule resolution",
        };
        found.is_incomplete = true;
        found.errors.push(unknown.to_owned());
    }
}

impl Access {
    /// Authorizes a user's request.
    pub(crate) async fn decide(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Verdict {
        if user.is_in(MASTERS) {
            return Verdict { allowed: true, ..Verdict::default() };
        }
        self.authorizers.decide(user, wanted).await
    }

    /// Returns a user's rules in a namespace.
    pub(crate) fn rules(&self, user: &UserInfo, namespace: &str) -> UserRules {
        let mut found = UserRules::default();
        for one in self.authorizers.authorizers.get().iter() {
            one.mode.add_rules(user, namespace, &mut found);
        }
        found
    }
}
