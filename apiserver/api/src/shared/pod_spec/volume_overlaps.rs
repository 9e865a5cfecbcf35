//! Warnings about files of a volume that overwrite each other.

use std::fmt;

use serde_json::Value;

use crate::fields::{get, has, is_empty, list, text};

/// A file of a volume, and its source.
struct File<'a> {
    path: &'a str,
    /// `None` unless the volume is projected.
    owner: Option<Source<'a>>,
}

/// Kind of a source, and its name if it has one.
#[derive(Clone, Copy)]
struct Source<'a>(&'static str, Option<&'a str>);

impl fmt::Display for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self(kind, Some(name)) => write!(f, "{kind} {name:?}"),
            Self(kind, None) => f.write_str(kind),
        }
    }
}

pub(crate) fn warnings(volume: &Value, out: &mut Vec<String>) {
    let name = text(volume, "name");
    let (kind, files) = if let Some(source) = volume.get("configMap") {
        (Source("ConfigMap", Some(text(source, "name"))), keyed(source, None))
    } else if let Some(source) = volume.get("secret") {
        (Source("Secret", Some(text(source, "secretName"))), keyed(source, None))
    } else if let Some(source) = volume.get("downwardAPI") {
        (Source("DownwardAPI", None), keyed(source, None))
    } else {
        let sources = list(volume, "/projected/sources");
        if sources.iter().any(|source| is_empty(source, "")) {
            out.push(format!("volume {name:?} (Projected) has no sources provided"));
        }
        (Source("Projected", None), sources.iter().flat_map(projected).collect())
    };
    for (at, file) in files.iter().enumerate() {
        for other in files[..at].iter().filter(|other| clashes(file.path, other.path)) {
            out.push(format!(
                "volume {name:?} ({kind}): overlapping paths: {} with {}",
                file.shown(),
                other.shown()
            ));
        }
    }
}

impl<'a> File<'a> {
    fn new(path: &'a str, owner: impl Into<Option<Source<'a>>> + Copy) -> Self {
        Self { path: path.trim_end_matches('/'), owner: owner.into() }
    }

    fn shown(&self) -> String {
        let Self { path, owner } = self;
        owner.map_or_else(|| format!("{path:?}"), |owner| format!("{path:?} ({owner})"))
    }
}

/// Whether two paths are equal, or one is below the other.
fn clashes(a: &str, b: &str) -> bool {
    let below = |path: &str, top: &str| {
        path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    !a.is_empty() && !b.is_empty() && (below(a, b) || below(b, a))
}

fn keyed<'a>(source: &'a Value, owner: impl Into<Option<Source<'a>>> + Copy) -> Vec<File<'a>> {
    list(source, "items").iter().map(|item| File::new(text(item, "path"), owner)).collect()
}

/// The files of one source of a projected volume.
fn projected(source: &Value) -> Vec<File<'_>> {
    if let Some(secret) = source.get("secret") {
        keyed(secret, Source("Secret", Some(text(secret, "name"))))
    } else if let Some(map) = source.get("configMap") {
        keyed(map, Source("ConfigMap", Some(text(map, "name"))))
    } else if let Some(api) = source.get("downwardAPI") {
        keyed(api, Source("DownwardAPI", None))
    } else if let Some(token) = source.get("serviceAccountToken") {
        vec![File::new(text(token, "path"), Source("ServiceAccountToken", None))]
    } else if let Some(bundle) = source.get("clusterTrustBundle") {
        let name = text(bundle, if has(bundle, "name") { "name" } else { "signerName" });
        vec![File::new(text(bundle, "path"), Source("ClusterTrustBundle", Some(name)))]
    } else {
        let parts = [
            ("certificateChainPath", "PodCertificate chain"),
            ("keyPath", "PodCertificate key"),
            ("credentialBundlePath", "PodCertificate credential bundle"),
        ];
        let certificate = get(source, "podCertificate");
        parts.map(|(key, part)| File::new(text(certificate, key), Source(part, None))).into()
    }
}
