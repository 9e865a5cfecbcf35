//! A Pod reduced to the fields that the map shows, so that 50,000 of them take little memory.

use flows_api::Workload;
use serde::{Deserialize, Serialize, de::IgnoredAny};

/// State of a Pod or container, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Health {
    /// Terminating or terminated.
    Ended,
    Ready,
    NotReady,
    Failing,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Object")]
pub(super) struct Pod {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) workload: Workload,
    /// Empty until the Pod is bound.
    pub(super) node: String,
    pub(super) health: Health,
    /// Containers and sidecars.
    pub(super) containers: Vec<(String, Health)>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    metadata: Meta,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Meta {
    namespace: String,
    name: String,
    deletion_timestamp: Option<IgnoredAny>,
    labels: Labels,
    owner_references: Vec<Owner>,
}

#[derive(Default, Deserialize)]
struct Labels {
    #[serde(rename = "pod-template-hash")]
    template_hash: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Owner {
    api_version: String,
    kind: String,
    name: String,
    controller: Option<bool>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    node_name: String,
    init_containers: Vec<Container>,
    containers: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    phase: String,
    conditions: Vec<Condition>,
    init_container_statuses: Vec<Container>,
    container_statuses: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
}

/// Specification or status of a container.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Container {
    name: String,
    restart_policy: String,
    ready: bool,
    state: State,
}

#[derive(Default, Deserialize)]
struct State {
    #[serde(default, rename = "waiting", alias = "terminated")]
    stopped: Stopped,
}

#[derive(Default, Deserialize)]
struct Stopped {
    reason: Option<String>,
}

impl Container {
    fn health(&self) -> Health {
        match self.state.stopped.reason.as_deref() {
            _ if self.ready => Health::Ready,
            None | Some("ContainerCreating" | "PodInitializing") => Health::NotReady,
            Some("Completed") => Health::Ended,
            Some(_) => Health::Failing,
        }
    }
}

impl Meta {
    fn workload(&self) -> Workload {
        let owner = self.owner_references.iter().find(|owner| owner.controller == Some(true));
        let controller = owner.map(|it| [&it.api_version, &it.kind, &it.name].map(String::as_str));
        Workload::of(&self.name, controller, self.labels.template_hash.as_deref())
    }
}

impl From<Object> for Pod {
    fn from(Object { metadata, spec, status }: Object) -> Self {
        let statuses = || status.init_container_statuses.iter().chain(&status.container_statuses);
        let has_ended = matches!(status.phase.as_str(), "Succeeded" | "Failed");
        let health = if has_ended || metadata.deletion_timestamp.is_some() {
            Health::Ended
        } else if status.conditions.iter().any(|it| it.r#type == "Ready" && it.status == "True") {
            Health::Ready
        } else {
            statuses().map(Container::health).fold(Health::NotReady, Health::max)
        };
        let sidecars = spec.init_containers.into_iter().filter(|it| it.restart_policy == "Always");
        let containers = sidecars.chain(spec.containers).map(|Container { name, .. }| {
            let own = statuses().find(|it| it.name == name && health != Health::Ended);
            (name, own.map_or(health, Container::health))
        });
        let workload = metadata.workload();
        let Meta { namespace, name, .. } = metadata;
        Self {
            namespace,
            name,
            workload,
            node: spec.node_name,
            health,
            containers: containers.collect(),
        }
    }
}
