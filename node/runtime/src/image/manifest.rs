//! Image manifests, indexes and configurations in the formats of registries and archives.

use super::RunConfig;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;

/// Maximum depth of nested indexes.
pub(super) const MAX_DEPTH: usize = 4;

/// Maximum size of an image configuration, and of any JSON document in an archive.
pub(super) const MAX_DOCUMENT_BYTES: u64 = 16 << 20;

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Descriptor {
    #[serde(deserialize_with = "nullable")]
    pub(super) media_type: String,
    pub(super) digest: String,
    pub(super) size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) platform: Option<Platform>,
    #[serde(skip_serializing_if = "HashMap::is_empty")]
    #[serde(deserialize_with = "nullable")]
    pub(super) annotations: HashMap<String, String>,
}

impl Descriptor {
    /// Whether the media type denotes an index or docker's manifest list.
    pub(super) fn is_index(&self) -> bool {
        self.media_type.contains("index") || self.media_type.contains("list")
    }
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Platform {
    #[serde(deserialize_with = "nullable")]
    pub(super) architecture: String,
    #[serde(deserialize_with = "nullable")]
    pub(super) os: String,
}

/// A manifest or an index, distinguished by its fields.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Document {
    /// Manifests of an index.
    pub(super) manifests: Option<Vec<Descriptor>>,
    /// Configuration of a manifest.
    pub(super) config: Option<Descriptor>,
    /// Layers of a manifest, lowest first.
    #[serde(deserialize_with = "nullable")]
    pub(super) layers: Vec<Descriptor>,
}

#[derive(Deserialize)]
pub(super) struct Config {
    #[serde(default)]
    pub(super) config: Option<RunConfig>,
    pub(super) rootfs: RootFs,
}

#[derive(Deserialize)]
pub(super) struct RootFs {
    /// Digests of the uncompressed layers. They become names of directories.
    #[serde(deserialize_with = "digests")]
    pub(super) diff_ids: Vec<String>,
}

/// Reads `null` as the empty value, as Go does. Its programs write it for empty lists and maps.
pub(super) fn nullable<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

fn digests<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let ids: Vec<String> = nullable(from)?;
    match ids.iter().find(|id| !registry::reference::is_digest(id)) {
        Some(id) => Err(serde::de::Error::custom(format!("diff_id {id:?} is not a sha256 digest"))),
        None => Ok(ids),
    }
}

/// Architecture of this machine in the notation of images.
pub(super) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Selects the manifest for this machine from an index.
pub(super) fn select_platform(manifests: &[Descriptor]) -> Result<&Descriptor, String> {
    let architecture = architecture();
    let fits = |descriptor: &&Descriptor| {
        descriptor
            .platform
            .as_ref()
            .is_none_or(|platform| platform.os == "linux" && platform.architecture == architecture)
    };
    let found = manifests.iter().find(fits);
    found.ok_or_else(|| format!("no image for platform linux/{architecture}"))
}

/// Chain ids of all layers. Each is a digest of the layer and all layers below it.
pub(super) fn chain_ids(diff_ids: &[String]) -> Vec<String> {
    let mut chain: Vec<String> = Vec::with_capacity(diff_ids.len());
    for diff_id in diff_ids {
        let next = match chain.last() {
            None => diff_id.clone(),
            Some(below) => super::digest(format!("{below} {diff_id}").as_bytes()),
        };
        chain.push(next);
    }
    chain
}

/// Paths of `Volumes` in an image's configuration.
pub(super) fn declared_volumes(config: &[u8]) -> Vec<std::path::PathBuf> {
    #[derive(Deserialize)]
    struct Outer {
        config: Inner,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Inner {
        volumes: HashMap<std::path::PathBuf, serde::de::IgnoredAny>,
    }
    let parsed = serde_json::from_slice::<Outer>(config);
    parsed.map(|outer| outer.config.volumes.into_keys().collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_is_read_as_empty() {
        let text = br#"{"config": {"User": null, "WorkingDir": null, "Volumes": null,
            "annotations": null}, "rootfs": {"diff_ids": null}, "layers": null}"#;
        assert_eq!(serde_json::from_slice::<Config>(text).unwrap().config.unwrap().user, "");
        assert!(serde_json::from_slice::<Document>(text).unwrap().layers.is_empty());
        assert!(declared_volumes(text).is_empty());
    }
}
