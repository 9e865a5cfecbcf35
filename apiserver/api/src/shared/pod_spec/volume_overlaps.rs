//! Warnings about files of a volume that overwrite each other.

use serde_json::Value;

use crate::fields::{get, has, is_empty, list, text};

/// A file of a volume, and its source.
struct File<'a> {
    path: &'a str,
    owner: String,
}

pub(crate) fn warnings(volume: &Value, out: &mut Vec<String>) {
    let name = text(volume, "name");
    let (kind, files) = if let Some(source) = volume.get("configMap") {
        (format!("ConfigMap {:?}", text(source, "name")), keyed(source, ""))
    } else if let Some(source) = volume.get("secret") {
        (format!("Secret {:?}", text(source, "secretName")), keyed(source, ""))
    } else if let Some(source) = volume.get("downwardAPI") {
        ("DownwardAPI".to_owned(), keyed(source, ""))
    } else {
        let sources = list(volume, "/projected/sources");
        if sources.iter().any(|source| is_empty(source, "")) {
            out.push(format!("volume {name:?} (Projected) has no sources provided"));
        }
        ("Projected".to_owned(), sources.iter().flat_map(projected).collect())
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
    fn new(path: &'a str, owner: &str) -> Self {
        Self { path: path.trim_end_matches('/'), owner: owner.to_owned() }
    }

    fn shown(&self) -> String {
        let Self { path, owner } = self;
        if owner.is_empty() { format!("{path:?}") } else { format!("{path:?} ({owner})") }
    }
}

/// Whether two paths are equal, or one is below the other.
fn clashes(a: &str, b: &str) -> bool {
    let below = |path: &str, top: &str| {
        path.strip_prefix(top).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    !a.is_empty() && !b.is_empty() && (below(a, b) || below(b, a))
}

fn keyed<'a>(source: &'a Value, owner: &str) -> Vec<File<'a>> {
    list(source, "items").iter().map(|item| File::new(text(item, "path"), owner)).collect()
}

/// The files of one source of a projected volume.
fn projected(source: &Value) -> Vec<File<'_>> {
    if let Some(secret) = source.get("secret") {
        keyed(secret, &format!("Secret {:?}", text(secret, "name")))
    } else if let Some(map) = source.get("configMap") {
        keyed(map, &format!("ConfigMap {:?}", text(map, "name")))
    } else if let Some(api) = source.get("downwardAPI") {
        keyed(api, "DownwardAPI")
    } else if let Some(token) = source.get("serviceAccountToken") {
        vec![File::new(text(token, "path"), "ServiceAccountToken")]
    } else if let Some(bundle) = source.get("clusterTrustBundle") {
        let name = text(bundle, if has(bundle, "name") { "name" } else { "signerName" });
        vec![File::new(text(bundle, "path"), &format!("ClusterTrustBundle {name:?}"))]
    } else {
        let parts = [
            ("certificateChainPath", "chain"),
            ("keyPath", "key"),
            ("credentialBundlePath", "credential bundle"),
        ];
        let certificate = get(source, "podCertificate");
        parts
            .map(|(key, part)| File::new(text(certificate, key), &format!("PodCertificate {part}")))
            .into()
    }
}
