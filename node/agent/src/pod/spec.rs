//! Uniform access to Pods: identity, and all kinds of containers in one list.
//!
//! A *sidecar* is an init container with restart policy `Always`: it starts in its turn among the
//! init containers and keeps running.

use crate::labels;
use k8s_openapi::api::core::v1::{Container, EphemeralContainer, Pod, PodSpec};
use std::borrow::Cow;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ContainerKind {
    /// Runs to its end before the next container starts.
    Init,
    Sidecar,
    /// Listed in `spec.containers`.
    Main,
    Ephemeral,
}

impl ContainerKind {
    /// Field of the Pod's spec that lists the container.
    pub(crate) fn spec_field(self) -> &'static str {
        match self {
            Self::Init | Self::Sidecar => "initContainers",
            Self::Main => "containers",
            Self::Ephemeral => "ephemeralContainers",
        }
    }
}

pub(crate) fn is_sidecar(init: &Container) -> bool {
    init.restart_policy.as_deref() == Some("Always")
}

/// Identity of a Pod. Displayed as `namespace/name`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PodId {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) uid: String,
}

impl fmt::Display for PodId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

pub(crate) fn id(pod: &Pod) -> PodId {
    let meta = &pod.metadata;
    PodId {
        namespace: meta.namespace.clone().unwrap_or_default(),
        name: meta.name.clone().unwrap_or_default(),
        uid: meta.uid.clone().unwrap_or_default(),
    }
}

/// Name of the Pod's ServiceAccount.
pub(crate) fn service_account(pod: &Pod) -> String {
    let name = pod.spec.as_ref().and_then(|spec| spec.service_account_name.clone());
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| "default".into())
}

/// Resource version of a Pod; a static Pod has none.
pub(crate) fn revision(pod: &Pod) -> Option<u64> {
    pod.metadata.resource_version.as_deref()?.parse().ok()
}

/// Whether a Pod comes from a manifest on this node.
pub(crate) fn is_static(pod: &Pod) -> bool {
    annotation(pod, labels::CONFIG_SOURCE) == Some("file") && !is_mirror(pod)
}

/// Lowest priority of critical Pods, that of `system-cluster-critical`.
pub(crate) const CRITICAL_PRIORITY: i32 = 2_000_000_000;

pub(crate) fn priority(pod: &Pod) -> i32 {
    pod.spec.as_ref().and_then(|spec| spec.priority).unwrap_or(0)
}

/// Upstream's `IsCriticalPod`. The node never evicts such a Pod.
pub(crate) fn is_critical(pod: &Pod) -> bool {
    is_static(pod) || priority(pod) >= CRITICAL_PRIORITY
}

/// Whether a Pod object only shows a static Pod at the API server.
pub(crate) fn is_mirror(pod: &Pod) -> bool {
    annotation(pod, labels::CONFIG_MIRROR).is_some()
}

pub(crate) fn annotation<'a>(pod: &'a Pod, name: &str) -> Option<&'a str> {
    pod.metadata.annotations.as_ref()?.get(name).map(String::as_str)
}

/// The phase in a Pod's status.
pub(crate) fn phase(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.phase.as_deref()
}

/// All containers of a Pod in the order in which they start.
pub(crate) fn containers(pod: &Pod) -> Vec<(ContainerKind, Cow<'_, Container>)> {
    let Some(spec) = &pod.spec else { return Vec::new() };
    let kind = |init: &Container| {
        if is_sidecar(init) { ContainerKind::Sidecar } else { ContainerKind::Init }
    };
    let inits = spec.init_containers.iter().flatten();
    let inits = inits.map(|init| (kind(init), Cow::Borrowed(init)));
    let mains = spec.containers.iter().map(|main| (ContainerKind::Main, Cow::Borrowed(main)));
    let ephemerals = spec.ephemeral_containers.iter().flatten();
    let ephemerals =
        ephemerals.map(|ephemeral| (ContainerKind::Ephemeral, Cow::Owned(as_container(ephemeral))));
    inits.chain(mains).chain(ephemerals).collect()
}

pub(crate) fn container<'a>(
    pod: &'a Pod,
    name: &str,
) -> Option<(ContainerKind, Cow<'a, Container>)> {
    containers(pod).into_iter().find(|(_, container)| container.name == name)
}

pub(crate) fn host_network(pod: &Pod) -> bool {
    pod.spec.as_ref().and_then(|spec| spec.host_network).unwrap_or(false)
}

fn restart_policy(pod: &Pod) -> &str {
    let policy = pod.spec.as_ref().and_then(|spec| spec.restart_policy.as_deref());
    policy.unwrap_or("Always")
}

/// Action of the first of a container's `restartPolicyRules` that matches an exit code.
pub(crate) fn restart_action(container: &Container, code: i32) -> Option<&str> {
    container.restart_policy_rules.iter().flatten().find_map(|rule| {
        let codes = rule.exit_codes.as_ref()?;
        let is_listed = codes.values.iter().flatten().any(|value| *value == code);
        (is_listed == (codes.operator == "In")).then_some(rule.action.as_str())
    })
}

/// Whether a container restarts after exiting with a code.
pub(crate) fn should_restart(
    pod: &Pod,
    kind: ContainerKind,
    container: &Container,
    code: i32,
) -> bool {
    if kind == ContainerKind::Sidecar {
        return true;
    }
    if kind == ContainerKind::Ephemeral {
        return false;
    }
    if restart_action(container, code).is_some() {
        return true;
    }
    let policy = container.restart_policy.as_deref().unwrap_or(restart_policy(pod));
    match (policy, kind) {
        ("Never", _) => false,
        ("Always", ContainerKind::Init) | ("OnFailure", _) => code != 0,
        _ => true,
    }
}

/// Host name of a Pod, cut to the 63 characters that DNS allows in a label.
pub(crate) fn hostname(pod: &Pod) -> String {
    let spec = pod.spec.as_ref();
    let chosen = spec.and_then(|spec| {
        let chosen = spec.hostname_override.as_ref().or(spec.hostname.as_ref());
        chosen.filter(|name| !name.is_empty())
    });
    let name = chosen.or(pod.metadata.name.as_ref()).cloned().unwrap_or_default();
    let cut: String = name.chars().take(63).collect();
    cut.trim_end_matches(['-', '.']).to_owned()
}

/// Fully qualified domain name of a Pod that has a subdomain and no `hostnameOverride`.
pub(crate) fn fqdn(pod: &Pod, domain: &str) -> Option<String> {
    let spec = pod.spec.as_ref().filter(|spec| spec.hostname_override.is_none())?;
    let subdomain = spec.subdomain.as_deref().filter(|name| !name.is_empty())?;
    let namespace = pod.metadata.namespace.as_deref().unwrap_or_default();
    Some(format!("{}.{subdomain}.{namespace}.svc.{domain}", hostname(pod)))
}

/// Grace period of the deletion, if there is one, else of the spec.
pub(crate) fn grace_seconds(pod: &Pod) -> i64 {
    let deletion = pod.metadata.deletion_grace_period_seconds;
    let own = |spec: &PodSpec| spec.termination_grace_period_seconds;
    deletion.or_else(|| pod.spec.as_ref().and_then(own)).unwrap_or(30)
}

/// Converts an ephemeral container, so that it can be handled like the others.
fn as_container(ephemeral: &EphemeralContainer) -> Container {
    let ephemeral = ephemeral.clone();
    Container {
        args: ephemeral.args,
        command: ephemeral.command,
        env: ephemeral.env,
        env_from: ephemeral.env_from,
        image: ephemeral.image,
        image_pull_policy: ephemeral.image_pull_policy,
        name: ephemeral.name,
        resources: ephemeral.resources,
        security_context: ephemeral.security_context,
        stdin: ephemeral.stdin,
        stdin_once: ephemeral.stdin_once,
        termination_message_path: ephemeral.termination_message_path,
        termination_message_policy: ephemeral.termination_message_policy,
        tty: ephemeral.tty,
        volume_devices: ephemeral.volume_devices,
        volume_mounts: ephemeral.volume_mounts,
        working_dir: ephemeral.working_dir,
        ..Container::default()
    }
}
