//! Flags that select a node's network, and turn its parts off.

use anyhow::{Result, bail};
use ipnet::IpNet;
use network::{Routing, plugins};
use std::path::PathBuf;
use stdx::PerFamily;

const CNI_CONF_DIR: &str = "/etc/cni/net.d";
/// Directories of upstream's installers, of Debian and of Fedora.
const CNI_BIN_DIRS: [&str; 3] = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum PodNetwork {
    BuiltIn,
    Cni,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum PodRoutes {
    Auto,
    Tunnel,
    Off,
}

#[derive(Debug, clap::Args)]
pub(crate) struct NetworkArgs {
    /// Network that connects new Pods: built-in, or cni for the plugins of a CNI configuration.
    #[arg(long, default_value = "built-in", value_name = "NAME")]
    pod_network: PodNetwork,
    /// Directory of CNI configurations, of which the first by name counts [default: /etc/cni/net.d].
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    cni_conf_dir: Option<PathBuf>,
    /// Directories of CNI plugins [default: /opt/cni/bin,/usr/lib/cni,/usr/libexec/cni].
    #[arg(long, value_delimiter = ',', value_name = "DIR", value_parser = absolute)]
    cni_bin_dir: Vec<PathBuf>,
    /// Routes to the Pods of other nodes: auto (direct within a subnet, else a VXLAN tunnel), tunnel (always, for clouds
    /// that check source addresses), or off [default: auto; off with --pod-network cni].
    #[arg(long, value_name = "MODE")]
    pod_routes: Option<PodRoutes>,
    /// Implement Services on this node; false leaves them to another proxy.
    #[arg(long = "service-proxy", default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    pub(super) has_service_proxy: bool,
}

/// The node's service has another working directory than `init` and `join`.
fn absolute(path: &str) -> Result<PathBuf> {
    if !path.starts_with('/') {
        bail!("must be an absolute path");
    }
    Ok(path.into())
}

impl NetworkArgs {
    pub(super) fn uses_cni(&self) -> bool {
        self.pod_network == PodNetwork::Cni
    }

    fn routing(&self) -> Routing {
        match self.pod_routes.unwrap_or(if self.uses_cni() {
            PodRoutes::Off
        } else {
            PodRoutes::Auto
        }) {
            PodRoutes::Auto => Routing::Auto,
            PodRoutes::Tunnel => Routing::Tunnel,
            PodRoutes::Off => Routing::Off,
        }
    }

    /// Whether this program connects or routes Pods, and so has to masquerade their traffic.
    pub(super) fn carries_pod_traffic(&self) -> bool {
        !self.uses_cni() || self.routing() != Routing::Off
    }

    /// Rejects directories that would have no effect with this container runtime.
    pub(crate) fn check(&self, runtime: &str) -> Result<()> {
        let has_dirs = self.cni_conf_dir.is_some() || !self.cni_bin_dir.is_empty();
        if has_dirs && !self.uses_cni() {
            bail!("--cni-conf-dir and --cni-bin-dir need --pod-network cni");
        }
        if has_dirs && runtime == "cri" {
            bail!(
                "with --runtime cri the engine calls the plugins: set --cni-conf-dir and --cni-bin-dir in its configuration"
            );
        }
        Ok(())
    }

    pub(super) fn config(
        &self,
        cluster_cidr: PerFamily<IpNet>,
        service_cidr: PerFamily<IpNet>,
    ) -> agent::NetworkConfig {
        let cni = self.uses_cni().then(|| plugins::Config {
            conf_dir: self.cni_conf_dir.clone().unwrap_or_else(|| CNI_CONF_DIR.into()),
            bin_dirs: match self.cni_bin_dir.as_slice() {
                [] => CNI_BIN_DIRS.map(PathBuf::from).into(),
                given => given.to_vec(),
            },
            timeout: plugins::Config::TIMEOUT,
        });
        agent::NetworkConfig {
            cluster_cidr,
            service_cidr,
            routes_services: self.has_service_proxy,
            routing: self.routing(),
            cni,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, Command, FromArgMatches};

    #[test]
    fn cni_configurations_count_only_on_request_and_then_bring_their_own_routes() {
        for (flags, expected) in [
            ("", (false, Routing::Auto, true)),
            ("--pod-routes=off", (false, Routing::Off, true)),
            ("--pod-network=cni", (true, Routing::Off, false)),
            ("--pod-network=cni --pod-routes=tunnel", (true, Routing::Tunnel, true)),
        ] {
            let command = NetworkArgs::augment_args(Command::new("node").no_binary_name(true));
            let args =
                NetworkArgs::from_arg_matches(&command.get_matches_from(flags.split_whitespace()))
                    .unwrap();
            let config = args.config(IpNet::default().into(), IpNet::default().into());
            assert_eq!(
                (config.cni.is_some(), config.routing, args.carries_pod_traffic()),
                expected
            );
        }
    }
}
