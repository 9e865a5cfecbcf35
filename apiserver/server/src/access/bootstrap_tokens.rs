//! Authentication with bootstrap tokens: Secrets of type `bootstrap.kubernetes.io/token` in `kube-system`.
//!
//! Secrets are read from the store for every request, because joining machines use their token just a few times.

use api::bootstrap_token::{AUTHENTICATION, NAMESPACE, Record, Token, USER_PREFIX};
use async_trait::async_trait;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::authenticator::{AuthenticationError, Authenticator, Credentials, Reviewed};
use crate::document;
use crate::fields;
use crate::identity::UserInfo;
use crate::storage::{self, keys};

/// Authenticator for bootstrap tokens.
pub(crate) struct BootstrapTokens {
    storage: storage::Shared,
}

impl BootstrapTokens {
    pub(crate) fn new(storage: storage::Shared) -> Self {
        Self { storage }
    }

    /// Returns the user of a token; `None` for text in another format and for unknown or expired tokens.
    async fn user(&self, text: &str) -> Result<Option<UserInfo>, storage::Error> {
        let Ok(token) = text.parse::<Token>() else { return Ok(None) };
        let key = keys::object(&keys::folder("", "secrets"), NAMESPACE, &token.secret_name());
        let item = self.storage.get_expected(&key).await?;
        let secret = item.and_then(|item| document::decode(&item.value, item.revision).ok());
        let Some(secret) = secret else { return Ok(None) };
        match user(&secret, &token) {
            Ok(user) => Ok(Some(user)),
            Err(reason) => {
                tracing::debug!(id = token.id, reason, "bootstrap token rejected");
                Ok(None)
            }
        }
    }
}

#[async_trait]
impl Authenticator for BootstrapTokens {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let Some(token) = credentials.token else { return Ok(None) };
        Ok(self.user(token).await?.and_then(|user| credentials.accept(user)))
    }
}

/// Returns the user of a token, or the reason why its Secret doesn't authenticate.
fn user(secret: &Value, token: &Token) -> Result<UserInfo, String> {
    if fields::has(secret, "/metadata/deletionTimestamp") {
        return Err("the Secret is being deleted".to_owned());
    }
    let record = Record::from_secret(secret).map_err(|error| error.to_string())?;
    // Comparing hashes needs no constant time.
    if Sha256::digest(&record.token.secret) != Sha256::digest(&token.secret) {
        return Err("the secret does not match".to_owned());
    }
    if record.is_expired(jiff::Timestamp::now()) {
        return Err("the token has expired".to_owned());
    }
    if !record.is_for(AUTHENTICATION) {
        return Err("the token is not for authentication".to_owned());
    }
    let groups = record.groups().map_err(|error| error.to_string())?;
    Ok(UserInfo { name: format!("{USER_PREFIX}{}", token.id), groups, ..UserInfo::default() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::{SignedDuration, Timestamp};

    fn record() -> Record {
        Record {
            token: "abcdef.0123456789abcdef".parse().expect("a token"),
            description: String::new(),
            expiration: Some(Timestamp::now() + SignedDuration::from_hours(1)),
            usages: vec![AUTHENTICATION.to_owned()],
            extra_groups: vec!["system:bootstrappers:kubeadm:default-node-token".to_owned()],
        }
    }

    fn ask(record: &Record, token: &Token) -> Result<UserInfo, String> {
        user(&record.to_secret().expect("a good token"), token)
    }

    #[test]
    fn a_valid_bootstrap_token_authenticates() {
        let record = record();
        let user = ask(&record, &record.token).expect("a user");
        assert_eq!(user.name, "system:bootstrap:abcdef");
        assert_eq!(user.groups, record.groups().expect("good groups"));
    }

    #[test]
    fn wrong_expired_and_signing_only_bootstrap_tokens_are_rejected() {
        let good = record();
        let wrong: Token = "abcdef.0000000000000000".parse().expect("a token");
        assert!(ask(&good, &wrong).is_err_and(|text| text.contains("does not match")));
        let old = Record { expiration: Some(Timestamp::UNIX_EPOCH), ..record() };
        assert!(ask(&old, &old.token).is_err_and(|text| text.contains("expired")));
        let signing = Record { usages: vec!["signing".to_owned()], ..record() };
        assert!(ask(&signing, &signing.token).is_err_and(|text| text.contains("not for")));
        let mut secret = good.to_secret().expect("a good token");
        fields::set(&mut secret, "/metadata/deletionTimestamp", api::meta::now_rfc3339());
        assert!(user(&secret, &good.token).is_err_and(|text| text.contains("deleted")));
    }
}
