//! The agent's part of a network of CNI plugins: its readiness, and the arguments of a Pod.

use super::host_port;
use crate::ctx::Ctx;
use crate::error::{Error, Result};
use api::quantity::Quantity;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Map, Value, json};
use stdx::PerFamily;

/// Bits per second that upstream's `pkg/util/bandwidth` accepts.
const BANDWIDTHS: std::ops::RangeInclusive<i64> = 1_000..=1_000_000_000_000_000;

/// The reason why the plugins can't connect Pods, worded like the kubelet's. An engine reports on its own plugins.
pub(crate) async fn not_ready(ctx: &Ctx) -> Option<String> {
    ctx.config.cni().filter(|_| !ctx.runtime.features().owns_network)?;
    let error = ctx.cni.check_ready().await.err()?;
    Some(format!(
        "container runtime network not ready: NetworkReady=false reason:NetworkPluginNotReady \
         message:Network plugin returns error: {error}"
    ))
}

/// Arguments of the capabilities in CNI's `CONVENTIONS.md`, and of containerd's for annotations.
pub(super) fn capabilities(pod: &Pod, pod_cidr: PerFamily<IpNet>) -> Result<Map<String, Value>> {
    let annotations = pod.metadata.annotations.clone().unwrap_or_default();
    let mut bandwidth = Map::new();
    for direction in ["ingress", "egress"] {
        let name = format!("kubernetes.io/{direction}-bandwidth");
        let Some(text) = annotations.get(&name) else { continue };
        let rate = text.parse::<Quantity>().map_or(0, Quantity::value);
        if !BANDWIDTHS.contains(&rate) {
            return Err(Error::Pod(format!(
                "annotation {name} must be from 1k to 1P, not {text:?}"
            )));
        }
        bandwidth.insert(format!("{direction}Rate"), json!(rate));
        // As containerd: annotations have no burst, and the plugin needs one.
        bandwidth.insert(format!("{direction}Burst"), json!(u32::MAX));
    }
    let ports = host_port::mappings(pod).into_iter().map(|port| {
        json!({
            "hostPort": port.host_port, "containerPort": port.container_port, "protocol": port.protocol.to_lowercase(),
            "hostIP": port.host_ip.map(|ip| ip.to_string()).unwrap_or_default(),
        })
    });
    let mut all = Map::new();
    all.insert("portMappings".into(), ports.collect());
    all.insert(
        "ipRanges".into(),
        pod_cidr.iter().map(|range| json!([{"subnet": range.to_string()}])).collect(),
    );
    all.insert("io.kubernetes.cri.pod-annotations".into(), json!(annotations));
    if !bandwidth.is_empty() {
        all.insert("bandwidth".into(), bandwidth.into());
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bandwidth_annotations_are_bits_per_second_within_limits() {
        let of = |rate: &str| {
            let pod =
                json!({"metadata": {"annotations": {"kubernetes.io/egress-bandwidth": rate}}});
            capabilities(&serde_json::from_value(pod).unwrap(), "10.1.0.0/24".parse().unwrap())
        };
        assert_eq!(
            of("2M").unwrap()["bandwidth"],
            json!({"egressRate": 2_000_000, "egressBurst": u32::MAX})
        );
        for invalid in ["1", "fast", "2P"] {
            assert!(of(invalid).unwrap_err().text().contains("from 1k to 1P"));
        }
    }
}
