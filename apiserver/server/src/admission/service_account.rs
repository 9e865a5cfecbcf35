//! Sets a Pod's ServiceAccount, adds the account's image pull secrets, and mounts a projected volume with a token,
//! the cluster's CA and the namespace.
//!
//! Mirror Pods are not changed and can't use ServiceAccounts.

use api::status::Status;
use async_trait::async_trait;
use rand::RngExt;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

use super::{Plugin, Review, lookup};
use crate::access::pod_references::is_mirror;
use crate::access::tokens::POD_TOKEN_SECONDS;
use crate::fields;
use crate::request_info::Subresource;

/// Mount path of the token volume.
const MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Name prefix of the token volume.
const VOLUME_PREFIX: &str = "kube-api-access-";
/// Characters of generated names.
const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
/// Annotation of accounts that limits their Pods to listed secrets.
const ENFORCE_MOUNTABLE_SECRETS: &str =
    "/metadata/annotations/kubernetes.io~1enforce-mountable-secrets";
/// Attempts, 100 ms apart, to read the default account of a new namespace: a controller creates it.
const LOOKUP_ATTEMPTS: usize = 10;

pub(super) struct ServiceAccount;

#[async_trait]
impl Plugin for ServiceAccount {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.creates("", "pods") || *review.subresource() == Subresource::EphemeralContainers
    }

    async fn mutate(&self, review: &Review<'_>, object: Option<&mut Value>) -> Result<(), Status> {
        let Some(pod) = object.filter(|_| review.old.is_none()) else { return Ok(()) };
        if is_mirror(pod) {
            return check_mirror(review, pod);
        }
        if fields::text(pod, "/spec/serviceAccountName").is_empty() {
            fields::set(pod, "/spec/serviceAccountName", "default");
        }
        let name = fields::text(pod, "/spec/serviceAccountName").to_owned();
        fields::set(pod, "/spec/serviceAccount", name.as_str());
        let account = find_account(review, pod, &name).await?;
        let automount = "/automountServiceAccountToken";
        let wanted =
            fields::find(pod, "/spec/automountServiceAccountToken").and_then(Value::as_bool);
        let wanted = wanted.or_else(|| fields::find(&account, automount).and_then(Value::as_bool));
        if wanted.unwrap_or(true) {
            mount(pod);
        }
        let secrets = fields::list(&account, "/imagePullSecrets");
        if fields::list(pod, "/spec/imagePullSecrets").is_empty() && !secrets.is_empty() {
            fields::set(pod, "/spec/imagePullSecrets", secrets.to_vec());
        }
        check_secrets(review, pod, &account)
    }

    /// Checks a new Pod again, as later plugins may have changed it, and ephemeral containers.
    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let Some(pod) = object else { return Ok(()) };
        if is_mirror(pod) {
            return check_mirror(review, pod);
        }
        let name = fields::text(pod, "/spec/serviceAccountName");
        if name.is_empty() {
            let (namespace, name) = (review.namespace(), review.name(object));
            let why = format!("no service account specified for pod {namespace}/{name}");
            return Err(review.forbidden(object, &why));
        }
        let account = find_account(review, pod, name).await?;
        if review.old.is_none() {
            return check_secrets(review, pod, &account);
        }
        let added = json!({"spec": {"ephemeralContainers": pod["spec"]["ephemeralContainers"]}});
        check_secrets(review, &added, &account)
    }
}

fn check_secrets(review: &Review<'_>, pod: &Value, account: &Value) -> Result<(), Status> {
    let Some((reference, what)) = unlisted(pod, account) else { return Ok(()) };
    let name = api::meta::name(account);
    let why = format!("{reference} is not allowed because service account {name} does not");
    Err(review.forbidden(Some(pod), &format!("{why} reference that {what}")))
}

/// Reads the ServiceAccount of a Pod and waits for the default one.
async fn find_account(review: &Review<'_>, pod: &Value, name: &str) -> Result<Arc<Value>, Status> {
    let namespace = review.namespace();
    for attempt in 0..LOOKUP_ATTEMPTS {
        if attempt > 0 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let found = review.lister.object("", "serviceaccounts", namespace, name).await?;
        if let Some(account) = found {
            return Ok(account);
        }
        if name != "default" {
            break;
        }
    }
    let why = lookup::check_name(name)
        .err()
        .unwrap_or_else(|| format!("serviceaccount {name:?} not found"));
    let why = format!("error looking up service account {namespace}/{name}: {why}");
    Err(review.forbidden(Some(pod), &why))
}

fn check_mirror(review: &Review<'_>, pod: &Value) -> Result<(), Status> {
    let refuse = |why: &str| Err(review.forbidden(Some(pod), why));
    if !fields::text(pod, "/spec/serviceAccountName").is_empty() {
        return refuse("a mirror pod may not reference service accounts");
    }
    let volumes = fields::list(pod, "/spec/volumes");
    if crate::access::pod_references::refs(pod).iter().any(|(resource, _)| *resource == "secrets") {
        return refuse("a mirror pod may not reference secrets");
    }
    let sources = volumes.iter().flat_map(|volume| fields::list(volume, "/projected/sources"));
    if sources.into_iter().any(|source| fields::has(source, "/serviceAccountToken")) {
        return refuse("a mirror pod may not use ServiceAccountToken volume projections");
    }
    Ok(())
}

/// Finds a secret that the Pod uses and the account doesn't list: the reference to it, and its noun in the error.
fn unlisted(pod: &Value, account: &Value) -> Option<(String, &'static str)> {
    if api::go_text::parse_bool(fields::text(account, ENFORCE_MOUNTABLE_SECRETS)) != Some(true) {
        return None;
    }
    let names = |path: &str| -> Vec<&str> {
        fields::list(account, path).iter().map(|one| fields::text(one, "/name")).collect()
    };
    let (secrets, pull) = (names("/secrets"), names("/imagePullSecrets"));
    let volumes = fields::list(pod, "/spec/volumes").iter();
    let volumes = volumes.filter(|volume| fields::has(volume, "/secret"));
    let mut volumes = volumes.map(|volume| fields::text(volume, "/secret/secretName"));
    if let Some(name) = volumes.find(|name| !secrets.contains(name)) {
        return Some((format!("volume with secret.secretName={name:?}"), "secret"));
    }
    for (path, noun) in [
        ("/spec/initContainers", "init container"),
        ("/spec/containers", "container"),
        ("/spec/ephemeralContainers", "ephemeral container"),
    ] {
        let mut found = fields::list(pod, path).iter();
        if let Some(found) = found.find_map(|one| unlisted_env(one, noun, &secrets)) {
            return Some((found, "secret"));
        }
    }
    let own = fields::list(pod, "/spec/imagePullSecrets").iter().enumerate();
    let mut own = own.map(|(at, one)| (at, fields::text(one, "/name")));
    let (at, name) = own.find(|(_, name)| !pull.contains(name))?;
    Some((format!("imagePullSecrets[{at}].name={name:?}"), "imagePullSecret"))
}

fn unlisted_env(container: &Value, noun: &str, secrets: &[&str]) -> Option<String> {
    let who = format!("{noun} {} with", fields::text(container, "/name"));
    for env in fields::list(container, "/env") {
        let name = fields::text(env, "/valueFrom/secretKeyRef/name");
        if fields::has(env, "/valueFrom/secretKeyRef") && !secrets.contains(&name) {
            let env = fields::text(env, "/name");
            return Some(format!("{who} envVar {env} referencing secret.secretName={name:?}"));
        }
    }
    let sources = fields::list(container, "/envFrom").iter();
    let mut sources = sources.filter(|source| fields::has(source, "/secretRef"));
    let names = sources.find_map(|source| {
        let name = fields::text(source, "/secretRef/name");
        (!secrets.contains(&name)).then_some(name)
    })?;
    Some(format!("{who} envFrom referencing secret.secretName={names:?}"))
}

/// Mounts the token volume in containers that have no other mount at its path. Adds the volume unless the Pod has
/// one, as it does when admission runs again after a sidecar was injected.
fn mount(pod: &mut Value) {
    let mut names = fields::list(pod, "/spec/volumes").iter().map(|one| fields::text(one, "/name"));
    let existing = names.find(|name| name.starts_with(VOLUME_PREFIX)).map(str::to_owned);
    let has_volume = existing.is_some();
    let name = existing.unwrap_or_else(|| {
        let mut rng = rand::rng();
        let suffix = (0..5).map(|_| char::from(ALPHABET[rng.random_range(0..ALPHABET.len())]));
        VOLUME_PREFIX.chars().chain(suffix).collect()
    });
    let mut needed = false;
    for path in ["/spec/initContainers", "/spec/containers"] {
        for container in fields::list_mut(pod, path) {
            let mounts = fields::list(container, "/volumeMounts");
            if mounts.iter().any(|mount| fields::text(mount, "/mountPath") == MOUNT_PATH) {
                continue;
            }
            needed = true;
            let mount = json!({"name": name, "readOnly": true, "mountPath": MOUNT_PATH});
            fields::push(container, "/volumeMounts", mount);
        }
    }
    if needed && !has_volume {
        fields::push(pod, "/spec/volumes", volume(&name));
    }
}

fn volume(name: &str) -> Value {
    json!({"name": name, "projected": {"defaultMode": 0o644, "sources": [
        {"serviceAccountToken": {"expirationSeconds": POD_TOKEN_SECONDS, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt",
            "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "namespace",
            "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}}]}},
    ]}})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enforce_mountable_secrets_rejects_unlisted_secrets() {
        let account = json!({"secrets": [{"name": "good"}], "metadata": {"annotations": {
            "kubernetes.io/enforce-mountable-secrets": "true"}}});
        let pod = |name: &str| {
            json!({"spec": {"containers": [{"name": "c",
                "envFrom": [{"secretRef": {"name": name}}]}]}})
        };
        assert_eq!(unlisted(&pod("good"), &account), None);
        let wanted = "container c with envFrom referencing secret.secretName=\"bad\"";
        assert_eq!(unlisted(&pod("bad"), &account), Some((wanted.to_owned(), "secret")));
        assert_eq!(unlisted(&pod("bad"), &json!({})), None);
    }

    #[test]
    fn the_token_volume_is_mounted_unless_its_path_is_in_use() {
        let own = json!({"name": "mine", "mountPath": MOUNT_PATH});
        let mut pod = json!({"spec": {"containers": [{"name": "a"},
            {"name": "b", "volumeMounts": [own]}]}});
        mount(&mut pod);
        let name = fields::text(&pod, "/spec/volumes/0/name");
        assert!(name.starts_with(VOLUME_PREFIX) && name.len() == VOLUME_PREFIX.len() + 5, "{name}");
        assert_eq!(fields::text(&pod, "/spec/containers/0/volumeMounts/0/name"), name);
        assert_eq!(fields::list(&pod, "/spec/containers/1/volumeMounts").len(), 1);
    }
}
