//! Fills Secrets of the type `kubernetes.io/service-account-token` with a token.
//!
//! The API server issues the token and binds it to the Secret, so it is valid as long as the Secret
//! exists. A Secret is deleted if its ServiceAccount doesn't exist or has another uid than the
//! Secret's annotation. A deleted Secret is removed from the list in its ServiceAccount.

use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key, copy},
    error::{Context, Error},
    watch::Watch,
};
use http::Method;
use k8s_openapi::{
    ByteString,
    api::core::v1::{Secret, ServiceAccount},
};
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc};

const TYPE: &str = "kubernetes.io/service-account-token";
/// Annotation with the name of the ServiceAccount.
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
/// Annotation with the uid of the ServiceAccount.
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
/// Requested lifetime of the tokens: in practice that of the Secret.
const EXPIRATION_SECONDS: i64 = 10 * 365 * 24 * 3600;

/// Its keys are Secrets.
pub(crate) const DEF: Controller = Controller {
    name: "serviceaccount-token-controller",
    component: "serviceaccount-token-controller",
    account: None,
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.maps::<Secret>(|_, secret| {
        let has_token = secret.type_.as_deref() == Some(TYPE);
        has_token.then(|| Key::of(secret)).into_iter().collect()
    });
    watch.changes::<ServiceAccount>(|ctx, old, new| {
        let Some(any) = new.or(old) else { return Vec::new() };
        let namespace = any.metadata.namespace.as_deref().unwrap_or_default();
        let secrets = ctx.cache::<Secret>().list_ns(namespace);
        let of = |secret: &&Arc<Secret>| account(secret) == any.metadata.name.as_deref();
        secrets.iter().filter(of).map(|secret| Key::of(&**secret)).collect()
    });
}

/// Name of the ServiceAccount that a token Secret is for.
pub(super) fn account(secret: &Secret) -> Option<&str> {
    if secret.type_.as_deref() != Some(TYPE) {
        return None;
    }
    secret.metadata.annotations.as_ref()?.get(ACCOUNT_NAME).map(String::as_str)
}

#[derive(Debug, PartialEq)]
enum Change {
    None,
    Delete,
    /// The data is incomplete; `needs_token` if it has no token.
    Fill {
        needs_token: bool,
    },
}

fn plan(secret: &Secret, account: Option<&ServiceAccount>, pem: &str) -> Change {
    let Some(account) = account else { return Change::Delete };
    let annotations = secret.metadata.annotations.clone().unwrap_or_default();
    let uid = account.metadata.uid.clone().unwrap_or_default();
    if annotations.get(ACCOUNT_UID).is_some_and(|written| *written != uid) {
        return Change::Delete;
    }
    let data = secret.data.clone().unwrap_or_default();
    let is = |name: &str, wanted: &[u8]| data.get(name).is_some_and(|one| one.0 == wanted);
    let namespace = secret.metadata.namespace.clone().unwrap_or_default();
    let needs_token = data.get("token").is_none_or(|token| token.0.is_empty());
    let complete = annotations.contains_key(ACCOUNT_UID)
        && is("namespace", namespace.as_bytes())
        && is("ca.crt", pem.as_bytes());
    if needs_token || !complete { Change::Fill { needs_token } } else { Change::None }
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(secret) = ctx.cache::<Secret>().get(&key.namespace, &key.name) else {
        return remove_from_accounts(&ctx, &key).await;
    };
    let Some(name) = account(&secret) else { return Ok(Action::AwaitChange) };
    let mut found = ctx.cache::<ServiceAccount>().get(&key.namespace, name);
    if found.is_none() {
        // The cache may lag behind.
        let live = ctx.client.find::<ServiceAccount>(&key.namespace, name).await;
        found = live.context("get the service account of a token")?.map(Arc::new);
    }
    let change = plan(&secret, found.as_deref(), &ctx.config.root_ca_pem);
    match (change, found) {
        (Change::Delete, _) => {
            ctx.delete(&key, &*secret).await.context("delete a token")?;
        }
        (Change::Fill { needs_token }, Some(account)) => {
            fill(&ctx, &key, &secret, &account, needs_token).await?;
        }
        _ => {}
    }
    Ok(Action::AwaitChange)
}

async fn fill(
    ctx: &Ctx,
    key: &Key,
    secret: &Arc<Secret>,
    account: &ServiceAccount,
    needs_token: bool,
) -> Result<(), Error> {
    let mut secret = copy(secret);
    let data: &mut BTreeMap<String, ByteString> = secret.data.get_or_insert_default();
    if needs_token {
        let name = account.metadata.name.as_deref().unwrap_or_default();
        let path = format!("/api/v1/namespaces/{}/serviceaccounts/{name}/token", key.namespace);
        let body = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"audiences": [], "expirationSeconds": EXPIRATION_SECONDS, "boundObjectRef": {
                "apiVersion": "v1", "kind": "Secret", "name": key.name,
                "uid": secret.metadata.uid}}});
        let issued = ctx.client.request(Method::POST, &path, Some(&body)).await;
        let issued = issued.context("request a token")?;
        let text = api::fields::text(&issued, "/status/token");
        data.insert("token".into(), ByteString(text.as_bytes().to_vec()));
    }
    data.insert("namespace".into(), ByteString(key.namespace.as_bytes().to_vec()));
    data.insert("ca.crt".into(), ByteString(ctx.config.root_ca_pem.as_bytes().to_vec()));
    let uid = account.metadata.uid.clone().unwrap_or_default();
    secret.metadata.annotations.get_or_insert_default().insert(ACCOUNT_UID.into(), uid);
    ctx.update(key, &secret).await?;
    Ok(())
}

/// Removes a deleted Secret from the lists of ServiceAccounts.
async fn remove_from_accounts(ctx: &Ctx, key: &Key) -> Result<Action, Error> {
    for account in ctx.cache::<ServiceAccount>().list_ns(&key.namespace) {
        let names = account.secrets.iter().flatten();
        if !names.clone().any(|one| one.name.as_ref() == Some(&key.name)) {
            continue;
        }
        let left: Vec<_> =
            names.filter(|one| one.name.as_ref() != Some(&key.name)).cloned().collect();
        let mut account = copy(&account);
        account.secrets = (!left.is_empty()).then_some(left);
        ctx.update(key, &account).await?;
    }
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::object;

    #[test]
    fn a_token_is_deleted_unless_its_service_account_exists() {
        let secret = |uid: serde_json::Value| -> Secret {
            object(json!({"type": TYPE, "metadata": {"namespace": "ns",
                "annotations": {ACCOUNT_NAME: "a", ACCOUNT_UID: uid}}}))
        };
        let account: ServiceAccount = object(json!({"metadata": {"name": "a", "uid": "u"}}));
        let mut mine = secret(json!("u"));
        assert_eq!(plan(&mine, Some(&account), "PEM"), Change::Fill { needs_token: true });
        assert_eq!(plan(&mine, None, "PEM"), Change::Delete);
        assert_eq!(plan(&secret(json!("other")), Some(&account), "PEM"), Change::Delete);
        mine.data = Some(object(json!({"token": "eA==", "namespace": "bnM=", "ca.crt": "UEVN"})));
        assert_eq!(plan(&mine, Some(&account), "PEM"), Change::None);
    }
}
