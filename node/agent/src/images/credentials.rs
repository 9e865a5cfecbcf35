//! Registry credentials: image pull secrets of Pods, and files of the node.

use crate::events::Events;
use crate::pod::handle::PodHandle;
use crate::volume::watched_objects::WatchedObjects;
use client::events::Type;
use k8s_openapi::api::core::v1::{Pod, Secret};
use registry::{Credential, Keyring};
use runtime::image::credential_key;
use std::path::PathBuf;
use std::sync::Arc;

/// A credential with the *keys* that the runtime records for an image which is pulled with it. A
/// Pod may use the image if it holds one of them.
pub(crate) struct PullCredential {
    pub(crate) credential: Credential,
    pub(crate) keys: Vec<String>,
}

/// Credentials for a repository from the Pod's image pull secrets. Admission has added those of its
/// ServiceAccount.
pub(super) async fn of_pod(
    objects: &WatchedObjects,
    events: &Events,
    pod: &Arc<PodHandle>,
    repository: &str,
) -> Vec<PullCredential> {
    let spec = pod.pod().spec.clone().unwrap_or_default();
    let names = spec.image_pull_secrets.unwrap_or_default();
    let (mut credentials, mut missing) = (Vec::new(), Vec::new());
    for name in names.into_iter().map(|secret| secret.name).filter(|name| !name.is_empty()) {
        let Ok(Some(secret)) = objects.secret(pod, &name).await else {
            missing.push(name);
            continue;
        };
        let keyring = match keyring(&secret) {
            Ok(keyring) => keyring,
            Err(error) => {
                let (pod, error) = (&pod.id, stdx::chain(&error));
                tracing::warn!(%pod, secret = name, error, "image pull secret is invalid");
                missing.push(name);
                continue;
            }
        };
        let uid = secret.metadata.uid.clone().unwrap_or_default();
        credentials.extend(keyring.find(repository).into_iter().map(|credential| {
            let keys = vec![format!("secret:{uid}"), credential_key(&credential)];
            PullCredential { credential, keys }
        }));
    }
    if !missing.is_empty() {
        let note = format!(
            "Unable to retrieve some image pull secrets ({}); attempting to pull the image may not \
             succeed.",
            missing.join(", ")
        );
        let reason = "FailedToRetrieveImagePullSecret";
        events.pod(&pod.pod(), Type::Warning, reason, &note);
    }
    credentials
}

/// Key of all Pods with the same ServiceAccount.
pub(super) fn service_account_key(pod: &Pod) -> String {
    let spec = pod.spec.as_ref();
    let account = spec.and_then(|spec| spec.service_account_name.as_deref()).unwrap_or("default");
    format!("account:{}/{account}", pod.metadata.namespace.as_deref().unwrap_or_default())
}

/// Reads a Secret of type `kubernetes.io/dockerconfigjson` or `kubernetes.io/dockercfg`.
fn keyring(secret: &Secret) -> registry::Result<Keyring> {
    let data =
        |key: &str| secret.data.as_ref().and_then(|data| data.get(key)).map(|bytes| &bytes.0);
    match (data(".dockerconfigjson"), data(".dockercfg")) {
        (Some(json), _) => Keyring::from_config_json(json),
        (None, Some(json)) => Keyring::from_dockercfg(json),
        (None, None) => {
            Err(registry::Error::Config("it has neither .dockerconfigjson nor .dockercfg".into()))
        }
    }
}

/// Reads the node's credentials from the first file that exists. There is no cache, because `docker
/// login` may change the file at any time.
pub fn of_node(files: &[PathBuf]) -> Keyring {
    let found = files.iter().find_map(|file| Some((file, std::fs::read(file).ok()?)));
    let Some((file, json)) = found else { return Keyring::default() };
    Keyring::from_config_json(&json).unwrap_or_else(|error| {
        let (file, error) = (file.display().to_string(), stdx::chain(&error));
        tracing::warn!(file, error, "registry credentials are invalid");
        Keyring::default()
    })
}
