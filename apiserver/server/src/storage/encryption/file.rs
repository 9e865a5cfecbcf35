//! Fields of an EncryptionConfiguration file.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use std::{path::PathBuf, sync::Arc, time::Duration};

use super::{
    kms::Kms,
    providers::{Cipher, Key, Provider},
};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Deserialize)]
pub(super) struct File {
    #[serde(default)]
    pub resources: Vec<ResourceConfig>,
}

#[derive(Debug, Deserialize)]
pub(super) struct ResourceConfig {
    #[serde(default)]
    pub resources: Vec<String>,
    #[serde(default)]
    pub providers: Vec<ProviderConfig>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ProviderConfig {
    pub aesgcm: Option<KeysConfig>,
    pub aescbc: Option<KeysConfig>,
    pub secretbox: Option<KeysConfig>,
    pub identity: Option<IdentityConfig>,
    pub kms: Option<KmsConfig>,
}

#[derive(Debug, Deserialize)]
pub(super) struct IdentityConfig {}

#[derive(Debug, Deserialize)]
pub(super) struct KeysConfig {
    #[serde(default)]
    pub keys: Vec<KeyConfig>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct KeyConfig {
    pub name: String,
    pub secret: String,
}

impl std::fmt::Debug for KeyConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Name: {}, Secret: [REDACTED]", self.name)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct KmsConfig {
    pub api_version: String,
    pub name: String,
    pub cachesize: Option<i32>,
    pub endpoint: String,
    pub timeout: Option<String>,
}

impl ProviderConfig {
    /// Number of providers in this element; one is valid.
    pub(super) fn count(&self) -> usize {
        let keys = [&self.aesgcm, &self.aescbc, &self.secretbox];
        keys.iter().filter(|one| one.is_some()).count()
            + usize::from(self.identity.is_some())
            + usize::from(self.kms.is_some())
    }

    /// Cipher with its keys.
    pub(super) fn keys(&self) -> Option<(Cipher, &'static str, &KeysConfig)> {
        let rows = [
            (Cipher::AesGcm, "aesgcm", &self.aesgcm),
            (Cipher::AesCbc, "aescbc", &self.aescbc),
            (Cipher::Secretbox, "secretbox", &self.secretbox),
        ];
        rows.into_iter().find_map(|(cipher, name, keys)| Some((cipher, name, keys.as_ref()?)))
    }

    pub(super) fn provider(&self) -> Result<Provider, String> {
        if let Some(kms) = &self.kms {
            let socket = PathBuf::from(kms.socket().unwrap_or_default());
            return Ok(Provider::Kms(Kms::new(&kms.name, socket, kms.timeout()?)));
        }
        let Some((cipher, _, config)) = self.keys() else { return Ok(Provider::Identity) };
        let keys = config.keys.iter().map(|key| {
            let secret = STANDARD.decode(&key.secret).map_err(|error| error.to_string())?;
            Ok(Key { name: key.name.clone(), secret })
        });
        Ok(Provider::Keys(cipher, Arc::from(keys.collect::<Result<Vec<Key>, String>>()?)))
    }
}

impl KmsConfig {
    pub(super) fn timeout(&self) -> Result<Duration, String> {
        self.timeout.as_deref().map_or(Ok(DEFAULT_TIMEOUT), stdx::go_duration::parse)
    }

    /// Path of the socket; an abstract name begins with `@`.
    pub(super) fn socket(&self) -> Option<String> {
        let path = self.endpoint.strip_prefix("unix://")?;
        Some(path.strip_prefix("/@").map_or_else(|| path.to_owned(), |name| format!("\0{name}")))
    }
}
