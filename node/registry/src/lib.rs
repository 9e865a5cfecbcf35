//! Client for OCI registries: resolves image references and downloads manifests and blobs.
//!
//! ```text
//! Reference ─▶ Hosts (certs.d) ─▶ Endpoints, mirrors first ─▶ Repository ─▶ manifests, blobs
//! Keyring (docker's config.json, Secrets) ─▶ Credential ──────────┘
//! ```
//!
//! If an endpoint fails, the next one is tried. An interrupted download continues at the first
//! missing byte.

use std::time::Duration;

mod auth;
mod connect;
pub mod credentials;
mod error;
pub mod hosts;
pub mod reference;
mod repository;
#[cfg(test)]
mod tests;

pub use connect::Connections;
pub use credentials::{Credential, Keyring};
pub use error::Error;
pub use hosts::{Endpoint, Hosts};
pub use reference::Reference;
pub use repository::{Manifest, Repository};

/// Timeout for a response, and for each part of its body.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Digest of `bytes` as `sha256:…`.
pub fn digest(bytes: &[u8]) -> String {
    use sha2::{Digest, Sha256};
    name_digest(&Sha256::digest(bytes))
}

/// Formats a SHA-256 digest as `sha256:…`.
pub fn name_digest(digest: &[u8]) -> String {
    use std::fmt::Write;
    let mut text = String::from("sha256:");
    for byte in digest {
        let _ = write!(text, "{byte:02x}");
    }
    text
}
