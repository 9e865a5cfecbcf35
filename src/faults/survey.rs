//! Hosts, roles and addresses of a cluster, as its masters report them.

use anyhow::{Context, Result};
use client::{Client, ListOptions};
use drill::faults::Cut;
use drill::target::{Fault, FaultKind, Host, Role, Topology};
use ipnet::IpNet;
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::machine::ports::{API_PORT, CLIENT_PORT, PEER_PORT};
use crate::machine::setup::is_ready;
use crate::settings::stored;
use crate::status::masters;
use crate::target_cluster::TargetCluster;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
const LEASES: [(Role, &str); 2] =
    [(Role::Scheduler, "kube-scheduler"), (Role::Controllers, "kube-controller-manager")];
const READ_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Survey {
    pub topology: Topology,
    /// Servers of the masters, with the name of their host.
    servers: Vec<(String, SocketAddr)>,
    nodes: Vec<Node>,
    virtual_address: Option<IpAddr>,
}

impl Survey {
    pub(crate) async fn of(target: &TargetCluster) -> Result<Self> {
        let mut survey = Self::default();
        for (state, master) in masters::states(target).await?.into_iter().zip(&target.masters) {
            survey
                .topology
                .roles
                .extend(state.is_leader.then(|| (Role::StoreLeader, master.name.clone())));
            let host = survey.host(&master.name);
            (host.is_voter, host.is_healthy) = (!master.is_learner, state.is_healthy);
            host.api_url = Some(master.api_url.clone());
            let address = |url: &str| {
                url.trim_start_matches("https://").trim_end_matches('/').parse::<SocketAddr>().ok()
            };
            let (api, store) = (address(&master.api_url), address(&master.client_url));
            let all = [api, store, store.map(|store| SocketAddr::new(store.ip(), PEER_PORT))];
            survey
                .servers
                .extend(all.into_iter().flatten().map(|server| (master.name.clone(), server)));
        }
        let healthy = survey.spared_servers(&[]);
        anyhow::ensure!(
            !healthy.is_empty(),
            "no master has a quorum and is ready; see: trireme status"
        );
        let config =
            client::Config { servers: Vec::new(), ..client::kubeconfig::load(&target.kubeconfig)? };
        let client = drill::faults::installed::client_with(&config, &healthy)?;
        tokio::time::timeout(READ_TIMEOUT, survey.read(&client))
            .await
            .context("reading Nodes and Leases")??;
        Ok(survey)
    }

    /// Finds or adds a host.
    fn host(&mut self, name: &str) -> &mut Host {
        let hosts = &mut self.topology.hosts;
        let at = hosts.iter().position(|host| host.name == name).unwrap_or_else(|| {
            hosts.push(Host {
                name: name.to_owned(),
                is_healthy: true,
                faults: FaultKind::ALL.into(),
                ..Host::default()
            });
            hosts.len() - 1
        });
        &mut hosts[at]
    }

    async fn read(&mut self, client: &Client) -> Result<()> {
        let nodes =
            client.list::<Node>("", &ListOptions::default()).await.context("listing Nodes")?.items;
        for node in &nodes {
            let host = self.host(node.metadata.name.as_deref().unwrap_or_default());
            host.is_node = true;
            host.is_healthy &= is_ready(node);
            host.zone =
                node.metadata.labels.as_ref().and_then(|labels| labels.get(ZONE_LABEL).cloned());
        }
        self.nodes = nodes;
        for (role, name) in LEASES {
            let lease = client.find::<Lease>("kube-system", name).await.context(name)?;
            let holder = lease.and_then(|lease| lease.spec?.holder_identity).unwrap_or_default();
            self.topology
                .roles
                .extend(holder.rsplit_once('_').map(|(host, _)| (role, host.to_owned())));
        }
        self.virtual_address = stored::read(client).await?.virtual_address();
        self.topology
            .roles
            .extend(crate::api_address::holder(client).await?.map(|host| (Role::Address, host)));
        Ok(())
    }

    /// URLs of the healthy API servers of all but some hosts.
    pub(crate) fn spared_servers(&self, hosts: &[String]) -> Vec<String> {
        let spared = self
            .topology
            .hosts
            .iter()
            .filter(|host| host.is_healthy && !hosts.contains(&host.name));
        spared.filter_map(|host| host.api_url.clone()).collect()
    }

    /// The partition between the hosts of a fault and all others.
    pub(crate) fn cut(&self, fault: &Fault) -> Cut {
        let mut cut = Cut {
            is_one_way: fault.kind == FaultKind::OneWayCut,
            frame_mark: Some(announcer::FRAME_MARK),
            ..Cut::default()
        };
        for (host, server) in &self.servers {
            cut.servers.insert(*server);
            cut.hosts.extend(fault.hosts.contains(host).then_some(server.ip()));
        }
        if let Some(ip) = self.virtual_address {
            cut.servers.extend([API_PORT, CLIENT_PORT].map(|port| SocketAddr::new(ip, port)));
        }
        for node in self
            .nodes
            .iter()
            .filter(|node| node.metadata.name.iter().any(|name| fault.hosts.contains(name)))
        {
            let status = node.status.clone().unwrap_or_default();
            let port = status
                .daemon_endpoints
                .and_then(|all| u16::try_from(all.kubelet_endpoint?.port).ok());
            for ip in status.addresses.iter().flatten().filter_map(|one| one.address.parse().ok()) {
                cut.hosts.insert(ip);
                cut.servers.extend(port.map(|port| SocketAddr::new(ip, port)));
            }
            let ranges = node.spec.iter().flat_map(|spec| spec.pod_cidrs.iter().flatten());
            let ranges = ranges.filter_map(|range| range.parse::<IpNet>().ok());
            cut.pods.extend(ranges.map(|range| (range.addr(), range.prefix_len())));
        }
        cut
    }
}
