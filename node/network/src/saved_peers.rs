//! The last known other nodes, in a file, so that an agent without a master can set their routes.

use crate::{Config, Error, Peer};
use std::net::Ipv4Addr;

const FILE: &str = "peers.json";

/// Name, address and pod ranges of a node.
type Row = (String, Ipv4Addr, Vec<String>);

/// Reads the file; `None` if it is missing or damaged.
pub(crate) fn load(config: &Config) -> Option<Vec<Peer>> {
    let bytes = std::fs::read(config.state_dir.join(FILE)).ok()?;
    let peer = |(node_name, node_ip, ranges): Row| {
        let pod_cidrs = ranges.iter().map(|range| range.parse().ok()).collect::<Option<_>>()?;
        Some(Peer { node_name, node_ip, pod_cidrs })
    };
    serde_json::from_slice::<Vec<Row>>(&bytes).ok()?.into_iter().map(peer).collect()
}

/// Replaces the file if it differs.
pub(crate) fn save(config: &Config, peers: &[Peer]) -> Result<(), Error> {
    if load(config).as_deref() == Some(peers) {
        return Ok(());
    }
    let row = |peer: &Peer| {
        (
            peer.node_name.clone(),
            peer.node_ip,
            peer.pod_cidrs.iter().map(ToString::to_string).collect(),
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
