//! Credential provider plugins of upstream's kubelet: programs that return short-lived credentials,
//! such as those of cloud registries.
//!
//! A plugin reads a `CredentialProviderRequest` from its standard input and writes a
//! `CredentialProviderResponse` to its standard output, which is cached for the time that it names.

use super::credentials::{PullCredential, service_account_key};
use crate::config::ImageConfig;
use crate::error::{Error, Result};
use crate::volume::service_account_token;
use client::Client;
use k8s_openapi::api::core::v1::{Pod, ServiceAccountTokenProjection};
use parking_lot::Mutex;
use registry::credentials::fits;
use registry::{Credential, Keyring, Reference};
use runtime::NODE_PODS_ACCESSIBLE;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use stdx::go_duration;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::time::Instant;

const PLUGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Group of the plugins' API. Its versions v1, v1beta1 and v1alpha1 have the same fields.
const API_GROUP: &str = "credentialprovider.kubelet.k8s.io/";

/// `CredentialProviderConfig`.
#[derive(Deserialize)]
struct ProviderConfig {
    kind: String,
    providers: Vec<Provider>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Provider {
    name: String,
    match_images: Vec<String>,
    default_cache_duration: String,
    api_version: String,
    #[serde(default)]
    args: Vec<String>,
    #[serde(default)]
    env: Vec<EnvVar>,
    token_attributes: Option<TokenAttributes>,
}

#[derive(Deserialize)]
struct EnvVar {
    name: String,
    value: String,
}

/// `tokenAttributes`: the ServiceAccount token in the plugin's requests.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TokenAttributes {
    service_account_token_audience: String,
    #[serde(default)]
    required_service_account_annotation_keys: Vec<String>,
}

/// `CredentialProviderResponse`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProviderResponse {
    kind: String,
    #[serde(default)]
    cache_key_type: String,
    cache_duration: Option<String>,
    #[serde(default)]
    auth: BTreeMap<String, Auth>,
}

#[derive(Deserialize)]
struct Auth {
    username: String,
    password: String,
}

/// Credentials with the end of their validity, by index of the provider and by cache key: an image,
/// a registry, or empty for all.
type Cache = HashMap<(usize, String), (Keyring, Instant)>;

#[derive(Default)]
pub(crate) struct CredentialProviders {
    bin_dir: PathBuf,
    providers: Vec<Provider>,
    cache: Mutex<Cache>,
}

impl CredentialProviders {
    /// Reads and validates the configuration.
    pub(crate) fn load(config: &ImageConfig) -> Result<Self> {
        let (file, dir) = match (&config.provider_config, &config.provider_bin_dir) {
            (None, None) => return Ok(Self::default()),
            (Some(file), Some(dir)) => (file, dir),
            _ => {
                let text = "--image-credential-provider-config and \
                            --image-credential-provider-bin-dir go together";
                return Err(Error::Config(text.into()));
            }
        };
        let text = stdx::file::read_text(file).map_err(Error::io("read", file))?;
        let invalid = |reason: String| Error::Config(format!("{}: {reason}", file.display()));
        let parsed: ProviderConfig =
            serde_yaml_ng::from_str(&text).map_err(|error| invalid(error.to_string()))?;
        if parsed.kind != "CredentialProviderConfig" {
            return Err(invalid(format!(
                "kind is {:?}, not CredentialProviderConfig",
                parsed.kind
            )));
        }
        for provider in &parsed.providers {
            provider
                .check(dir)
                .map_err(|reason| invalid(format!("{}: {reason}", provider.name)))?;
        }
        Ok(Self { bin_dir: dir.clone(), providers: parsed.providers, cache: Mutex::default() })
    }

    /// Credentials for an image from all plugins that match it. A failure of one is only logged.
    pub(super) async fn find(
        &self,
        client: &Client,
        pod: &Pod,
        image: &str,
    ) -> Vec<PullCredential> {
        let Ok(reference) = Reference::parse(image) else { return Vec::new() };
        let repository = reference.name();
        let mut credentials = Vec::new();
        for (at, provider) in self.providers.iter().enumerate() {
            if !provider.match_images.iter().any(|pattern| fits(pattern, &repository)) {
                continue;
            }
            let keyring = match self.cached(at, &reference) {
                Some(cached) => Ok(cached),
                None => self.run_plugin(client, pod, at, &reference).await,
            };
            let keys = match provider.token_attributes {
                Some(_) => vec![service_account_key(pod)],
                None => vec![NODE_PODS_ACCESSIBLE.to_owned()],
            };
            match keyring {
                Ok(keyring) => credentials.extend(
                    keyring
                        .find(&repository)
                        .into_iter()
                        .map(|credential| PullCredential { credential, keys: keys.clone() }),
                ),
                Err(reason) => {
                    let provider = provider.name.as_str();
                    tracing::warn!(provider, image, reason, "credential provider plugin failed");
                }
            }
        }
        credentials
    }

    fn cached(&self, at: usize, reference: &Reference) -> Option<Keyring> {
        let mut cache = self.cache.lock();
        cache.retain(|_, (_, until)| *until > Instant::now());
        let keys = [reference.name(), reference.registry.clone(), String::new()];
        keys.into_iter().find_map(|key| Some(cache.get(&(at, key))?.0.clone()))
    }

    async fn run_plugin(
        &self,
        client: &Client,
        pod: &Pod,
        at: usize,
        reference: &Reference,
    ) -> Result<Keyring, String> {
        let provider = &self.providers[at];
        let mut request = json!({
            "apiVersion": provider.api_version,
            "kind": "CredentialProviderRequest",
            "image": reference.to_string(),
        });
        if let Some(attributes) = &provider.token_attributes {
            let projection = ServiceAccountTokenProjection {
                audience: Some(attributes.service_account_token_audience.clone()),
                ..ServiceAccountTokenProjection::default()
            };
            request["serviceAccountToken"] =
                service_account_token::request_token(client, pod, &projection).await?.into();
        }
        let request = request.to_string();
        let output = tokio::time::timeout(PLUGIN_TIMEOUT, provider.run(&self.bin_dir, &request));
        let output = output.await.map_err(|_| "no response within a minute".to_owned())??;
        // The output may contain a password, so the error names only its place.
        let response: ProviderResponse = serde_json::from_slice(&output)
            .map_err(|error| format!("invalid response (column {})", error.column()))?;
        if response.kind != "CredentialProviderResponse" {
            return Err(format!("response has kind {:?}", response.kind));
        }
        let mut keyring = Keyring::default();
        for (key, Auth { username, password }) in response.auth {
            keyring.add(&key, Credential { username, password, ..Credential::default() });
        }
        let validity = response.cache_duration.as_ref().unwrap_or(&provider.default_cache_duration);
        let validity = go_duration::parse(validity)?;
        let key = match response.cache_key_type.as_str() {
            "Image" => reference.name(),
            "Registry" => reference.registry.clone(),
            "Global" => String::new(),
            other => return Err(format!("response has cacheKeyType {other:?}")),
        };
        // Credentials for one ServiceAccount must not reach Pods of another.
        if !validity.is_zero() && provider.token_attributes.is_none() {
            self.cache.lock().insert((at, key), (keyring.clone(), Instant::now() + validity));
        }
        Ok(keyring)
    }
}

impl Provider {
    fn check(&self, dir: &Path) -> Result<(), String> {
        if self.name.is_empty() || self.name.contains('/') || self.name.starts_with('.') {
            return Err("name must be the file name of a program".into());
        }
        if !dir.join(&self.name).is_file() {
            return Err(format!("no such program in {}", dir.display()));
        }
        if !self.api_version.starts_with(API_GROUP) {
            return Err(format!("apiVersion {:?} is not {API_GROUP}v1", self.api_version));
        }
        if self.match_images.is_empty() {
            return Err("matchImages is empty".into());
        }
        let attributes = self.token_attributes.as_ref();
        if attributes.is_some_and(|one| !one.required_service_account_annotation_keys.is_empty()) {
            return Err("requiredServiceAccountAnnotationKeys is not supported".into());
        }
        go_duration::parse(&self.default_cache_duration).map(drop)
    }

    async fn run(&self, dir: &Path, request: &str) -> Result<Vec<u8>, String> {
        let failed = |error: std::io::Error| error.to_string();
        let mut child = Command::new(dir.join(&self.name))
            .args(&self.args)
            .envs(self.env.iter().map(|one| (&one.name, &one.value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(failed)?;
        let mut stdin = child.stdin.take().expect("piped above");
        // A plugin that needs no request may not read it.
        if let Err(error) = stdin.write_all(request.as_bytes()).await {
            tracing::debug!(provider = self.name, %error, "plugin has not read its request");
        }
        drop(stdin);
        let output = child.wait_with_output().await.map_err(failed)?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        Err(format!("{}: {}", output.status, errors.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Dir;
    use std::os::unix::fs::PermissionsExt;

    const VALID: &str = "{name: plugin, matchImages: ['*.example.org'], defaultCacheDuration: 1h, \
                         apiVersion: credentialprovider.kubelet.k8s.io/v1, args: [get], \
                         env: [{name: USER_NAME, value: me}]}";

    fn load(dir: &Dir, provider: &str) -> Result<CredentialProviders> {
        let file = dir.path().join("config.yaml");
        let text = format!(
            "apiVersion: kubelet.config.k8s.io/v1\nkind: CredentialProviderConfig\nproviders:\n- {provider}\n"
        );
        std::fs::write(&file, text).unwrap();
        let mut config = ImageConfig::new(dir.path());
        (config.provider_config, config.provider_bin_dir) = (Some(file), Some(dir.path().into()));
        CredentialProviders::load(&config)
    }

    #[tokio::test]
    async fn a_plugin_gets_its_arguments_environment_and_request() {
        let dir = Dir::new("provider");
        let program = dir.path().join("plugin");
        std::fs::write(&program, "#!/bin/sh\necho \"$1 $USER_NAME\"; cat\n").unwrap();
        std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
        let providers = load(&dir, VALID).unwrap();
        let output = providers.providers[0].run(dir.path(), "request").await.unwrap();
        assert_eq!(String::from_utf8(output).unwrap(), "get me\nrequest");
    }

    #[test]
    fn an_invalid_configuration_is_refused_with_the_reason() {
        let dir = Dir::new("provider-config");
        std::fs::write(dir.path().join("plugin"), "").unwrap();
        load(&dir, VALID).unwrap();
        for (from, to, reason) in [
            ("name: plugin", "name: other", "no such program"),
            ("1h", "soon", "soon"),
            ("kubelet.k8s.io/v1", "example.org/v1", "apiVersion"),
        ] {
            let error = load(&dir, &VALID.replace(from, to)).err().unwrap().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }
}
