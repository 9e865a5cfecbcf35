//! The agent's side of network policies: no container starts in a sandbox before the Pod's rules are in place.

use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use std::collections::HashSet;
use std::net::IpAddr;

/// A Pod whose sandbox is about to get its first container.
pub struct StartingPod<'a> {
    pub pod: &'a Pod,
    pub ips: &'a [IpAddr],
    pub is_static: bool,
    /// Whether it had containers in an earlier sandbox.
    pub has_run: bool,
}

/// Enforces network policies for the Pods that have addresses of their own.
pub trait NetworkPolicies: Send + Sync + 'static {
    /// Adds a Pod of an earlier agent, or updates its labels.
    fn set(&self, pod: &Pod, ips: &[IpAddr]);

    /// Adds a Pod and waits for its rules, for a limited time. The error is a message for its status.
    fn enforce<'a>(&'a self, pod: StartingPod<'a>) -> BoxFuture<'a, Result<(), String>>;

    /// Whether [`Self::enforce`] waits for the Pod's addresses in its status.
    fn needs_status(&self) -> bool;

    /// Removes a Pod that is disconnected.
    fn remove(&self, uid: &str);

    /// Declares that all Pods are set. Of the others of an earlier agent, only these may still run.
    fn complete(&self, uids: HashSet<String>);

    /// The nflog group to which the rules copy denied packets.
    fn denial_log(&self) -> Option<u16> {
        None
    }

    /// Names of the policies that isolate the Pod with an address. May block.
    fn isolating(&self, _address: IpAddr, _direction: flows::Direction) -> Vec<String> {
        Vec::new()
    }
}
