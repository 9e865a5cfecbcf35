//! Network policies of a node: their flag, and their link with the agent.

use anyhow::{Context, Result};
use client::Client;
use futures::future::BoxFuture;
use k8s_openapi::api::core::v1::Pod;
use policy::{LocalPods, PodNetwork, Start};
use std::collections::HashSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use stdx::Shutdown;
use tokio::task::JoinHandle;

#[derive(Debug, clap::Args)]
pub(super) struct NetworkPolicyArgs {
    /// Enforce NetworkPolicies and check the source addresses of Pods; false removes the rules.
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    network_policy: bool,
}

impl NetworkPolicyArgs {
    /// Starts the enforcement and returns its handle for the agent, or removes what an earlier process has left.
    pub(super) fn start(
        &self,
        client: &Client,
        root: &Path,
        is_built_in_network: bool,
        shutdown: &Shutdown,
        tasks: &mut Vec<JoinHandle<Result<()>>>,
    ) -> Result<Option<Arc<dyn agent::NetworkPolicies>>> {
        let state_file = root.join("network-policies.json");
        if !self.network_policy {
            // A machine without nftables can run with this flag.
            if let Err(error) = policy::cleanup() {
                tracing::warn!(
                    error = stdx::chain(&error),
                    "rules of network policies not removed"
                );
            }
            if state_file.exists() {
                std::fs::remove_file(&state_file)
                    .with_context(|| format!("removing {}", state_file.display()))?;
            }
            return Ok(None);
        }
        let network = is_built_in_network.then_some(PodNetwork {
            interface_prefix: network::INTERFACE_PREFIX,
            tunnel_port: network::TUNNEL_PORT,
        });
        let pods = LocalPods::new(client.clone());
        let running =
            policy::run(policy::Config { network, state_file }, pods.clone(), shutdown.clone());
        tasks.push(stdx::task::spawn("policy", async {
            running.await.context("network policies stopped")
        }));
        Ok(Some(Arc::new(Link(pods))))
    }
}

/// Passes Pods from the agent to the policies, which don't know each other.
struct Link(LocalPods);

impl agent::NetworkPolicies for Link {
    fn set(&self, pod: &Pod, ips: &[IpAddr]) {
        self.0.set(pod, ips);
    }

    fn enforce<'a>(&'a self, pod: agent::StartingPod<'a>) -> BoxFuture<'a, Result<(), String>> {
        let start = match (pod.is_static, pod.has_run) {
            (true, _) => Start::Static,
            (false, true) => Start::Repeated,
            (false, false) => Start::First,
        };
        Box::pin(async move {
            self.0.enforced(pod.pod, pod.ips, start).await.map_err(|error| stdx::chain(&error))
        })
    }

    fn needs_status(&self) -> bool {
        self.0.has_policies()
    }

    fn remove(&self, uid: &str) {
        self.0.remove(uid);
    }

    fn complete(&self, uids: HashSet<String>) {
        self.0.complete(uids);
    }

    fn denial_log(&self) -> Option<u16> {
        Some(policy::LOG_GROUP)
    }

    fn isolating(&self, address: IpAddr, direction: flows::Direction) -> Vec<String> {
        let direction = match direction {
            flows::Direction::Ingress => policy::Direction::Ingress,
            flows::Direction::Egress => policy::Direction::Egress,
        };
        self.0.isolating(address, direction)
    }
}
