//! Any Kubernetes or etcd as a target: a file names its hosts, and the shell commands for their faults.

mod shell;

use crate::checks::leaders::LEASES;
use crate::error::{Error, Result, within};
use crate::target::{Fault, FaultKind, Host, Role, Target, TargetError, Topology};
use crate::{masters::client_at, observer::is_ready, probes::API_TIMEOUT};
use async_trait::async_trait;
use client::{Client, ListOptions};
use futures::future::join_all;
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node};
use proto::etcdserverpb::{
    Member, MemberListRequest, RangeRequest, StatusRequest, cluster_client::ClusterClient,
    kv_client::KvClient, maintenance_client::MaintenanceClient,
};
use serde::Deserialize;
use shell::{FaultCommands, Running};
use std::{collections::BTreeMap, time::Instant};
use tonic::transport::Channel;

/// Content of the file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Commands {
    #[serde(default)]
    hosts: BTreeMap<String, HostEntry>,
    faults: BTreeMap<FaultKind, FaultCommands>,
    /// Commands that print the host of a role, where the cluster doesn't tell.
    #[serde(default)]
    roles: BTreeMap<Role, String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct HostEntry {
    api: Option<String>,
    zone: Option<String>,
}

impl Commands {
    pub fn parse(yaml: &str) -> Result<Self> {
        let file: Self =
            serde_yaml_ng::from_str(yaml).map_err(|error| Error::Refused(error.to_string()))?;
        match file
            .faults
            .iter()
            .find(|(kind, commands)| **kind != FaultKind::Restart && commands.end.is_none())
        {
            Some((kind, _)) => Err(Error::Refused(format!("faults.{kind}: missing field `end`"))),
            None => Ok(file),
        }
    }
}

pub struct CommandTarget {
    file: Commands,
    kubernetes: Option<Client>,
    api_servers: BTreeMap<String, Client>,
    /// Connections to the members of the store, by their names.
    pub members: Vec<(String, Channel)>,
    running: tokio::sync::Mutex<Vec<Running>>,
}

/// The member at a connection, and all members.
async fn membership(channel: &Channel) -> Result<(u64, Vec<Member>)> {
    let mut client = ClusterClient::new(channel.clone());
    let list = within(API_TIMEOUT, client.member_list(MemberListRequest { linearizable: false }))
        .await?
        .into_inner();
    Ok((list.header.unwrap_or_default().member_id, list.members))
}

/// Whether a member leads; fails unless it serves linearizable reads.
async fn is_leader(channel: &Channel) -> Result<bool> {
    KvClient::new(channel.clone())
        .range(RangeRequest { key: "/trireme-drill/".into(), ..Default::default() })
        .await?;
    let status =
        MaintenanceClient::new(channel.clone()).status(StatusRequest {}).await?.into_inner();
    Ok(status.header.is_some_and(|header| header.member_id == status.leader))
}

impl CommandTarget {
    /// `endpoints` are the URLs of the store with their connections.
    pub async fn connect(
        file: Commands,
        kubernetes: Option<&client::Config>,
        endpoints: Vec<(String, Channel)>,
    ) -> Result<Self> {
        let (mut members, mut api_servers) = (Vec::new(), BTreeMap::new());
        for (url, channel) in endpoints {
            let (id, all) = membership(&channel)
                .await
                .map_err(|error| Error::Failed(format!("{url}: {error}")))?;
            if all
                .iter()
                .any(|one| all.iter().any(|other| other.name == one.name && other.id != one.id))
            {
                return Err(Error::Refused(format!("{url}: the members' names are not unique")));
            }
            members.extend(all.into_iter().find(|one| one.id == id).map(|one| (one.name, channel)));
        }
        for (name, entry) in &file.hosts {
            if let (Some(url), Some(config)) = (&entry.api, kubernetes) {
                api_servers.insert(name.clone(), client_at(config, url)?);
            }
        }
        let kubernetes = kubernetes.cloned().map(Client::remote).transpose()?;
        Ok(Self { file, kubernetes, api_servers, members, running: Default::default() })
    }

    fn host(&self, name: &str) -> Host {
        let entry = self.file.hosts.get(name);
        let api_url = entry.and_then(|entry| entry.api.clone());
        Host {
            name: name.to_owned(),
            zone: entry.and_then(|entry| entry.zone.clone()),
            // An unknown store is assumed to be stacked, so that a majority of masters always remains.
            is_voter: self.members.is_empty() && api_url.is_some(),
            is_node: false,
            is_healthy: true,
            api_url,
            faults: self.file.faults.keys().copied().collect(),
        }
    }

    async fn read_topology(&self) -> Result<Topology> {
        let hosts = self.file.hosts.keys().map(|name| self.host(name)).collect();
        let mut topology = Topology { hosts, ..Topology::default() };
        self.add_members(&mut topology).await?;
        if let Some(client) = &self.kubernetes {
            self.add_kubernetes(client, &mut topology).await?;
        }
        for (role, command) in &self.file.roles {
            topology.roles.insert(*role, shell::query(command).await?);
        }
        topology.roles.retain(|_, name| topology.hosts.iter().any(|host| host.name == *name));
        Ok(topology)
    }

    async fn add_members(&self, topology: &mut Topology) -> Result<()> {
        let Some((_, first)) = self.members.first() else { return Ok(()) };
        for member in membership(first).await?.1 {
            let leads = match self.members.iter().find(|(name, _)| *name == member.name) {
                Some((_, channel)) => within(API_TIMEOUT, is_leader(channel)).await.ok(),
                None => None,
            };
            topology.hosts.retain(|host| host.name != member.name);
            topology.hosts.push(Host {
                is_voter: !member.is_learner,
                is_healthy: leads.is_some(),
                ..self.host(&member.name)
            });
            if leads == Some(true) {
                topology.roles.insert(Role::StoreLeader, member.name);
            }
        }
        Ok(())
    }

    async fn add_kubernetes(&self, client: &Client, topology: &mut Topology) -> Result<()> {
        let nodes =
            within(API_TIMEOUT * 2, client.list::<Node>("", &ListOptions::default())).await?.items;
        for host in &mut topology.hosts {
            if let Some(own) = self.api_servers.get(&host.name) {
                host.is_healthy &= within(API_TIMEOUT, own.text("/readyz")).await.is_ok();
            }
            let Some(node) =
                nodes.iter().find(|node| node.metadata.name.as_ref() == Some(&host.name))
            else {
                continue;
            };
            let label = |key: &str| node.metadata.labels.as_ref()?.get(key).cloned();
            if self.members.is_empty()
                && !host.is_voter
                && label("node-role.kubernetes.io/control-plane").is_some()
            {
                let name = &host.name;
                return Err(Error::Refused(format!(
                    "{name} is a master, and the quorum is unknown: set hosts.{name}.api, or --endpoints"
                )));
            }
            host.zone = host.zone.take().or_else(|| label("topology.kubernetes.io/zone"));
            host.is_node = true;
            host.is_healthy &= is_ready(node);
        }
        for (role, name) in LEASES {
            let lease = within(API_TIMEOUT, client.find::<Lease>("kube-system", name)).await?;
            // Upstream's identity is the host name, an underscore and a UUID.
            let holder = lease.and_then(|lease| lease.spec?.holder_identity).unwrap_or_default();
            topology.roles.extend(holder.rsplit_once('_').map(|(host, _)| (role, host.to_owned())));
        }
        Ok(())
    }
}

#[async_trait]
impl Target for CommandTarget {
    async fn topology(&self) -> Result<Topology, TargetError> {
        self.read_topology().await.map_err(|error| TargetError::Failed(error.to_string()))
    }

    async fn inject(&self, fault: &Fault) -> Result<Instant, TargetError> {
        self.topology().await?.check(fault)?;
        let commands = self.file.faults.get(&fault.kind);
        let commands = commands
            .ok_or_else(|| TargetError::Refused(format!("no commands for {}", fault.kind)))?;
        let (mut running, began) = (self.running.lock().await, Instant::now());
        for host in &fault.hosts {
            let shell = Running::spawn(commands, fault, host);
            running
                .push(shell.map_err(|error| TargetError::Failed(format!("starting sh: {error}")))?);
        }
        for one in running.iter_mut() {
            one.started().await.map_err(TargetError::Failed)?;
        }
        Ok(began)
    }

    async fn heal(&self) -> Result<(), TargetError> {
        let mut running = self.running.lock().await;
        let results = join_all(running.iter_mut().map(Running::end)).await;
        running.clear();
        results.into_iter().try_for_each(|result| result.map_err(TargetError::Failed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_but_a_restart_needs_an_end() {
        let example =
            Commands::parse(include_str!("../../../examples/drill/commands.yaml")).unwrap();
        assert!(example.faults[&FaultKind::Restart].end.is_none());
        let error = Commands::parse("faults: {cut: {start: x}}").unwrap_err();
        assert_eq!(error.to_string(), "faults.cut: missing field `end`");
    }
}
