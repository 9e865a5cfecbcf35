//! A cluster of `trireme init` as a target, through its API servers.

use async_trait::async_trait;
use client::Client;
use http::Method;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

use super::cut::Exemption;
use super::record::{API, END_TIMEOUT, Order, Phase, RESERVATION_TTL, START_DELAY};
use crate::target::{Fault, FaultKind, Target, TargetError, Topology};

const RENEW_INTERVAL: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const INJECT_ATTEMPTS: usize = 3;
/// Timeout of requests that need nothing but the store.
const SHORT_TIMEOUT: Duration = Duration::from_secs(4);

/// Sends a request to a path below [`API`].
pub async fn request<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<Value>,
) -> Result<T, TargetError> {
    let response = client.request(method, &format!("{API}/{path}"), body.as_ref()).await;
    let response = response.map_err(|error| match error.code() {
        404 => TargetError::Refused(
            "the API server injects no faults: it is too old, or not of a cluster that `trireme init` has created".to_owned(),
        ),
        400..=422 => TargetError::Refused(stdx::chain(&error)),
        _ => TargetError::Failed(stdx::chain(&error)),
    })?;
    serde_json::from_value(response)
        .map_err(|error| TargetError::Failed(format!("response of {API}/{path}: {error}")))
}

/// Sends an idempotent [`request`] until it succeeds, is refused, or the time is up.
pub async fn retry<T: DeserializeOwned>(
    client: &Client,
    method: Method,
    path: &str,
    body: Option<Value>,
    timeout: Duration,
) -> Result<T, TargetError> {
    let deadline = Instant::now() + timeout;
    loop {
        let sent = tokio::time::timeout(
            SHORT_TIMEOUT,
            request(client, method.clone(), path, body.clone()),
        );
        match sent
            .await
            .unwrap_or_else(|_| Err(TargetError::Failed("no master responds".to_owned())))
        {
            Err(TargetError::Failed(_)) if Instant::now() < deadline => {}
            outcome => return outcome,
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Client with masters beyond those of a kubeconfig, whose only one may be the next to fail.
pub fn client_with(config: &client::Config, masters: &[String]) -> Result<Client, TargetError> {
    let further = masters
        .iter()
        .filter_map(|url| url.parse().ok())
        .filter(|url| !config.servers.contains(url));
    let servers = config.servers.iter().cloned().chain(further).collect();
    Client::remote(client::Config { servers, ..config.clone() })
        .map_err(|error| TargetError::Refused(stdx::chain(&error)))
}

pub struct InstalledCluster {
    config: client::Config,
    client: Mutex<Client>,
    /// Name of this drill's reservation and fault.
    name: String,
    /// Host on which a cut would cut off this process.
    unexempt_host: Option<String>,
    /// Node of the Pod in which this process runs.
    own_node: Option<String>,
    exemption: Mutex<Option<Exemption>>,
    renewal: Mutex<JoinSet<()>>,
}

impl InstalledCluster {
    /// `own_host` names this machine if it is one of a cluster. Then the process has an [`Exemption`] until the release.
    pub fn new(config: client::Config, own_host: Option<String>) -> Result<Self, TargetError> {
        let exemption = own_host.as_ref().and_then(|_| Exemption::take().ok());
        Ok(Self {
            client: Mutex::new(client_with(&config, &[])?),
            config,
            name: format!("{:016x}", rand::random::<u64>()),
            unexempt_host: own_host.filter(|_| exemption.is_none()),
            own_node: None,
            exemption: Mutex::new(exemption),
            renewal: Mutex::default(),
        })
    }

    /// For a drill inside a Pod. Each fault of its node but a restart could cut the Pod off or get it evicted.
    pub fn in_pod_on(self, node: String) -> Self {
        Self { own_node: Some(node), ..self }
    }

    fn client(&self) -> Client {
        self.client.lock().clone()
    }

    /// The latest order, once it is started or cancelled.
    async fn decided_order(&self) -> Result<Option<Order>, TargetError> {
        let (client, path) = (self.client(), self.path("faults"));
        loop {
            match retry::<Option<Order>>(&client, Method::GET, &path, None, RESERVATION_TTL).await?
            {
                Some(order) if order.phase == Phase::Preparing => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                order => return Ok(order),
            }
        }
    }

    fn path(&self, resource: &str) -> String {
        format!("{resource}/{}", self.name)
    }
}

#[async_trait]
impl Target for InstalledCluster {
    async fn topology(&self) -> Result<Topology, TargetError> {
        let mut topology: Topology = request(&self.client(), Method::GET, "topology", None).await?;
        for host in
            topology.hosts.iter_mut().filter(|host| Some(&host.name) == self.unexempt_host.as_ref())
        {
            host.faults.retain(|kind| !kind.is_cut());
        }
        for host in
            topology.hosts.iter_mut().filter(|host| Some(&host.name) == self.own_node.as_ref())
        {
            host.faults.retain(|kind| *kind == FaultKind::Restart);
        }
        Ok(topology)
    }

    async fn acquire(&self) -> Result<(), TargetError> {
        let masters: Vec<String> =
            self.topology().await?.hosts.into_iter().filter_map(|host| host.api_url).collect();
        let (client, path) = (client_with(&self.config, &masters)?, self.path("reservations"));
        retry::<()>(&client, Method::PUT, &path, None, RESERVATION_TTL).await?;
        *self.client.lock() = client.clone();
        self.renewal.lock().spawn(async move {
            let mut log = stdx::FailureLog::new("renewal of the drill's reservation");
            loop {
                tokio::time::sleep(RENEW_INTERVAL).await;
                log.record(&retry::<()>(&client, Method::PUT, &path, None, RESERVATION_TTL).await);
            }
        });
        Ok(())
    }

    async fn inject(&self, fault: &Fault) -> Result<Instant, TargetError> {
        let earlier = self.decided_order().await?.map(|order| order.id);
        let (client, path, sent, mut attempt) =
            (self.client(), self.path("faults"), Instant::now(), 1);
        let began = loop {
            let error = match request(&client, Method::POST, &path, Some(json!(fault))).await {
                Ok(()) => break Instant::now() + START_DELAY,
                Err(error @ TargetError::Refused(_)) if attempt == 1 => return Err(error),
                Err(error) => error,
            };
            // The fault may have hit the master before its response left.
            match self.decided_order().await?.filter(|order| Some(order.id) != earlier) {
                Some(order) if order.phase == Phase::Started => break sent,
                None if attempt < INJECT_ATTEMPTS => attempt += 1,
                _ => return Err(error),
            }
        };
        tokio::time::sleep(START_DELAY).await;
        Ok(began)
    }

    async fn heal(&self) -> Result<(), TargetError> {
        let (client, path, mut method) = (self.client(), self.path("faults"), Method::DELETE);
        while let Some(order) =
            retry::<Option<Order>>(&client, method, &path, None, END_TIMEOUT).await?
        {
            if order.is_over() {
                return order.failure().map_or(Ok(()), |error| Err(TargetError::Failed(error)));
            }
            method = Method::GET;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn release(&self) {
        let mut renewal = std::mem::take(&mut *self.renewal.lock());
        if !renewal.is_empty() {
            renewal.shutdown().await;
            // After an error the reservation expires.
            let _ = retry::<()>(
                &self.client(),
                Method::DELETE,
                &self.path("reservations"),
                None,
                Duration::ZERO,
            )
            .await;
        }
        *self.exemption.lock() = None;
    }
}
