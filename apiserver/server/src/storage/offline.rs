//! Reads objects from keys and values outside a running store, such as those of a snapshot.

use bytes::Bytes;
use serde_json::Value;
use std::path::PathBuf;

use super::encryption::{Config, Encrypted, config};
use super::{Error, keys, memory::Memory};

/// Key of an object; `namespace` is empty for cluster scope.
pub fn key(group: &str, resource: &str, namespace: &str, name: &str) -> Bytes {
    keys::object(&keys::folder(group, resource), namespace, name)
}

/// Whether a key may be that of an object in this namespace. The object's metadata tells for certain.
pub fn may_be_in_namespace(key: &[u8], namespace: &str) -> bool {
    key.starts_with(keys::ROOT.as_bytes())
        && key.rsplit(|byte| *byte == b'/').nth(1) == Some(namespace.as_bytes())
}

/// Decrypts and parses stored values.
pub struct Decoder(Encrypted);

impl Decoder {
    /// `file` is the encryption configuration under which the values were stored.
    pub fn new(file: Option<PathBuf>) -> Result<Self, config::Error> {
        let config = Config { file, automatic_reload: false };
        Encrypted::new(Memory::new(), &config, &stdx::Shutdown::new()).map(Self)
    }

    pub async fn decode(&self, key: &Bytes, value: Bytes, revision: i64) -> Result<Value, Error> {
        let json = self.0.open(key, value).await?;
        crate::document::decode(&json, revision)
            .map_err(|error| Error::Other(format!("{}: {error}", String::from_utf8_lossy(key))))
    }
}
