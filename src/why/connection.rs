//! `trireme why --from --to`: applies the stored network policies to a connection.

use anyhow::{Context, Result, ensure};
use client::selector::Labels;
use client::{Client, ListOptions};
use k8s_openapi::api::core::v1::{Namespace, Pod};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use policy::{Connection, Decision, Direction, Endpoint, Party, Policy, Protocol};
use serde::Serialize;
use serde_json::json;
use std::net::{IpAddr, SocketAddr};
use stdx::HasFamily;

use crate::terminal::{self, Output};

#[derive(Debug, clap::Args)]
pub(super) struct Question {
    /// Source: a Pod as NAME or NAMESPACE/NAME, or an IP address.
    #[arg(long, value_name = "POD", required = false, requires = "to")]
    from: String,
    /// Destination: a Pod or an IP address, and the number or name of a port.
    #[arg(long, value_name = "POD:PORT", required = false, requires = "from")]
    to: String,
    /// Transport protocol.
    #[arg(long, default_value = "TCP", value_parser = ["TCP", "UDP", "SCTP"], ignore_case = true)]
    protocol: String,
}

/// One end of the connection.
#[derive(Default)]
struct End {
    name: String,
    addresses: Vec<IpAddr>,
    /// Missing for other addresses than those of the Pod network.
    pod: Option<Endpoint>,
    node_addresses: Vec<IpAddr>,
    namespace_labels: Labels,
    policies: Vec<Policy>,
}

/// Result for one direction.
#[derive(Serialize)]
struct Side {
    allowed: bool,
    /// Policies that allow the connection; if it is denied, those that isolate the Pod.
    policies: Vec<String>,
    reason: String,
}

impl Question {
    /// Prints the answer for each IP family that both ends have.
    pub(super) async fn answer(
        &self,
        client: &Client,
        namespace: &str,
        output: Output,
    ) -> Result<()> {
        let (to, port) = self.to.rsplit_once(':').context("--to needs a port, as in web:8080")?;
        let (from, to) = tokio::try_join!(
            End::read(client, namespace, &self.from),
            End::read(client, namespace, to)
        )?;
        let name = self.protocol.to_uppercase();
        let protocol = Protocol::parse(Some(&name)).context("unknown protocol")?;
        let number = port.parse::<u16>().ok().filter(|port| *port > 0);
        let port = number.or_else(|| to.pod.as_ref()?.port(port, protocol)).with_context(|| {
            format!(
                "{port:?} is neither a number from 1 to 65535 nor the name of a {name} port of {}",
                to.name
            )
        })?;
        let mut answers = Vec::new();
        for &source in &from.addresses {
            let Some(&target) = to.addresses.iter().find(|one| one.family() == source.family())
            else {
                continue;
            };
            let connection =
                Connection { from: from.party(source), to: to.party(target), protocol, port };
            let (egress, ingress) = (
                from.side(&connection, Direction::Egress),
                to.side(&connection, Direction::Ingress),
            );
            let allowed = egress.allowed && ingress.allowed;
            if output == Output::Text {
                let (word, target) =
                    (if allowed { "allowed" } else { "denied" }, SocketAddr::new(target, port));
                terminal::line(format!("{word}: {name} from {source} to {target}"));
                terminal::line(format!("  egress of {}: {}", from.name, egress.reason));
                terminal::line(format!("  ingress of {}: {}", to.name, ingress.reason));
            }
            answers.push(json!({"allowed": allowed, "from": source, "to": target, "protocol": name, "port": port,
                "egress": egress, "ingress": ingress}));
        }
        ensure!(!answers.is_empty(), "{} and {} have no IP family in common", from.name, to.name);
        if output == Output::Json {
            terminal::line(format!("{:#}", json!({"connections": answers})));
        }
        Ok(())
    }
}

impl End {
    async fn read(client: &Client, namespace: &str, text: &str) -> Result<Self> {
        if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            let pods = client.list::<Pod>("", &ListOptions::default()).await;
            let mut pods =
                pods.with_context(|| format!("looking for the pod with {address}"))?.items;
            pods.retain(|pod| Endpoint::of(pod).addresses.contains(&address));
            let end = match &pods[..] {
                [only] => Self::of_pod(client, only).await?,
                _ => Self { name: address.to_string(), ..Self::default() },
            };
            return Ok(Self { addresses: vec![address], ..end });
        }
        let (namespace, name) = text.split_once('/').unwrap_or((namespace, text));
        ensure!(
            !namespace.is_empty() && !name.is_empty(),
            "{text:?} is not NAME or NAMESPACE/NAME of a pod"
        );
        let pod = client
            .get::<Pod>(namespace, name)
            .await
            .with_context(|| format!("pod {namespace}/{name}"))?;
        Self::of_pod(client, &pod).await
    }

    async fn of_pod(client: &Client, pod: &Pod) -> Result<Self> {
        let endpoint = Endpoint::of(pod);
        let name = format!("{}/{}", endpoint.namespace, endpoint.name);
        let of_node = pod.status.iter().flat_map(|status| status.host_ips.iter().flatten());
        let node_addresses: Vec<IpAddr> = of_node.filter_map(|one| one.ip.parse().ok()).collect();
        let is_on_host = pod.spec.as_ref().is_some_and(|spec| spec.host_network == Some(true));
        let addresses = if is_on_host { &node_addresses } else { &endpoint.addresses }.clone();
        ensure!(
            !addresses.is_empty(),
            "pod {name} has no address: it has not started, or it has ended"
        );
        let namespace = client.get::<Namespace>("", &endpoint.namespace).await?;
        let policies =
            client.list::<NetworkPolicy>(&endpoint.namespace, &ListOptions::default()).await?;
        Ok(Self {
            name,
            addresses,
            pod: (!is_on_host).then_some(endpoint),
            node_addresses,
            namespace_labels: namespace.metadata.labels.unwrap_or_default(),
            policies: policies.items.into_iter().map(Policy::from).collect(),
        })
    }

    fn party(&self, address: IpAddr) -> Party<'_> {
        Party { address, pod: self.pod.as_ref(), namespace_labels: Some(&self.namespace_labels) }
    }

    fn side(&self, connection: &Connection, direction: Direction) -> Side {
        let open = |reason: &str| Side {
            allowed: true,
            policies: Vec::new(),
            reason: format!("allowed, {reason}"),
        };
        if self.pod.is_none() {
            return open("policies apply only to pods on the pod network");
        }
        if direction == Direction::Ingress && self.node_addresses.contains(&connection.from.address)
        {
            return open("a node can always reach its pods");
        }
        let name = |policy: &Policy| format!("{}/{}", policy.namespace(), policy.name());
        match policy::decide(&self.policies, connection, direction) {
            Decision::NotIsolated => open("no policy isolates it"),
            Decision::SamePod => open("a pod can always reach itself"),
            Decision::Allowed(rules) => {
                let places = rules
                    .iter()
                    .map(|(one, at)| format!("{} (spec.{}[{at}])", name(one), direction.name()));
                let reason = format!("allowed by {}", Vec::from_iter(places).join(", "));
                Side {
                    allowed: true,
                    policies: rules.iter().map(|(one, _)| name(one)).collect(),
                    reason,
                }
            }
            Decision::Denied(isolating) => {
                let policies = Vec::from_iter(isolating.into_iter().map(name));
                Side {
                    allowed: false,
                    reason: format!("denied, no rule matches in {}", policies.join(", ")),
                    policies,
                }
            }
        }
    }
}
