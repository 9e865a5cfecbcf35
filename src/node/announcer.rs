//! Start of the node's announcer, for the addresses of load balancers.

use cloud::metal::announce;
use std::{net::IpAddr, path::Path};

/// Starts the announcer, which is idle until the provider `metal` gives a Service an address from its pool.
pub(super) fn spawn(
    name: &str,
    node_ip: IpAddr,
    root_dir: &Path,
    informers: &client::Informers,
    shutdown: &stdx::Shutdown,
) -> tokio::task::JoinHandle<anyhow::Result<()>> {
    let state_file = root_dir.join("announced-addresses.json");
    let config = announce::Config { node_name: name.to_owned(), node_ip, state_file };
    let announcer = announce::run(config, informers.clone(), shutdown.clone());
    stdx::task::spawn("announcer", futures::FutureExt::map(announcer, Ok))
}
