//! The probes and watches of a running drill, with the objects that they need.

use crate::checks::{leaders, leaders::Terms, pods::PodLog};
use crate::error::{Error, Result, retry};
use crate::ledger::{etcd::Keys, kubernetes::ConfigMaps};
use crate::masters::{Masters, client_at};
use crate::namespace;
use crate::options::{Api, Options};
use crate::probes::{components, http, pods::ProbePods};
use crate::report::{CheckReport, Probe};
use crate::target::Topology;
use crate::timeline::Timeline;
use crate::traffic::{Findings, Server, Traffic};
use client::Kind;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Namespace, Node, Pod};
use parking_lot::Mutex;
use std::{collections::BTreeSet, sync::Arc};
use tokio::task::JoinSet;
use tonic::transport::Channel;

const MAX_PROBE_PODS: usize = 5;
/// Interval of the probes of components and URLs, in intervals of writes. Upstream's controllers may send only 20
/// requests per second.
const SLOW_FACTOR: u32 = 4;

pub(crate) struct Observer {
    options: Options,
    pub timeline: Timeline,
    pub notes: Vec<String>,
    tasks: JoinSet<()>,
    traffic: Traffic,
    /// Clients and own namespace, in Kubernetes.
    pub kubernetes: Option<(Masters, String)>,
    /// Own keys, in etcd.
    keys: Option<Keys>,
    ready_nodes: BTreeSet<String>,
    terms: Arc<Mutex<Terms>>,
    pods: Arc<Mutex<PodLog>>,
}

pub(crate) fn is_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|one| one.type_ == "Ready" && one.status == "True")
}

fn takes_containers(node: &Node) -> bool {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    // The taint of a Ready node that has just joined or recovered is about to go.
    taints.all(|taint| {
        taint.effect == "PreferNoSchedule" || taint.key == "node.kubernetes.io/not-ready"
    }) && info.is_some_and(|info| !info.container_runtime_version.starts_with("simulated"))
}

impl Observer {
    pub(crate) fn new(options: Options) -> Self {
        Self {
            options,
            timeline: Timeline::new(),
            notes: Vec::new(),
            tasks: JoinSet::new(),
            traffic: Traffic::default(),
            kubernetes: None,
            keys: None,
            ready_nodes: BTreeSet::new(),
            terms: Arc::default(),
            pods: Arc::default(),
        }
    }

    /// Starts all probes. [`stop`](Self::stop) must follow, also after an error or a cancellation.
    pub(crate) async fn start(&mut self, topology: &Topology) -> Result<()> {
        let servers = match self.options.api.clone() {
            Api::Kubernetes(config) => self.start_kubernetes(&config, topology).await?,
            Api::Etcd(members) => self.start_etcd(members, topology).await?,
        };
        self.traffic = Traffic::start(servers, &self.timeline, self.options.interval);
        for url in &self.options.urls {
            let track = self.timeline.track(Probe::Url(url.to_string()), None);
            self.tasks.spawn(http::url(url.clone(), track, self.options.interval * SLOW_FACTOR));
        }
        Ok(())
    }

    fn wants(&self, probe: &Probe) -> bool {
        !self.options.skipped.contains(probe)
    }

    async fn start_etcd(
        &mut self,
        mut members: Vec<(String, Channel)>,
        topology: &Topology,
    ) -> Result<Vec<Server>> {
        members.retain(|(name, _)| {
            topology.voters().any(|host| host.name == *name && host.is_healthy)
        });
        let first = members.first().ok_or_else(|| Error::Refused("no member is healthy".into()))?;
        let own = self.keys.insert(Keys::grant(first.1.clone()).await?).clone();
        let mut servers = Vec::<Server>::new();
        for (name, channel) in members {
            let keys = Keys { channel, lease: own.lease };
            self.tasks.spawn(keys.clone().keep_alive());
            servers.push((Some(name), Arc::new(keys)));
        }
        retry("starting", || own.register()).await?;
        Ok(servers)
    }

    async fn start_kubernetes(
        &mut self,
        config: &client::Config,
        topology: &Topology,
    ) -> Result<Vec<Server>> {
        let (masters, name) = self
            .kubernetes
            .insert((Masters::new(config, topology)?, namespace::new_name()))
            .clone();
        namespace::create(&masters, &name).await?;
        self.tasks.spawn(namespace::keep_alive(masters.clone(), name.clone()));
        for other in namespace::delete_abandoned(&masters, Some(&name)).await? {
            self.notes.push(format!("deleted namespace {other} of a drill that was killed"));
        }
        let mut clients = masters.clients.to_vec();
        let mut of_hosts = topology.hosts.iter().flat_map(|host| &host.api_url);
        if let Some(address) = config.servers.first()
            && clients[0].0.is_some()
            && self.wants(&Probe::Address)
            && !of_hosts.any(|url| url.parse().as_ref() == Ok(address))
        {
            clients.push((None, client_at(config, address.as_str())?));
        }
        let mut servers = Vec::<Server>::new();
        for (host, client) in clients {
            servers.push((host, Arc::new(ConfigMaps { client, namespace: name.clone() })));
        }
        self.start_watches(&masters).await?;
        self.start_pods(&masters, &name).await?;
        let interval = self.options.interval * SLOW_FACTOR;
        if self.wants(&Probe::Scheduling) {
            let track = self.timeline.track(Probe::Scheduling, None);
            self.tasks.spawn(components::scheduling(
                masters.clone(),
                name.clone(),
                track,
                interval,
            ));
        }
        if self.wants(&Probe::Controllers) {
            let track = self.timeline.track(Probe::Controllers, None);
            self.tasks.spawn(components::controllers(masters, name, track, interval));
        }
        Ok(servers)
    }

    async fn start_watches(&mut self, masters: &Masters) -> Result<()> {
        let (leases, terms, api) =
            (masters.list::<Lease>("kube-system", "").await?, self.terms.clone(), masters.clone());
        leases.items.iter().for_each(|lease| terms.lock().observe(lease));
        self.tasks.spawn(async move {
            api.follow::<Lease>("kube-system", leases.revision().to_owned(), |lease| {
                terms.lock().observe(lease)
            })
            .await;
            terms.lock().doubt = Some("the watch of Leases expired".into());
        });
        let (pods, log, api) =
            (masters.list::<Pod>("", "").await?, self.pods.clone(), masters.clone());
        pods.items.iter().for_each(|pod| log.lock().observe(pod));
        let revision = pods.revision().to_owned();
        self.tasks.spawn(async move {
            api.follow::<Pod>("", revision, |pod| log.lock().observe(pod)).await;
            log.lock().doubt = Some("the watch of Pods expired".into());
        });
        Ok(())
    }

    async fn start_pods(&mut self, masters: &Masters, namespace: &str) -> Result<()> {
        let mut nodes = masters.list::<Node>("", "").await?.items;
        nodes.retain(is_ready);
        self.ready_nodes = nodes.iter().filter_map(|node| node.metadata.name.clone()).collect();
        let replicas =
            nodes.iter().filter(|node| takes_containers(node)).count().min(MAX_PROBE_PODS);
        let probes: Vec<Probe> =
            [Probe::Services, Probe::Dns].into_iter().filter(|probe| self.wants(probe)).collect();
        let Some(first) = probes.first().cloned() else { return Ok(()) };
        let Some(image) = self.options.image.as_ref().filter(|_| replicas > 0) else {
            let reason =
                if replicas > 0 { "their Pods need --image" } else { "no node takes containers" };
            self.notes.push(format!("Services and DNS are not measured: {reason}"));
            return Ok(());
        };
        let (timeline, log) = (self.timeline.clone(), self.pods.clone());
        let pods = ProbePods {
            masters: masters.clone(),
            namespace: namespace.to_owned(),
            replicas,
            probes,
            timeline,
            log,
        };
        pods.create(image).await?;
        self.tasks.spawn(pods.collect(self.timeline.track(first, None)));
        Ok(())
    }

    /// Prepares for a fault of these hosts. The returned tasks probe their agents.
    pub(crate) fn expect_fault(&self, hosts: &[String]) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        let Some((masters, _)) = &self.kubernetes else { return tasks };
        masters.avoid(hosts);
        let (hit, spared) = self.ready_nodes.iter().cloned().partition(|node| hosts.contains(node));
        self.pods.lock().spared = spared;
        for node in hit {
            let track = self.timeline.track(Probe::Agent, Some(node.clone()));
            tasks.spawn(components::agent(masters.clone(), node, track, self.options.interval * 2));
        }
        tasks
    }

    /// Runs all checks on everything since the start.
    pub(crate) async fn check(&self) -> Result<Vec<CheckReport>> {
        let Findings { reports, forks } = self.traffic.check().await?;
        if let Some((masters, name)) = &self.kubernetes {
            let own = retry("reading the drill's namespace", || {
                masters.client().get::<Namespace>("", name)
            })
            .await?;
            if own.metadata.deletion_timestamp.is_some() {
                return Err(Error::Failed(format!(
                    "namespace {name} was deleted during the drill"
                )));
            }
            if let Err(error) = leaders::try_late_writes(&self.terms, masters, name).await {
                self.terms.lock().doubt = Some(error.to_string());
            }
            if let Err(error) = self.await_pod_events(masters, name).await {
                self.pods.lock().doubt.get_or_insert(error.to_string());
            }
        }
        let leaders = self.terms.lock().report(forks);
        let pods = self.pods.lock().reports();
        Ok(reports.into_iter().chain([leaders]).chain(pods).collect())
    }

    /// Waits until the watch of Pods has delivered all changes up to now.
    async fn await_pod_events(&self, masters: &Masters, namespace: &str) -> Result<()> {
        let name = format!("marker-{}", self.timeline.now());
        self.pods.lock().awaited = Some(format!("{namespace}/{name}"));
        masters
            .create(&Pod::resource().collection(namespace), &components::unschedulable(&name))
            .await?;
        let is_settled = || {
            let log = self.pods.lock();
            log.awaited.is_none() || log.doubt.is_some()
        };
        let has_arrived = stdx::wait::holds(self.options.recovery_timeout, is_settled).await;
        has_arrived.then_some(()).ok_or_else(|| Error::Failed("the watch of Pods is stuck".into()))
    }

    /// Stops the probes and deletes the drill's objects.
    pub(crate) async fn stop(&mut self) {
        self.traffic.stop().await;
        self.tasks.shutdown().await;
        if let Some(keys) = &self.keys {
            keys.revoke().await;
        }
        if let Some((masters, name)) = &self.kubernetes
            && let Err(error) = namespace::delete(masters, name).await
        {
            self.notes.push(format!("{error}; run `trireme drill --clean`"));
        }
    }
}
