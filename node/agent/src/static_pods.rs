//! Static Pods: Pods from manifests in a directory of the node, which run without the API server.
//!
//! The API server shows each of them as a *mirror Pod*. Deleting the mirror only creates a new one;
//! removing the manifest ends the Pod. The uid of a static Pod is a hash of its manifest, so a
//! changed manifest is another Pod.

use crate::ctx::Ctx;
use crate::error::{Error, Result};
use crate::labels;
use crate::pod::spec;
use crate::pod::workers::PodWorkers;
use api::codec::{self, ContentType};
use client::{DeleteOptions, Informer};
use k8s_openapi::api::core::v1::{Node, Pod, Toleration};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Interval at which the directory is read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_MANIFEST_BYTES: u64 = 1 << 20;

pub(crate) struct StaticPods {
    ctx: Arc<Ctx>,
    workers: Arc<PodWorkers>,
    /// The node's Pods at the API server, mirror Pods among them.
    pods: Informer<Pod>,
    /// By uid.
    current: BTreeMap<String, Arc<Pod>>,
    /// Errors of invalid manifests by file name, so that each is logged once.
    errors: BTreeMap<String, String>,
}

impl StaticPods {
    pub(crate) fn new(ctx: Arc<Ctx>, workers: Arc<PodWorkers>, pods: Informer<Pod>) -> Self {
        Self { ctx, workers, pods, current: BTreeMap::new(), errors: BTreeMap::new() }
    }

    /// Follows the directory, if the node has one, until the future is dropped.
    pub(crate) async fn run(mut self) {
        let Some(dir) = self.ctx.config.manifests.clone() else { return };
        let changed = Arc::new(Notify::new());
        let notify = changed.clone();
        self.pods.on_event(move |change| {
            if spec::is_mirror(change.object()) {
                notify.notify_one();
            }
        });
        loop {
            self.load(&dir);
            if let Err(error) = self.sync_mirrors().await {
                tracing::debug!(error = error.text(), "mirror pods not synced");
            }
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                () = changed.notified() => {}
            }
        }
    }

    /// Reads all manifests, and starts and ends Pods accordingly.
    pub(crate) fn load(&mut self, dir: &Path) {
        let mut found = BTreeMap::new();
        let mut errors = BTreeMap::new();
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            let name = entry.file_name().to_string_lossy().into_owned();
            let extension = path.extension().and_then(|extension| extension.to_str());
            if name.starts_with('.') || !matches!(extension, Some("yaml" | "yml" | "json")) {
                continue;
            }
            match read(&self.ctx.config.name, &path) {
                Ok(pod) => drop(found.insert(spec::id(&pod).uid, Arc::new(pod))),
                Err(error) => drop(errors.insert(name, error.text())),
            }
        }
        for (name, error) in &errors {
            if self.errors.get(name) != Some(error) {
                tracing::warn!(manifest = name, error, "static pod manifest is invalid");
            }
        }
        self.errors = errors;
        for (uid, pod) in &found {
            if !self.current.contains_key(uid) {
                self.workers.set(pod.clone());
            }
        }
        for uid in self.current.keys().filter(|uid| !found.contains_key(*uid)) {
            if let Some(handle) = self.workers.manager.get(uid) {
                handle.set_deleted();
            }
        }
        self.current = found;
    }

    /// Creates missing mirror Pods, and deletes outdated ones.
    async fn sync_mirrors(&self) -> Result<()> {
        for pod in self.current.values() {
            let id = spec::id(pod);
            let Some(existing) = self.pods.get(&id.namespace, &id.name) else {
                self.create_mirror(pod).await?;
                continue;
            };
            let is_current = spec::annotation(&existing, labels::CONFIG_MIRROR) == Some(&id.uid)
                && existing.metadata.deletion_timestamp.is_none();
            if spec::is_mirror(&existing) && !is_current {
                self.delete_mirror(&existing).await?;
            }
        }
        for mirror in self.pods.list().into_iter().filter(|pod| spec::is_mirror(pod)) {
            let uid = spec::annotation(&mirror, labels::CONFIG_MIRROR).unwrap_or_default();
            let is_terminating = || self.workers.manager.get(uid).is_some();
            if !self.current.contains_key(uid) && !is_terminating() {
                self.delete_mirror(&mirror).await?;
            }
        }
        Ok(())
    }

    async fn create_mirror(&self, pod: &Pod) -> Result<()> {
        let client = &self.ctx.client;
        let mut mirror = pod.clone();
        let uid = mirror.metadata.uid.take().unwrap_or_default();
        let annotations = mirror.metadata.annotations.get_or_insert_default();
        annotations.insert(labels::CONFIG_MIRROR.into(), uid.clone());
        let node = client.find::<Node>("", &self.ctx.config.name).await?;
        mirror.metadata.owner_references = node.and_then(|node| node.metadata.uid).map(|uid| {
            vec![OwnerReference {
                api_version: "v1".into(),
                kind: "Node".into(),
                name: self.ctx.config.name.clone(),
                uid,
                controller: Some(true),
                ..OwnerReference::default()
            }]
        });
        match client.create(&mirror).await {
            Err(error) if !error.is_already_exists() => return Err(error.into()),
            _ => {}
        }
        if let Some(handle) = self.workers.manager.get(&uid) {
            handle.status_lost();
        }
        Ok(())
    }

    async fn delete_mirror(&self, mirror: &Pod) -> Result<()> {
        let id = spec::id(mirror);
        let options = DeleteOptions { uid: Some(id.uid.clone()), ..DeleteOptions::now() };
        match self.ctx.client.delete::<Pod>(&id.namespace, &id.name, &options).await {
            Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn read(node: &str, path: &Path) -> Result<Pod> {
    let meta = std::fs::metadata(path).map_err(Error::io("stat", path))?;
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
    Ok(pod)
}

#[cfg(test)]
mod tests {
    use super::*;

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
