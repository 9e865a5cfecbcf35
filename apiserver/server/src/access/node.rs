//! Node authorizer: a node agent can read the objects that Pods bound to its node refer to, its own Node, Lease and
//! CSINode, and little else.
//!
//! An index has each node's Pods and the names they refer to. PersistentVolumes behind claims are looked up per
//! request.

use parking_lot::RwLock;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::OnceLock;
use stdx::Shutdown;

use super::rules::Rule;
use super::{Attributes, Decision};
use crate::document;
use crate::fields;
use crate::identity::UserInfo;
use crate::storage::follow::{Follower, follow};
use crate::storage::{Event, Item, Shared, keys};

/// Namespace of the nodes' Leases.
const LEASE_NAMESPACE: &str = "kube-node-lease";

/// Secrets of a CSI volume that its node reads.
const NODE_SECRETS: [&str; 3] =
    ["nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"];

/// References of a Pod in its own namespace: resource and name.
type Refs = BTreeSet<(&'static str, String)>;
/// Namespace and name of a Pod.
type PodName = (String, String);

#[derive(Debug, Default)]
struct State {
    /// Node, references, and a hash of the fields that they are from.
    pods: HashMap<PodName, (String, Refs, u64)>,
    by_node: HashMap<String, HashSet<PodName>>,
}

/// Node authorizer with its index of Pods.
pub(crate) struct Nodes {
    state: RwLock<State>,
    storage: Shared,
}

impl Nodes {
    pub(crate) fn new(storage: Shared) -> Self {
        Self { state: RwLock::default(), storage }
    }

    /// Starts the watch on Pods.
    pub(crate) fn start(self: &Arc<Self>, shutdown: &Shutdown) {
        let prefix = keys::prefix(&keys::folder("", "pods"), None);
        let task = follow(self.storage.clone(), prefix, Feed(self.clone()), shutdown.clone());
        stdx::task::spawn("node authorizer", task);
    }

    /// Authorizes a node agent's request.
    pub(crate) async fn decide(&self, user: &UserInfo, wanted: &Attributes<'_>) -> Decision {
        let Some(node) = user.node() else { return Decision::NoOpinion };
        if !wanted.is_resource {
            return Decision::NoOpinion;
        }
        match self.decide_resource(node, wanted).await {
            Some(decision) => decision,
            None if rules().iter().any(|rule| rule.allows(wanted)) => {
                Decision::Allow(String::new())
            }
            None => Decision::NoOpinion,
        }
    }

    /// Decides about resources with their own rules; `None` for all others.
    async fn decide_resource(&self, node: &str, wanted: &Attributes<'_>) -> Option<Decision> {
        let because = |text: &str| Some(Decision::Denied(text.to_owned()));
        match (wanted.group, wanted.resource) {
            ("", "secrets" | "configmaps") => {
                if !matches!(wanted.verb, "get" | "list" | "watch") {
                    return because("can only read resources of this type");
                }
                if !wanted.subresource.is_empty() {
                    return because("cannot read subresource");
                }
                if wanted.namespace.is_empty() {
                    return because("can only read namespaced object of this type");
                }
                Some(self.related(node, wanted).await)
            }
            ("", "persistentvolumeclaims") if wanted.subresource == "status" => {
                if !matches!(wanted.verb, "update" | "patch") {
                    return because("can only update status of this type");
                }
                Some(self.related(node, wanted).await)
            }
            ("", "persistentvolumeclaims" | "persistentvolumes")
            | ("storage.k8s.io", "volumeattachments")
            | ("resource.k8s.io", "resourceclaims") => {
                if wanted.verb != "get" || !wanted.subresource.is_empty() {
                    return because("can only get individual resources of this type");
                }
                Some(self.related(node, wanted).await)
            }
            ("", "serviceaccounts") => match (wanted.verb, wanted.subresource) {
                ("create", "token") | ("get", "") if !wanted.name.is_empty() => {
                    Some(self.related(node, wanted).await)
                }
                _ => because("can only create tokens for individual service accounts"),
            },
            ("coordination.k8s.io", "leases") => Some(lease(node, wanted)),
            ("storage.k8s.io", "csinodes") => Some(csi_node(node, wanted)),
            ("", "nodes") => own_node(node, wanted),
            ("", "pods") => self.pods(node, wanted),
            _ => None,
        }
    }

    async fn related(&self, node: &str, wanted: &Attributes<'_>) -> Decision {
        if wanted.name.is_empty() {
            return Decision::Denied("No Object name found".to_owned());
        }
        let related = match wanted.resource {
            "persistentvolumes" => self.has_volume(node, wanted.name).await,
            "volumeattachments" => self.is_attached(node, wanted.name).await,
            "secrets" => {
                self.refers(node, wanted.namespace, "secrets", wanted.name)
                    || self.has_volume_secret(node, wanted.namespace, wanted.name).await
            }
            resource => self.refers(node, wanted.namespace, resource, wanted.name),
        };
        if related { Decision::Allow(String::new()) } else { unrelated(node) }
    }

    /// Whether a Pod of the node refers to an object.
    fn refers(&self, node: &str, namespace: &str, resource: &str, name: &str) -> bool {
        let state = self.state.read();
        let pods = state.by_node.get(node).into_iter().flatten();
        let mut refs = pods.filter(|pod| pod.0 == namespace).filter_map(|pod| state.pods.get(pod));
        refs.any(|(_, refs, _)| refs.iter().any(|(r, n)| *r == resource && n == name))
    }

    /// Whether a claim of one of the node's Pods is bound to a PersistentVolume.
    async fn has_volume(&self, node: &str, volume: &str) -> bool {
        self.volumes(node).await.iter().any(|name| name == volume)
    }

    /// Whether the CSI driver of such a volume needs a Secret on the node.
    async fn has_volume_secret(&self, node: &str, namespace: &str, name: &str) -> bool {
        for volume in self.volumes(node).await {
            let Some(volume) = self.read("", "persistentvolumes", "", &volume).await else {
                continue;
            };
            let source = volume.pointer("/spec/csi").unwrap_or(&Value::Null);
            let is_wanted = NODE_SECRETS.iter().any(|field| {
                fields::text(&source[*field], "/namespace") == namespace
                    && fields::text(&source[*field], "/name") == name
            });
            if is_wanted {
                return true;
            }
        }
        false
    }

    /// Volumes that the claims of the node's Pods are bound to.
    async fn volumes(&self, node: &str) -> Vec<String> {
        let claims: Vec<(String, String)> = {
            let state = self.state.read();
            let pods = state.by_node.get(node).into_iter().flatten();
            pods.flat_map(|pod| {
                let refs = state.pods.get(pod).map(|(_, refs, _)| refs).into_iter().flatten();
                let claims = refs.filter(|(resource, _)| *resource == "persistentvolumeclaims");
                claims.map(|(_, name)| (pod.0.clone(), name.clone())).collect::<Vec<_>>()
            })
            .collect()
        };
        let mut volumes = Vec::new();
        for (namespace, claim) in claims {
            let claim = self.read("", "persistentvolumeclaims", &namespace, &claim).await;
            volumes.extend(claim.map(|claim| fields::text(&claim, "/spec/volumeName").to_owned()));
        }
        volumes
    }

    async fn is_attached(&self, node: &str, attachment: &str) -> bool {
        let object = self.read("storage.k8s.io", "volumeattachments", "", attachment).await;
        object.is_some_and(|object| fields::text(&object, "/spec/nodeName") == node)
    }

    async fn read(
        &self,
        group: &str,
        resource: &str,
        namespace: &str,
        name: &str,
    ) -> Option<Value> {
        let key = keys::object(&keys::folder(group, resource), namespace, name);
        let item = self.storage.get_local(&key).await.ok()?.item?;
        document::decode(&item.value, item.revision).ok()
    }

    /// Decides about Pods: only those of the node are readable.
    fn pods(&self, node: &str, wanted: &Attributes<'_>) -> Option<Decision> {
        if !wanted.subresource.is_empty() {
            return None;
        }
        match wanted.verb {
            "get" => {
                let pod = (wanted.namespace.to_owned(), wanted.name.to_owned());
                let state = self.state.read();
                let own = state.by_node.get(node).is_some_and(|pods| pods.contains(&pod));
                Some(if own { Decision::Allow(String::new()) } else { unrelated(node) })
            }
            "list" | "watch" => {
                let mut terms = wanted.field_selector.split(',');
                let own = terms.any(|term| {
                    let value = term.trim().strip_prefix("spec.nodeName=");
                    value.map(|value| value.strip_prefix('=').unwrap_or(value)) == Some(node)
                });
                if own {
                    return Some(Decision::Allow(String::new()));
                }
                let text = "can only list/watch pods with spec.nodeName field selector";
                Some(Decision::Denied(text.to_owned()))
            }
            _ => None,
        }
    }

    fn set(&self, key: &[u8], stored: Option<&[u8]>) {
        let prefix = keys::prefix(&keys::folder("", "pods"), None);
        let Some(rest) = key.strip_prefix(&prefix[..]) else { return };
        let Some((namespace, name)) =
            std::str::from_utf8(rest).ok().and_then(|r| r.split_once('/'))
        else {
            return;
        };
        let pod = (namespace.to_owned(), name.to_owned());
        let naming = stored.and_then(|stored| serde_json::from_slice::<NamingFields>(stored).ok());
        let state = self.state.read();
        let hash = state.pods.hasher().hash_one(naming.as_ref().map(NamingFields::texts));
        if state.pods.get(&pod).is_some_and(|(_, _, known)| *known == hash) {
            return;
        }
        drop(state);
        let object = naming.and_then(|naming| naming.bound_pod(name));
        let mut state = self.state.write();
        if let Some((node, ..)) = state.pods.remove(&pod)
            && let Some(pods) = state.by_node.get_mut(&node)
        {
            pods.remove(&pod);
            if pods.is_empty() {
                state.by_node.remove(&node);
            }
        }
        let Some(object) = &object else { return };
        let node = fields::text(object, "/spec/nodeName").to_owned();
        if !node.is_empty() {
            state.by_node.entry(node.clone()).or_default().insert(pod.clone());
            state.pods.insert(pod, (node, refs(object), hash));
        }
    }
}

fn unrelated(node: &str) -> Decision {
    Decision::Denied(format!("no relationship found between node '{node}' and this object"))
}

/// Default rules of the role `system:node`.
fn rules() -> &'static [Rule] {
    static RULES: OnceLock<Vec<Rule>> = OnceLock::new();
    RULES.get_or_init(|| {
        let roles = api::bootstrap::at("/apis/rbac.authorization.k8s.io/v1/clusterroles");
        let role = roles.iter().find(|role| fields::text(role, "/metadata/name") == "system:node");
        role.map(Rule::all).unwrap_or_default()
    })
}

fn lease(node: &str, wanted: &Attributes<'_>) -> Decision {
    let text = if !matches!(wanted.verb, "get" | "create" | "update" | "patch" | "delete") {
        "can only get, create, update, patch, or delete a node lease".to_owned()
    } else if wanted.namespace != LEASE_NAMESPACE {
        format!("can only access leases in the {LEASE_NAMESPACE:?} system namespace")
    } else if wanted.verb != "create" && wanted.name != node {
        "can only access node lease with the same name as the requesting node".to_owned()
    } else {
        return Decision::Allow(String::new());
    };
    Decision::Denied(text)
}

fn csi_node(node: &str, wanted: &Attributes<'_>) -> Decision {
    let text = if !matches!(wanted.verb, "get" | "create" | "update" | "patch" | "delete") {
        "can only get, create, update, patch, or delete a CSINode"
    } else if !wanted.subresource.is_empty() {
        "cannot authorize CSINode subresources"
    } else if wanted.verb != "create" && wanted.name != node {
        "can only access CSINode with the same name as the requesting node"
    } else {
        return Decision::Allow(String::new());
    };
    Decision::Denied(text.to_owned())
}

/// Decides about Nodes: only its own is readable.
fn own_node(node: &str, wanted: &Attributes<'_>) -> Option<Decision> {
    if !wanted.subresource.is_empty() || !matches!(wanted.verb, "get" | "list" | "watch") {
        return None;
    }
    let text = match wanted.name {
        "" => format!("node '{node}' cannot read all nodes, only its own Node object"),
        name if name != node => {
            format!("node '{node}' cannot read '{name}', only its own Node object")
        }
        _ => return Some(Decision::Allow(String::new())),
    };
    Some(Decision::Denied(text))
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

struct Feed(Arc<Nodes>);

impl Follower for Feed {
    fn replace(&self, items: Vec<Item>) {
        *self.0.state.write() = State::default();
        for item in items {
            self.0.set(&item.key, Some(&item.value));
        }
    }

    fn change(&self, event: Event) {
        self.0.set(&event.key, event.value.as_deref());
    }
}

/// The parts of a stored Pod that name its node and its objects, as text. The rest changes more often.
#[derive(Deserialize)]
struct NamingFields<'a> {
    #[serde(borrow)]
    spec: &'a RawValue,
    #[serde(borrow)]
    status: Option<NamingStatus<'a>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NamingStatus<'a> {
    #[serde(borrow)]
    resource_claim_statuses: Option<&'a RawValue>,
}

impl NamingFields<'_> {
    /// The spec, and the claims of the status.
    fn texts(&self) -> [&str; 2] {
        let claims = self.status.as_ref().and_then(|status| status.resource_claim_statuses);
        [self.spec.get(), claims.map_or("null", RawValue::get)]
    }

    /// A Pod with only these fields; `None` if it has no node.
    fn bound_pod(&self, name: &str) -> Option<Value> {
        let [spec, claims] = self.texts();
        memchr::memmem::find(spec.as_bytes(), b"\"nodeName\"")?;
        let mut pod = serde_json::json!({"metadata": {"name": name}});
        pod["spec"] = serde_json::from_str(spec).ok()?;
        pod["status"]["resourceClaimStatuses"] = serde_json::from_str(claims).ok()?;
        Some(pod)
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
