//! Reads and validates the manifests of static Pods.

use crate::error::{Error, Result};
use crate::labels;
use crate::pod::spec;
use api::codec::{self, ContentType};
use api::facts::Gvk;
use k8s_openapi::api::core::v1::{Pod, Toleration};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MAX_MANIFEST_BYTES: u64 = 1 << 20;

/// Content of the directory.
#[derive(Default)]
pub(super) struct Manifests {
    /// By uid.
    pub(super) pods: BTreeMap<String, Arc<Pod>>,
    /// Reasons for which files are skipped.
    pub(super) errors: BTreeMap<PathBuf, String>,
}

/// Reads every file whose name doesn't start with a dot, as upstream's `pkg/kubelet/config/file.go`.
pub(super) fn read_all(node: &str, dir: &Path) -> Result<Manifests> {
    let mut found = Manifests::default();
    let entries = match std::fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(found),
        entries => entries.map_err(Error::io("list", dir))?,
    };
    let visible = entries.iter().filter(|one| !one.file_name().to_string_lossy().starts_with('.'));
    let mut paths: Vec<PathBuf> = visible.map(std::fs::DirEntry::path).collect();
    // Of two files with one Pod the first counts, which should not be a copy such as `web.bak`.
    paths.sort_by_cached_key(|path| {
        let extension = path.extension().and_then(|extension| extension.to_str());
        (!matches!(extension, Some("yaml" | "yml" | "json")), path.clone())
    });
    let mut files = BTreeMap::new();
    for path in paths {
        let pod = read(node, &path).and_then(|pod| {
            let name = spec::id(&pod).to_string();
            let first = files.entry(name.clone()).or_insert_with(|| path.clone());
            if *first != path {
                return Err(Error::Config(format!("pod {name} is already in {}", first.display())));
            }
            Ok(pod)
        });
        match pod {
            Ok(pod) => drop(found.pods.insert(spec::id(&pod).uid, Arc::new(pod))),
            Err(error) => drop(found.errors.insert(path, error.text())),
        }
    }
    Ok(found)
}

/// Whether a uid is the hash of a manifest; those of the API server have dashes.
pub(super) fn is_hash(uid: &str) -> bool {
    uid.len() == 32 && uid.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Rejects a Pod that the API server would find invalid, which would run without a mirror Pod.
fn validate(pod: &Pod) -> Result<()> {
    let kind = Gvk { group: "", version: "v1", kind: "Pod" };
    let mut object = serde_json::to_value(pod).unwrap_or_default();
    api::defaults::apply(kind, &mut object);
    let errors = api::validation::object_create(kind, true, &object);
    let errors: Vec<String> = errors.iter().map(ToString::to_string).collect();
    if errors.is_empty() { Ok(()) } else { Err(Error::Config(errors.join("; "))) }
}

fn read(node: &str, path: &Path) -> Result<Pod> {
    let meta = std::fs::metadata(path).map_err(Error::io("stat", path))?;
    if !meta.is_file() {
        return Err(Error::Config("not a regular file".into()));
    }
    if meta.len() > MAX_MANIFEST_BYTES {
        let text = format!("{} has more than {MAX_MANIFEST_BYTES} bytes", path.display());
        return Err(Error::Config(text));
    }
    let text = stdx::file::read_text(path).map_err(Error::io("read", path))?;
    parse(node, &text)
}

/// Decodes a manifest as the API server does, where `0644` is octal and `yes` is true. One that is invalid by these
/// rules is read as YAML 1.2, where any scalar can be a text, as in `command: [sleep, 60]`.
fn decode(text: &str) -> Result<Pod> {
    let parsed = codec::parse(text.as_bytes(), ContentType::Yaml).ok();
    let pod = parsed.and_then(|(value, _)| serde_json::from_value(value).ok());
    pod.map_or_else(|| serde_yaml_ng::from_str(text), Ok)
        .map_err(|error| Error::Config(format!("not a Pod: {error}")))
}

/// Parses a manifest, and adds what a static Pod of the node has besides.
fn parse(node: &str, text: &str) -> Result<Pod> {
    let mut pod = decode(text)?;
    let Some(spec) = &mut pod.spec else {
        return Err(Error::Config("not a Pod: it has no spec".into()));
    };
    spec.node_name = Some(node.to_owned());
    // As upstream, no taint ends a static Pod.
    let everything = Toleration {
        effect: Some("NoExecute".into()),
        operator: Some("Exists".into()),
        ..Toleration::default()
    };
    spec.tolerations.get_or_insert_default().push(everything);
    let name = pod.metadata.name.clone().unwrap_or_default();
    if name.is_empty() {
        return Err(Error::Config("the Pod has no name".into()));
    }
    let uid = hex::encode(&Sha256::digest(format!("{node}\n{text}"))[..16]);
    pod.metadata.name = Some(format!("{name}-{}", node.to_lowercase()));
    pod.metadata.namespace.get_or_insert_with(|| "default".into());
    let annotations = pod.metadata.annotations.get_or_insert_default();
    annotations.insert(labels::CONFIG_SOURCE.into(), "file".into());
    annotations.insert(labels::CONFIG_HASH.into(), uid.clone());
    annotations.insert(labels::CONFIG_SEEN.into(), jiff::Timestamp::now().to_string());
    pod.metadata.uid = Some(uid);
    pod.status = None;
    validate(&pod)?;
    Ok(pod)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_visible_file_is_a_pod_or_has_an_error() {
        let dir = tempfile::tempdir().unwrap();
        for (file, name) in [
            ("web.manifest", "web"),
            ("db.yaml", "db"),
            ("db.bak", "db"),
            (".x", "x"),
            ("a.yaml", "my_app"),
        ] {
            let text = format!(
                "metadata: {{name: {name}}}\nspec: {{containers: [{{name: a, image: {file}}}]}}"
            );
            std::fs::write(dir.path().join(file), text).unwrap();
        }
        let Manifests { pods, errors } = read_all("n1", dir.path()).unwrap();
        let mut names: Vec<String> = pods.values().map(|pod| spec::id(pod).name).collect();
        names.sort();
        assert_eq!(names, ["db-n1", "web-n1"]);
        assert_eq!(errors.len(), 2, "{errors:?}");
        assert!(errors[&dir.path().join("a.yaml")].starts_with("metadata.name: Invalid value"));
        assert!(errors[&dir.path().join("db.bak")].ends_with("db.yaml"));
    }

    #[test]
    fn manifests_may_have_octal_modes_and_unquoted_arguments() {
        let spec = |text: &str| serde_json::to_value(decode(text).unwrap().spec).unwrap();
        let octal = spec("spec: {hostPID: yes, volumes: [{downwardAPI: {defaultMode: 0644}}]}");
        assert_eq!(octal["hostPID"], true);
        assert_eq!(octal["volumes"][0]["downwardAPI"]["defaultMode"], 0o644);
        let unquoted = spec("spec: {containers: [{command: [sleep, 60]}]}");
        assert_eq!(unquoted["containers"][0]["command"][1], "60");
    }

    #[test]
    fn a_manifest_becomes_a_pod_of_the_node_with_its_hash_as_uid() {
        let text = "metadata: {name: etcd}\nspec: {containers: [{name: a, image: i}]}\n";
        let pod = parse("n1", text).unwrap();
        let again = parse("n1", text).unwrap();
        assert_eq!(pod.metadata.name.as_deref(), Some("etcd-n1"));
        assert_eq!(pod.metadata.namespace.as_deref(), Some("default"));
        assert_eq!(pod.metadata.uid, again.metadata.uid);
        assert_ne!(pod.metadata.uid, parse("n1", &format!("{text}\n")).unwrap().metadata.uid);
        assert!(spec::is_static(&pod) && !spec::is_mirror(&pod));
    }

    #[test]
    fn a_manifest_needs_a_name_and_a_spec() {
        let error = |text: &str| parse("n1", text).unwrap_err().text();
        assert_eq!(error("metadata: {}\nspec: {containers: []}"), "the Pod has no name");
        assert_eq!(error("metadata: {name: a}"), "not a Pod: it has no spec");
        assert!(error("[]").starts_with("not a Pod: "));
    }
}
