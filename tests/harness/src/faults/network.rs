//! A network namespace for each member, connected by a bridge. Traffic between two of them can be
//! dropped in one direction or both; the test itself always reaches all of them.

use anyhow::Result;
use drill::faults::Cut;
use drill::target::MAX_DURATION;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::{PREFIX, is_alive, run, wait_gone};

const PEER_PORT: u16 = 2380;

/// Network namespaces and their bridge; dropping it removes them.
#[derive(Debug)]
pub struct Network {
    process: u32,
    hosts: usize,
}

impl Network {
    /// Creates a namespace for each host.
    pub async fn new(hosts: usize) -> Result<Self> {
        let network = Self { process: std::process::id(), hosts };
        let bridge = network.bridge();
        let gateway = format!("{}/24", network.address(0));
        run("ip", &["link", "add", &bridge, "type", "bridge"]).await?;
        run("ip", &["address", "add", &gateway, "dev", &bridge]).await?;
        run("ip", &["link", "set", &bridge, "up"]).await?;
        for at in 0..hosts {
            network.plug(at, &bridge).await?;
        }
        Ok(network)
    }

    async fn plug(&self, at: usize, bridge: &str) -> Result<()> {
        let host = self.host(at);
        let cable = format!("{bridge}m{at}");
        let address = format!("{}/24", self.address(at + 1));
        run("ip", &["netns", "add", &host]).await?;
        let inside = ["peer", "name", "eth0", "netns", &host];
        let outside = ["link", "add", &cable, "type", "veth"];
        run("ip", &[&outside[..], &inside[..]].concat()).await?;
        run("ip", &["link", "set", &cable, "master", bridge, "up"]).await?;
        run("ip", &["-n", &host, "address", "add", &address, "dev", "eth0"]).await?;
        run("ip", &["-n", &host, "link", "set", "eth0", "up"]).await?;
        run("ip", &["-n", &host, "link", "set", "lo", "up"]).await
    }

    fn bridge(&self) -> String {
        format!("{}{}", short_prefix(), self.process)
    }

    fn host(&self, at: usize) -> String {
        format!("{PREFIX}{}-{at}", self.process)
    }

    /// Address in 198.18.0.0/15, which is reserved for benchmarks and never routed.
    fn address(&self, number: usize) -> String {
        format!("198.18.{}.{}", self.process % 256, number + 1)
    }

    /// IP address of a host.
    pub fn ip(&self, at: usize) -> String {
        self.address(at + 1)
    }

    /// Command prefix that runs a program on a host.
    pub(crate) fn launcher(&self, at: usize) -> Vec<String> {
        vec!["nsenter".to_owned(), format!("--net={}", self.netns(at).display())]
    }

    fn netns(&self, at: usize) -> PathBuf {
        Path::new("/run/netns").join(self.host(at))
    }

    /// Drops the packets between a member and some others; if one-way, only those that arrive at it.
    pub async fn cut(&self, at: usize, from: &[usize], is_one_way: bool) -> Result<()> {
        let mut cut = Cut { is_one_way, ..Cut::default() };
        for host in 0..self.hosts {
            let ip = self.ip(host).parse()?;
            cut.servers.insert(SocketAddr::new(ip, PEER_PORT));
            cut.hosts.extend((!from.contains(&host)).then_some(ip));
        }
        Ok(network::netns::enter(&self.netns(at), move || cut.start(MAX_DURATION)).await??)
    }

    /// Ends the cut of a host.
    pub async fn heal(&self, at: usize) -> Result<()> {
        Ok(network::netns::enter(&self.netns(at), Cut::end).await??)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for at in 0..self.hosts {
            wait_gone("ip", &["netns", "delete", &self.host(at)]);
        }
        wait_gone("ip", &["link", "delete", &self.bridge()]);
    }
}

/// Prefix that fits into interface names, which are short.
fn short_prefix() -> &'static str {
    "tf"
}

/// Removes namespaces of killed test processes.
pub(super) fn remove_leftovers() -> Result<()> {
    let Ok(hosts) = std::fs::read_dir("/run/netns") else { return Ok(()) };
    for host in hosts {
        let name = host?.file_name().to_string_lossy().into_owned();
        let Some((process, _)) = name.strip_prefix(PREFIX).and_then(|rest| rest.split_once('-'))
        else {
            continue;
        };
        if !is_alive(process) {
            wait_gone("ip", &["netns", "delete", &name]);
            wait_gone("ip", &["link", "delete", &format!("{}{process}", short_prefix())]);
        }
    }
    Ok(())
}
