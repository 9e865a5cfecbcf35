//! The last known other nodes, in a file, so that an agent without a master can set their routes.

use crate::{Config, Error, Peer};
use std::net::IpAddr;

const FILE: &str = "peers.json";

/// Name, address and pod ranges of a node, and whether it needs the tunnel.
#[derive(serde::Serialize, serde::Deserialize)]
struct Row(
    String,
    IpAddr,
    Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")] bool,
);

/// Reads the file; `None` if it is missing or damaged.
pub(crate) fn load(config: &Config) -> Option<Vec<Peer>> {
    let bytes = std::fs::read(config.state_dir.join(FILE)).ok()?;
    let peer = |Row(node_name, node_ip, ranges, needs_tunnel)| {
        let pod_cidrs = ranges.iter().map(|range| range.parse().ok()).collect::<Option<_>>()?;
        Some(Peer { node_name, node_ip, pod_cidrs, needs_tunnel })
    };
    serde_json::from_slice::<Vec<Row>>(&bytes).ok()?.into_iter().map(peer).collect()
}

/// Replaces the file if it differs.
pub(crate) fn save(config: &Config, peers: &[Peer]) -> Result<(), Error> {
    if load(config).as_deref() == Some(peers) {
        return Ok(());
    }
    let row = |peer: &Peer| {
        Row(
            peer.node_name.clone(),
            peer.node_ip,
            peer.pod_cidrs.iter().map(ToString::to_string).collect(),
            peer.needs_tunnel,
        )
    };
    let rows: Vec<Row> = peers.iter().map(row).collect();
    let bytes = serde_json::to_vec(&rows).expect("strings and addresses");
    let path = config.state_dir.join(FILE);
    stdx::file::replace_unsynced(&path, &bytes, 0o600).map_err(|error| {
        // An outdated file would remove the routes to newer nodes.
        let _ = std::fs::remove_file(&path);
        Error::io("write", &path)(error)
    })
}
