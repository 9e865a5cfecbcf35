//! Settings shared by all machines of a cluster, stored in ConfigMap `kube-system/trireme-config` for machines that
//! join.

use anyhow::{Context, Result};
use client::Client;
use http::Method;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use stdx::PerFamily;

use super::files::Flags;
use super::ip_families::{self, IpFamilies};

/// Path of the ConfigMaps.
const CONFIG_MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
/// Name of the ConfigMap, and of the Role and RoleBinding that grant read access to it.
const NAME: &str = "trireme-config";
/// Groups with read access: joining nodes (bootstrap tokens) and nodes.
const READERS: [&str; 2] = ["system:bootstrappers", "system:nodes"];
/// Flags of the first node that are the defaults of all others, because a network needs all nodes to agree.
const NETWORK_FLAGS: [&str; 4] = ["pod-network", "pod-routes", "service-proxy", "network-policy"];

/// Settings shared by all machines of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[serde(rename_all = "kebab-case")]
#[command(next_help_heading = "Cluster")]
pub(crate) struct Settings {
    /// IP families of Pods and Services. With IPv6, the default ranges are fd00:10:244::/56 and fd00:10:96::/112
    /// [default: those of the ranges].
    #[arg(long, value_name = "FAMILY")]
    #[serde(skip)]
    ip_family: Option<IpFamilies>,
    /// CIDR range of Pod IPs; for dual stack, one of each IP family with a comma, the primary one first.
    #[arg(long, default_value = "10.244.0.0/16")]
    #[arg(default_value_if("ip_family", "dual", "10.244.0.0/16,fd00:10:244::/56"))]
    #[arg(default_value_if("ip_family", "ipv6", "fd00:10:244::/56"))]
    pub cluster_cidr: PerFamily<IpNet>,
    /// CIDR range of Service cluster IPs, with the IP families of --cluster-cidr.
    #[arg(long, default_value = "10.96.0.0/16")]
    #[arg(default_value_if("ip_family", "dual", "10.96.0.0/16,fd00:10:96::/112"))]
    #[arg(default_value_if("ip_family", "ipv6", "fd00:10:96::/112"))]
    pub service_cluster_ip_range: PerFamily<IpNet>,
    /// DNS domain of the cluster.
    #[arg(long, default_value = "cluster.local")]
    pub cluster_domain: String,
    /// Failure detection timeouts: fast, or upstream for the Kubernetes defaults.
    #[arg(long, default_value = "upstream", value_parser = ["fast", "upstream"])]
    pub profile: String,
    /// Run store, API server, scheduler, controllers and service proxy as static Pods, on all machines.
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub static_pods: bool,
    /// Addons to disable: dns, local-storage, …
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    #[serde(default)]
    pub disable: Vec<String>,
    /// Unused addresses of the nodes' network for Services of type LoadBalancer: addresses, ranges FIRST-LAST and
    /// CIDRs, with commas [default: such Services get the nodes' addresses].
    #[arg(long, value_name = "LIST")]
    #[serde(skip)]
    pub load_balancer_pool: Option<cloud::metal::Pool>,
    /// First values of the settings that can change.
    #[arg(skip)]
    #[serde(skip)]
    pub changeable: crate::settings::stored::Values,
    #[arg(skip)]
    #[serde(default, skip_serializing_if = "Flags::is_empty")]
    node_network: Flags,
    #[command(flatten)]
    #[serde(flatten)]
    pub cloud: crate::cloud_provider::CloudProvider,
}

impl Settings {
    /// Checks the ranges of a new cluster, and the address of its first master.
    pub(crate) fn check_families(&self, master: std::net::IpAddr) -> Result<()> {
        ip_families::check_ranges(
            self.ip_family,
            self.cluster_cidr,
            self.service_cluster_ip_range,
        )?;
        ip_families::check_address(master, self.service_cluster_ip_range)
    }

    pub(super) fn with_network_of(&self, first_node: &Flags) -> Self {
        Self { node_network: only_network(first_node), ..self.clone() }
    }

    /// Flags that select the network of a joining node.
    pub(super) fn node_network(&self) -> Flags {
        only_network(&self.node_network)
    }

    /// Flags of `trireme server`.
    pub(super) fn server_flags(&self) -> Value {
        let mut flags = self.node_flags();
        let issuer = format!("https://kubernetes.default.svc.{}", self.cluster_domain);
        flags["service-account-issuer"] = json!(issuer);
        flags["disable"] = json!(self.disable);
        self.cloud.add_server_flags(&mut flags);
        flags
    }

    /// Flags of `trireme node`.
    pub(super) fn node_flags(&self) -> Value {
        json!({
            "cluster-cidr": self.cluster_cidr.to_string(),
            "service-cluster-ip-range": self.service_cluster_ip_range.to_string(),
            "cluster-domain": self.cluster_domain,
            "profile": self.profile,
        })
    }

    /// Stores the settings in the cluster for machines that join.
    pub(crate) async fn publish(&self, client: &Client) -> Result<()> {
        self.changeable.clone().for_new_cluster().write(client).await?;
        if let Some(pool) = &self.load_balancer_pool {
            match client.create(&cloud::metal::config_map(pool)).await {
                Err(error) if error.is_already_exists() => {}
                created => drop(created.context("publishing --load-balancer-pool")?),
            }
        }
        let rules = json!([{"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [NAME],
            "verbs": ["get"]}]);
        let subject = |group: &&str| json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": group});
        let subjects: Vec<Value> = READERS.iter().map(subject).collect();
        let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": NAME});
        let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system";
        let text = serde_json::to_string(self)?;
        for (collection, mut object) in [
            (CONFIG_MAPS.to_owned(), json!({"data": {"cluster.json": text}})),
            (format!("{rbac}/roles"), json!({"rules": rules})),
            (format!("{rbac}/rolebindings"), json!({"roleRef": role, "subjects": subjects})),
        ] {
            object["metadata"] = json!({"name": NAME});
            match client.request(Method::POST, &collection, Some(&object)).await {
                Err(error) if error.is_already_exists() => {}
                created => drop(created.context("publishing the cluster's settings")?),
            }
        }
        Ok(())
    }

    /// Reads the settings from the cluster.
    pub(crate) async fn read(client: &Client) -> Result<Self> {
        let path = format!("{CONFIG_MAPS}/{NAME}");
        let map = client.request(Method::GET, &path, None).await;
        let map = map.context("reading the cluster's settings")?;
        let text = map["data"]["cluster.json"].as_str().unwrap_or_default();
        serde_json::from_str(text).with_context(|| format!("ConfigMap kube-system/{NAME}"))
    }
}

fn only_network(flags: &Flags) -> Flags {
    flags.clone().into_iter().filter(|(name, _)| NETWORK_FLAGS.contains(&name.as_str())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joining_master_has_a_cloud_provider_only_if_its_cluster_has_one() {
        let mut stored = json!({"cluster-cidr": "10.244.0.0/16", "service-cluster-ip-range": "10.96.0.0/16",
            "cluster-domain": "cluster.local", "profile": "upstream"});
        let flags = |stored: &Value| Settings::deserialize(stored).unwrap().server_flags();
        assert_eq!(flags(&stored).get("cloud-provider"), None);
        stored["cloud-provider"] = json!("metal");
        assert_eq!(flags(&stored)["cloud-provider"], "metal");
    }
}
