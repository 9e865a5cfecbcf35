//! Tokens that upstream's controller writes into Secrets of type `kubernetes.io/service-account-token`. They have no
//! audience and no expiry, and are valid while their Secret holds them (upstream's `serviceaccount/legacy.go`).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::access::authenticator::AuthenticationError::{self, Invalid};
use crate::identity::{UserInfo, account_groups, split_account};
use crate::storage::{self, keys};
use crate::{document, fields};

pub(super) const ISSUER: &str = "kubernetes/serviceaccount";

/// Returns the user of a token whose signature is verified.
pub(super) async fn user(
    storage: &storage::Shared,
    token: &str,
    claims: &Value,
) -> Result<UserInfo, AuthenticationError> {
    let claim = |name: &str| {
        let value = fields::entry(claims, &format!("kubernetes.io/serviceaccount/{name}"));
        value.as_str().ok_or_else(|| format!("{name} claim is missing"))
    };
    let (namespace, secret_name) = (claim("namespace")?, claim("secret.name")?);
    let (name, uid) = (claim("service-account.name")?, claim("service-account.uid")?);
    let subject = fields::text(claims, "sub");
    if split_account(subject) != Some((namespace, name)) {
        return Err(Invalid("sub claim is invalid".to_owned()));
    }
    let secret = read(storage, "secrets", namespace, secret_name).await?;
    let secret = secret.ok_or_else(|| "Token has been invalidated".to_owned())?;
    // By digest, so that the time of the comparison tells nothing about the stored token.
    let stored = Sha256::digest(fields::text(&secret, "/data/token"));
    if stored != Sha256::digest(STANDARD.encode(token)) {
        return Err(Invalid("Token does not match server's copy".to_owned()));
    }
    let account = read(storage, "serviceaccounts", namespace, name).await?;
    let account = account.ok_or_else(|| format!("serviceaccounts {name:?} not found"))?;
    let real = fields::text(&account, "/metadata/uid");
    if real != uid {
        return Err(Invalid(format!("ServiceAccount UID ({real}) does not match claim ({uid})")));
    }
    super::tracking::used(storage, &secret).await?;
    let groups = account_groups(namespace);
    Ok(UserInfo { name: subject.to_owned(), uid: uid.to_owned(), groups, ..UserInfo::default() })
}

/// Reads an object unless it is being deleted.
async fn read(
    storage: &storage::Shared,
    resource: &str,
    namespace: &str,
    name: &str,
) -> Result<Option<Value>, storage::Error> {
    let key = keys::object(&keys::folder("", resource), namespace, name);
    let item = storage.get_expected(&key).await?;
    let object = item.and_then(|item| document::decode(&item.value, item.revision).ok());
    Ok(object.filter(|object| !fields::has(object, "/metadata/deletionTimestamp")))
}
