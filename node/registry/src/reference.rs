//! Image references: `busybox` means `docker.io/library/busybox:latest`.

use crate::{Error, Result};
use std::fmt::{self, Display, Formatter};

/// Registry of references without one.
pub const DEFAULT_REGISTRY: &str = "docker.io";

/// A parsed image reference.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reference {
    /// Host of the registry, with an optional port.
    pub registry: String,
    /// Path of the repository in the registry.
    pub repository: String,
    /// Tag; `latest` if the reference has neither tag nor digest.
    pub tag: Option<String>,
    /// Digest, which takes precedence over the tag.
    pub digest: Option<String>,
}

impl Reference {
    /// Parses a reference. Rejects upper case letters, spaces and empty parts, as kubelets do.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = |more: &str| {
            let reason = format!("couldn't parse image name {text:?}: invalid reference format");
            Error::Reference(reason + more)
        };
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (rest, Some(digest)),
            None => (text, None),
        };
        let (path, tag) = match rest.rsplit_once(':') {
            Some((path, tag)) if !tag.contains('/') => (path, Some(tag)),
            _ => (rest, None),
        };
        let (registry, repository) = match path.split_once('/') {
            Some((first, name)) if first.strip_prefix("index.") == Some(DEFAULT_REGISTRY) => {
                (DEFAULT_REGISTRY, name)
            }
            Some((first, name)) if is_registry(first) => (first, name),
            _ => (DEFAULT_REGISTRY, path),
        };
        let is_official = registry == DEFAULT_REGISTRY && !repository.contains('/');
        let repository =
            if is_official { format!("library/{repository}") } else { repository.to_owned() };
        if repository.bytes().any(|byte| byte.is_ascii_uppercase()) {
            return Err(invalid(&format!(": repository name ({repository}) must be lowercase")));
        }
        if !is_host(registry) || !repository.split('/').all(is_component) || !tag.is_none_or(is_tag)
        {
            return Err(invalid(""));
        }
        if digest.is_some_and(|digest| !is_digest(digest)) {
            return Err(invalid(""));
        }
        let tag = match (tag, digest) {
            (None, None) => Some("latest"),
            (tag, _) => tag,
        };
        Ok(Self {
            registry: registry.to_owned(),
            repository,
            tag: tag.map(str::to_owned),
            digest: digest.map(str::to_owned),
        })
    }

    /// Registry and repository, the key of credentials.
    pub fn name(&self) -> String {
        format!("{}/{}", self.registry, self.repository)
    }

    /// Last part of a manifest's URL: the digest, else the tag.
    pub fn target(&self) -> &str {
        self.digest.as_deref().or(self.tag.as_deref()).unwrap_or("latest")
    }
}

impl Display for Reference {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let separator = if self.digest.is_some() { '@' } else { ':' };
        write!(f, "{}/{}{separator}{}", self.registry, self.repository, self.target())
    }
}

/// Whether a text is a valid SHA-256 digest. Digests become part of file names.
pub fn is_digest(text: &str) -> bool {
    let hex = text.strip_prefix("sha256:").unwrap_or_default();
    hex.len() == 64 && hex.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether the first component of a reference is a registry host.
fn is_registry(part: &str) -> bool {
    let has_capitals = part.bytes().any(|byte| byte.is_ascii_uppercase());
    part.contains('.') || part.contains(':') || part == "localhost" || has_capitals
}

/// Whether a registry is a host with an optional port. It becomes part of URLs and of paths.
fn is_host(registry: &str) -> bool {
    registry.starts_with(|first: char| first.is_ascii_alphanumeric() || first == '[')
        && registry.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte))
}

/// Whether a component of a repository path is valid.
fn is_component(part: &str) -> bool {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = part.as_bytes();
    match (bytes.first(), bytes.last()) {
        (Some(first), Some(last)) => {
            is_alphanumeric(*first)
                && is_alphanumeric(*last)
                && bytes.iter().all(|byte| is_alphanumeric(*byte) || b"._-".contains(byte))
        }
        _ => false,
    }
}

/// Whether a tag is valid.
fn is_tag(tag: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let bytes = tag.as_bytes();
    bytes.first().is_some_and(|first| is_word(*first))
        && bytes.len() <= 128
        && bytes.iter().all(|byte| is_word(*byte) || b".-".contains(byte))
}
