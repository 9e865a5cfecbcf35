//! Labels of the agent's sandboxes and containers, by which a restarted agent finds them again, and
//! annotations of static Pods. Names are upstream's where upstream has them.

pub(crate) const POD_NAME: &str = "io.kubernetes.pod.name";
pub(crate) const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
pub(crate) const POD_UID: &str = "io.kubernetes.pod.uid";
/// Termination grace period of the Pod in seconds.
pub(crate) const POD_GRACE: &str = "io.kubernetes.pod.terminationGracePeriod";
pub(crate) const CONTAINER_NAME: &str = "io.kubernetes.container.name";
/// Image as the Pod's spec names it; the container is replaced when the spec names another one.
pub(crate) const CONTAINER_IMAGE: &str = "trireme.dev/image";
/// Number of times that all containers of the Pod had restarted before this one was created.
pub(crate) const ROUND: &str = "trireme.dev/round";
/// Path on the node of the container's termination message.
pub(crate) const MESSAGE_FILE: &str = "trireme.dev/termination-message";
/// `terminationMessagePolicy` of the container.
pub(crate) const MESSAGE_POLICY: &str = "io.kubernetes.container.terminationMessagePolicy";

/// Annotation: source of the Pod, `file` for a static Pod.
pub(crate) const CONFIG_SOURCE: &str = "kubernetes.io/config.source";
/// Annotation: hash of a static Pod's manifest.
pub(crate) const CONFIG_HASH: &str = "kubernetes.io/config.hash";
/// Annotation: marks a mirror Pod.
pub(crate) const CONFIG_MIRROR: &str = "kubernetes.io/config.mirror";
/// Annotation: time at which the agent first read a static Pod's manifest.
pub(crate) const CONFIG_SEEN: &str = "kubernetes.io/config.seen";
