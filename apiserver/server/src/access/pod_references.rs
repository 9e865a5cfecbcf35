//! Index of the Pods of each node and of the objects that they refer to.
//!
//! Every replica follows all Pods, but serves only some of the nodes. So an event costs only a search for the node's
//! name in the stored text; a Pod is parsed when a request of its node needs it.

use bytes::Bytes;
use parking_lot::RwLock;
use serde_json::Value;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use stdx::Shutdown;

use crate::document;
use crate::fields;
use crate::selector_index::{Attribute, ValueFinder};
use crate::storage::follow::{Follower, Progress, follow};
use crate::storage::{Error, Event, Item, Shared, keys};

const NODE_NAME: &str = "spec.nodeName";

/// References of a Pod in its own namespace: resource and name.
type Refs = BTreeSet<(&'static str, String)>;

/// A Pod that is bound to the node.
pub(super) struct BoundPod {
    pub namespace: String,
    pub refs: Refs,
}

struct Entry {
    /// Probable node: a label or annotation `nodeName` of an unbound Pod looks the same.
    node: Bytes,
    revision: i64,
    /// Set once this revision was parsed and is bound to the node.
    parsed: Option<Arc<BoundPod>>,
}

#[derive(Default)]
struct State {
    /// Pods by key.
    pods: HashMap<Bytes, Entry>,
    /// Keys by node.
    by_node: HashMap<Bytes, BTreeSet<Bytes>>,
}

impl State {
    /// Records a change of a Pod; without a node it is removed.
    fn set(&mut self, key: &[u8], node: Option<&[u8]>, revision: i64) {
        if let Some(entry) = self.pods.get_mut(key).filter(|entry| Some(&entry.node[..]) == node) {
            (entry.revision, entry.parsed) = (revision, None);
            return;
        }
        if let Some(entry) = self.pods.remove(key)
            && let Some(keys) = self.by_node.get_mut(&entry.node)
            && keys.remove(key)
            && keys.is_empty()
        {
            self.by_node.remove(&entry.node);
        }
        let Some(node) = node else { return };
        // Copies: both may share their memory with the object.
        let (key, node) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(node));
        self.by_node.entry(node.clone()).or_default().insert(key.clone());
        self.pods.insert(key, Entry { node, revision, parsed: None });
    }
}

pub(super) struct PodsByNode {
    state: RwLock<State>,
    finder: ValueFinder,
    storage: Shared,
    pub progress: Progress,
}

impl PodsByNode {
    pub(super) fn new(storage: Shared) -> Self {
        let finder = ValueFinder::new(&Attribute::Field(NODE_NAME));
        Self { state: RwLock::default(), finder, storage, progress: Progress::default() }
    }

    /// Starts the watch on Pods.
    pub(super) fn start(self: &Arc<Self>, shutdown: &Shutdown) {
        let task = follow(self.storage.clone(), prefix(None), self.clone(), shutdown.clone());
        stdx::task::spawn("node authorizer", task);
    }

    /// Returns the Pods of a node, in one namespace or in all, with an error for each unreadable one.
    pub(super) async fn of(
        &self,
        node: &str,
        namespace: Option<&str>,
    ) -> Vec<Result<Arc<BoundPod>, Error>> {
        let (mut found, mut unparsed, prefix) = (Vec::new(), Vec::new(), prefix(namespace));
        {
            let state = self.state.read();
            let keys = state.by_node.get(node.as_bytes()).into_iter().flatten();
            for key in keys.filter(|key| key.starts_with(&prefix)) {
                match state.pods.get(key).and_then(|entry| entry.parsed.clone()) {
                    Some(pod) => found.push(Ok(pod)),
                    None => unparsed.push(key.clone()),
                }
            }
        }
        for key in unparsed {
            let item = self.storage.get_expected(&key).await;
            found.extend(item.map(|item| self.parse(node, &item?)).transpose());
        }
        found
    }

    /// Parses a Pod if it is bound to the node, and keeps the result until the Pod changes.
    fn parse(&self, node: &str, item: &Item) -> Option<Arc<BoundPod>> {
        let pod = document::decode(&item.value, item.revision).ok()?;
        if fields::text(&pod, "/spec/nodeName") != node {
            return None;
        }
        let namespace = fields::text(&pod, "/metadata/namespace").to_owned();
        // A node writes its mirror Pods itself, so they grant it nothing.
        let refs = if is_mirror(&pod) { Refs::new() } else { refs(&pod) };
        let pod = Arc::new(BoundPod { namespace, refs });
        let mut state = self.state.write();
        if let Some(entry) =
            state.pods.get_mut(&item.key).filter(|entry| entry.revision == item.revision)
        {
            entry.parsed = Some(pod.clone());
        }
        Some(pod)
    }

    /// Probable node of a stored Pod.
    fn node<'s>(&self, stored: &'s [u8]) -> Option<&'s [u8]> {
        let names = self.finder.values(stored);
        if names.len() < 2 {
            return names.first().copied();
        }
        let exact = document::text_at(stored, NODE_NAME).ok()?;
        names.into_iter().find(|name| *name == exact.as_bytes())
    }
}

impl Follower for Arc<PodsByNode> {
    fn replace(&self, items: Vec<Item>) {
        let mut state = State::default();
        for item in items {
            state.set(&item.key, self.node(&item.value), item.revision);
        }
        *self.state.write() = state;
    }

    fn change(&self, event: Event) {
        let node = event.value.as_deref().and_then(|stored| self.node(stored));
        self.state.write().set(&event.key, node, event.revision);
    }

    fn progress(&self) -> Option<&Progress> {
        Some(&self.progress)
    }
}

fn prefix(namespace: Option<&str>) -> Bytes {
    keys::prefix(&keys::folder("", "pods"), namespace)
}

/// Whether a Pod mirrors a static Pod of its node.
pub(crate) fn is_mirror(pod: &Value) -> bool {
    api::meta::annotation(pod, "kubernetes.io/config.mirror").is_some()
}

/// Collects the references of a Pod.
pub(crate) fn refs(pod: &Value) -> Refs {
    let mut refs = Refs::new();
    let account = fields::text(pod, "/spec/serviceAccountName");
    refs.insert(("serviceaccounts", account.to_owned()));
    if let Some(spec) = pod.get("spec") {
        collect_refs(spec, &mut refs);
    }
    let pod_name = fields::text(pod, "/metadata/name");
    for volume in fields::list(pod, "/spec/volumes") {
        if fields::has(volume, "/ephemeral") {
            let claim = format!("{pod_name}-{}", fields::text(volume, "/name"));
            refs.insert(("persistentvolumeclaims", claim));
        }
    }
    let claims = fields::list(pod, "/spec/resourceClaims").iter();
    let claims = claims.chain(fields::find(pod, "/status/extendedResourceClaimStatus"));
    for claim in claims.chain(fields::list(pod, "/status/resourceClaimStatuses")) {
        refs.insert(("resourceclaims", fields::text(claim, "/resourceClaimName").to_owned()));
    }
    refs.retain(|(_, name)| !name.is_empty());
    refs
}

/// Collects references by the field names that all volume and container types share.
fn collect_refs(value: &Value, refs: &mut Refs) {
    match value {
        Value::Object(map) => {
            for (key, value) in map {
                let resource = match key.as_str() {
                    "secret"
                    | "azureFile"
                    | "secretRef"
                    | "secretKeyRef"
                    | "imagePullSecrets"
                    | "nodePublishSecretRef" => Some("secrets"),
                    "configMap" | "configMapRef" | "configMapKeyRef" => Some("configmaps"),
                    "persistentVolumeClaim" => Some("persistentvolumeclaims"),
                    _ => None,
                };
                if let Some(resource) = resource {
                    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
                    for name in ["/name", "/secretName", "/claimName"] {
                        let names = items.iter().map(|item| fields::text(item, name).to_owned());
                        refs.extend(names.map(|name| (resource, name)));
                    }
                }
                collect_refs(value, refs);
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect_refs(item, refs)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn references_of_a_pod_are_collected() {
        let pod = json!({"metadata": {"name": "p"}, "spec": {
            "serviceAccountName": "default",
            "imagePullSecrets": [{"name": "pull"}],
            "containers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "key"}}}],
                "envFrom": [{"configMapRef": {"name": "env"}}]}],
            "volumes": [{"name": "a", "secret": {"secretName": "vol"}},
                {"name": "b", "projected": {"sources": [{"configMap": {"name": "root"}}]}},
                {"name": "c", "ephemeral": {}},
                {"name": "d", "persistentVolumeClaim": {"claimName": "data"}}]}});
        let refs = refs(&pod);
        for (resource, name) in [
            ("serviceaccounts", "default"),
            ("secrets", "pull"),
            ("secrets", "key"),
            ("secrets", "vol"),
            ("configmaps", "env"),
            ("configmaps", "root"),
            ("persistentvolumeclaims", "data"),
            ("persistentvolumeclaims", "p-c"),
        ] {
            assert!(refs.contains(&(resource, name.to_owned())), "{resource} {name}");
        }
    }
}
