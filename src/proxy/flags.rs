//! Flags of the service proxy, for `trireme node` and `trireme proxy`.

use crate::store::duration;
use anyhow::{Context, Result};
use ipnet::IpNet;
use std::net::SocketAddr;
use std::time::Duration;

const HEALTHZ_PORT: u16 = 10256;
const METRICS_PORT: u16 = 10249;

// Names and defaults are kube-proxy's.
#[derive(Debug, clap::Args)]
pub(crate) struct ProxyArgs {
    /// Address of the service proxy's /healthz, which load balancers check; empty for none.
    #[arg(long, value_name = "IP:PORT", default_value = "0.0.0.0:10256",
        value_parser = |text: &str| bind_address(text, HEALTHZ_PORT))]
    healthz_bind_address: BindAddress,
    /// Address of the service proxy's /metrics; empty for none.
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:10249",
        value_parser = |text: &str| bind_address(text, METRICS_PORT))]
    metrics_bind_address: BindAddress,
    /// Ranges of the node's addresses that have node ports, or `primary` for --node-ip [default: all but loopback].
    #[arg(long, value_delimiter = ',', value_name = "CIDR", value_parser = node_port_range)]
    nodeport_addresses: Vec<NodePortRange>,
    /// Tracked connections per CPU core; 0 leaves the machine's limit as it is. The limit is never lowered.
    #[arg(long, default_value_t = 32_768, value_name = "NUMBER")]
    conntrack_max_per_core: u32,
    /// Lowest limit of tracked connections, unless --conntrack-max-per-core is 0.
    #[arg(long, default_value_t = 131_072, value_name = "NUMBER")]
    conntrack_min: u32,
    /// Time for which an idle TCP connection is tracked; 0 leaves the kernel's setting.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = duration::parse)]
    conntrack_tcp_timeout_established: Duration,
    /// Time for which a half-closed TCP connection is tracked; 0 leaves the kernel's setting.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::parse)]
    conntrack_tcp_timeout_close_wait: Duration,
    /// Track TCP segments outside the window as valid.
    #[arg(long, default_value_t = false, action = clap::ArgAction::Set, value_name = "BOOL",
        num_args = 0..=1, default_missing_value = "true")]
    conntrack_tcp_be_liberal: bool,
    /// Time for which a UDP flow without a reply is tracked; 0 leaves the kernel's setting.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    conntrack_udp_timeout: Duration,
    /// Time for which an idle UDP flow with replies is tracked; 0 leaves the kernel's setting.
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    conntrack_udp_timeout_stream: Duration,
}

#[derive(Clone, Debug)]
struct BindAddress(Option<SocketAddr>);

fn bind_address(text: &str, default_port: u16) -> Result<BindAddress> {
    let parse =
        || text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, default_port)));
    let address = (!text.is_empty()).then(parse).transpose();
    address.map(BindAddress).context("expected an IP address with an optional port")
}

#[derive(Clone, Debug)]
enum NodePortRange {
    Primary,
    Range(IpNet),
}

fn node_port_range(text: &str) -> Result<NodePortRange> {
    match text {
        "primary" => Ok(NodePortRange::Primary),
        _ => text
            .parse()
            .map(NodePortRange::Range)
            .context("expected a range such as 192.0.2.0/24, or primary"),
    }
}

impl ProxyArgs {
    pub(crate) fn apply(&self, config: proxy::Config) -> proxy::Config {
        let ranges = self.nodeport_addresses.iter().flat_map(|range| match range {
            NodePortRange::Primary => config.node_ip.iter().map(IpNet::from).collect(),
            NodePortRange::Range(range) => vec![*range],
        });
        proxy::Config {
            node_port_addresses: ranges.collect(),
            healthz_address: self.healthz_bind_address.0,
            metrics_address: self.metrics_bind_address.0,
            conntrack: proxy::Conntrack {
                max_per_core: self.conntrack_max_per_core,
                min: self.conntrack_min,
                tcp_established_timeout: self.conntrack_tcp_timeout_established,
                tcp_close_wait_timeout: self.conntrack_tcp_timeout_close_wait,
                tcp_be_liberal: self.conntrack_tcp_be_liberal,
                udp_timeout: self.conntrack_udp_timeout,
                udp_stream_timeout: self.conntrack_udp_timeout_stream,
            },
            ..config
        }
    }
}
