//! Node authorizer: a node agent can read the objects that Pods bound to its node refer to, its own Node, Lease and
//! CSINode, and little else.
//!
//! An [index](super::pod_references) has each node's Pods and the names they refer to. PersistentVolumes behind claims are looked up per
//! request. The rules are those of upstream's `node_authorizer.go`.

use api::selector::Fields;
use serde_json::Value;
use std::sync::Arc;
use std::sync::OnceLock;
use stdx::Shutdown;

use super::pod_references::PodsByNode;
use super::rules::Rule;
use super::{Attributes, Decision};
use crate::document;
use crate::fields;
use crate::identity::UserInfo;
use crate::storage::{Error, Shared, keys};

/// Namespace of the nodes' Leases.
const LEASE_NAMESPACE: &str = "kube-node-lease";

/// Secrets of a CSI volume that its node reads.
const NODE_SECRETS: [&str; 3] =
    ["nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"];

/// Node authorizer with its index of Pods.
pub(crate) struct Nodes {
    pods: Arc<PodsByNode>,
    storage: Shared,
}

impl Nodes {
    pub(crate) fn new(storage: Shared) -> Self {
        Self { pods: Arc::new(PodsByNode::new(storage.clone())), storage }
    }

    /// Starts the watch on Pods.
    pub(crate) fn start(&self, shutdown: &Shutdown) {
        self.pods.start(shutdown);
    }

    /// Waits until the index has all changes up to a revision.
    pub(crate) async fn reach(&self, revision: i64) {
        self.pods.progress.reach(revision).await;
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
                    return because("can only get/update/patch this type");
                }
                Some(self.related(node, wanted).await)
            }
            ("", "persistentvolumeclaims" | "persistentvolumes")
            | ("storage.k8s.io", "volumeattachments")
            | ("resource.k8s.io", "resourceclaims") => {
                if wanted.verb != "get" {
                    return because("can only get individual resources of this type");
                }
                if !wanted.subresource.is_empty() {
                    return because("cannot get subresource");
                }
                Some(self.related(node, wanted).await)
            }
            ("", "serviceaccounts") => match (wanted.verb, wanted.subresource) {
                ("create", "token") | ("get", "") if !wanted.name.is_empty() => {
                    Some(self.related(node, wanted).await)
                }
                ("create", _) if !wanted.name.is_empty() => {
                    because("can only create token subresource of serviceaccount")
                }
                _ => because("can only create tokens for individual service accounts"),
            },
            ("coordination.k8s.io", "leases") => Some(lease(node, wanted)),
            ("storage.k8s.io", "csinodes") => Some(csi_node(node, wanted)),
            ("resource.k8s.io", "resourceslices") => Some(self.slices(node, wanted).await),
            ("certificates.k8s.io", "podcertificaterequests") => {
                Some(self.pod_certificate_requests(node, wanted).await)
            }
            (api::policy_views::GROUP, resource) => api::policy_views::source_group(resource)
                .filter(|_| matches!(wanted.verb, "list" | "watch"))
                .map(|_| Decision::Allow(String::new())),
            ("drill.trireme.dev", "orders") => (wanted.name == node
                && matches!(wanted.verb, "get" | "update"))
            .then(|| Decision::Allow(String::new())),
            ("", "nodes") => own_node(node, wanted),
            ("", "pods") => self.pods(node, wanted).await,
            _ => None,
        }
    }

    async fn related(&self, node: &str, wanted: &Attributes<'_>) -> Decision {
        if wanted.name.is_empty() {
            return Decision::Denied("No Object name found".to_owned());
        }
        match self.is_related(node, wanted).await {
            Ok(true) => Decision::Allow(String::new()),
            Ok(false) => unrelated(node),
            Err(error) => Decision::FailedRead(error),
        }
    }

    async fn is_related(&self, node: &str, wanted: &Attributes<'_>) -> Result<bool, Error> {
        Ok(match wanted.resource {
            "persistentvolumes" => self.volume(node, wanted.name).await?.is_some(),
            "pods" | "podcertificaterequests" | "resourceslices" | "volumeattachments" => {
                let Attributes { group, resource, namespace, name, .. } = *wanted;
                let object = self.read(group, resource, namespace, name).await?;
                object.is_some_and(|object| fields::text(&object, "/spec/nodeName") == node)
            }
            "secrets" => {
                self.refers(node, wanted.namespace, "secrets", wanted.name).await?
                    || self.has_volume_secret(node, wanted.namespace, wanted.name).await?
            }
            resource => self.refers(node, wanted.namespace, resource, wanted.name).await?,
        })
    }

    /// Whether a Pod of the node refers to an object.
    async fn refers(
        &self,
        node: &str,
        namespace: &str,
        resource: &str,
        name: &str,
    ) -> Result<bool, Error> {
        let pods = self.pods.of(node, Some(namespace)).await;
        let mut refs = pods
            .iter()
            .flatten()
            .filter(|pod| pod.namespace == namespace)
            .flat_map(|pod| &pod.refs);
        if refs.any(|(r, n)| *r == resource && n == name) {
            return Ok(true);
        }
        pods.into_iter().find_map(Result::err).map_or(Ok(false), Err)
    }

    /// Reads a PersistentVolume if it is bound to a claim of one of the node's Pods. Only its `claimRef` proves that:
    /// a claim can name any volume.
    async fn volume(&self, node: &str, name: &str) -> Result<Option<Value>, Error> {
        let Some(volume) = self.read("", "persistentvolumes", "", name).await? else {
            return Ok(None);
        };
        let claim = fields::get(&volume, "/spec/claimRef");
        let (namespace, name) = (fields::text(claim, "/namespace"), fields::text(claim, "/name"));
        Ok(self.refers(node, namespace, "persistentvolumeclaims", name).await?.then_some(volume))
    }

    /// Whether the CSI driver of such a volume needs a Secret on the node.
    async fn has_volume_secret(
        &self,
        node: &str,
        namespace: &str,
        name: &str,
    ) -> Result<bool, Error> {
        for volume in self.volumes(node).await? {
            let Some(volume) = self.volume(node, &volume).await? else {
                continue;
            };
            let translated = client::csi_migration::translate_json(&volume);
            let source =
                translated.as_ref().unwrap_or(&volume).pointer("/spec/csi").unwrap_or(&Value::Null);
            let is_wanted = NODE_SECRETS.iter().any(|field| {
                fields::text(&source[*field], "/namespace") == namespace
                    && fields::text(&source[*field], "/name") == name
            });
            if is_wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Volumes that the claims of the node's Pods name.
    async fn volumes(&self, node: &str) -> Result<Vec<String>, Error> {
        let mut volumes = Vec::new();
        for pod in self.pods.of(node, None).await {
            let pod = pod?;
            for (resource, name) in &pod.refs {
                if *resource == "persistentvolumeclaims"
                    && let Some(claim) = self.read("", resource, &pod.namespace, name).await?
                {
                    volumes.push(fields::text(&claim, "/spec/volumeName").to_owned());
                }
            }
        }
        Ok(volumes)
    }

    async fn read(
        &self,
        group: &str,
        resource: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Value>, Error> {
        let key = keys::object(&keys::folder(group, resource), namespace, name);
        let item = self.storage.get_local(&key).await?.item;
        Ok(item.and_then(|item| document::decode(&item.value, item.revision).ok()))
    }

    /// Decides about Pods: only those of the node are readable.
    async fn pods(&self, node: &str, wanted: &Attributes<'_>) -> Option<Decision> {
        if !wanted.subresource.is_empty() {
            return None;
        }
        match wanted.verb {
            "list" | "watch" if selects(node, wanted) => Some(Decision::Allow(String::new())),
            "list" | "watch" if wanted.name.is_empty() => {
                let text = "can only list/watch pods with spec.nodeName field selector";
                Some(Decision::Denied(text.to_owned()))
            }
            "get" | "list" | "watch" => Some(self.related(node, wanted).await),
            _ => None,
        }
    }

    async fn slices(&self, node: &str, wanted: &Attributes<'_>) -> Decision {
        let text = match wanted.verb {
            _ if !wanted.subresource.is_empty() => "cannot authorize ResourceSlice subresources",
            "get" | "update" | "patch" | "delete" => return self.related(node, wanted).await,
            "list" | "watch" | "deletecollection" if !selects(node, wanted) => {
                "can only list/watch/deletecollection resourceslices with nodeName field selector"
            }
            "create" | "list" | "watch" | "deletecollection" => {
                return Decision::Allow(String::new());
            }
            _ => {
                "only the following verbs are allowed for a ResourceSlice: get, watch, list, create, update, \
                 patch, delete, deletecollection"
            }
        };
        Decision::Denied(text.to_owned())
    }

    async fn pod_certificate_requests(&self, node: &str, wanted: &Attributes<'_>) -> Decision {
        Decision::Denied(match wanted.verb {
            _ if !wanted.subresource.is_empty() => {
                "nodes may not access the status subresource of PodCertificateRequests".to_owned()
            }
            "get" => return self.related(node, wanted).await,
            "list" | "watch" if !selects(node, wanted) => {
                "can only list/watch podcertificaterequests with nodeName field selector".to_owned()
            }
            "create" | "list" | "watch" => return Decision::Allow(String::new()),
            verb => format!("nodes may not {verb} podcertificaterequests"),
        })
    }
}

/// Whether the field selector limits a request to the objects of the node.
fn selects(node: &str, wanted: &Attributes<'_>) -> bool {
    let selector = Fields::parse(wanted.field_selector);
    selector.is_ok_and(|all| all.exact_terms().any(|term| term == ("spec.nodeName", node)))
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
    let text = if wanted.subresource == "status" {
        "CSINode status access requires CSIVolumeHealth feature"
    } else if !wanted.subresource.is_empty() {
        "cannot authorize CSINode subresources"
    } else if !matches!(wanted.verb, "get" | "create" | "update" | "patch" | "delete") {
        "can only get, create, update, patch, or delete a CSINode"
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
