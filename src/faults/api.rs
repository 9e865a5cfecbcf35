//! The API group `drill.trireme.dev` of an installed master: admits faults and orders them from their hosts.
//!
//! The [`Record`] is no object, so that no permission on other resources lets a user order a fault.

use api::status::Status;
use client::Client;
use drill::faults::installed::{client_with, request};
use drill::faults::record::{Order, Phase, Progress, Record, Report};
use drill::target::{Fault, Host, Topology};
use http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use server::faults::{GROUP, Request};
use server::storage::{Compare, Outcome, Txn};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::sync::Notify;

use super::orders;
use super::survey::Survey;
use crate::machine::files;
use crate::settings::stored;
use crate::target_cluster;

const KEY: &str = "/trireme/drill";
const SETTING: &str = "drills";
const MAX_BODY_BYTES: usize = 32 << 10;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the group if this is the API server of `init` or `join`. Another one must not act on the machine's cluster.
pub(crate) fn serve(server: &Arc<server::Server>, cert_dir: &Path) {
    if cert_dir != files::pki() || !files::kubeconfig("admin").exists() {
        return;
    }
    let (weak, orders) = (Arc::downgrade(server), orders::listen(&server.shutdown));
    server.serve_faults(Box::new(move |request| {
        let (server, orders) = (weak.upgrade(), orders.clone());
        Box::pin(async move {
            let server = server.ok_or_else(|| Status::internal("the API server has stopped"))?;
            let client = Client::local(
                server.local("system:apiserver", &["system:masters"]),
                "kube-apiserver",
            );
            Call { request, client }.route(&orders).await
        })
    }));
}

/// Tells how to enable drills, unless they are enabled.
pub(crate) fn obstacle(settings: &stored::Values) -> Option<String> {
    (settings.get(SETTING) != "true").then(|| {
        format!(
            "drills are not enabled on this cluster; enable them with: trireme settings set {SETTING}=true"
        )
    })
}

fn refused(reason: impl ToString) -> Status {
    Status::new(409, "Conflict", &reason.to_string())
}

fn internal(error: impl Into<anyhow::Error>) -> Status {
    Status::internal(&format!("{:#}", error.into()))
}

async fn survey() -> Result<Survey, Status> {
    Box::pin(Survey::of(&target_cluster::open(None).await.map_err(internal)?))
        .await
        .map_err(internal)
}

struct Call {
    request: Request,
    client: Client,
}

impl Call {
    async fn route(&self, orders: &Notify) -> Result<Value, Status> {
        let Request { verb, resource, name, user, .. } = &self.request;
        match (verb.as_str(), resource.as_str()) {
            ("list", "topology") => {
                let has_fault = self.read().await?.0.has_fault();
                return Ok(json!(Topology { has_fault, ..survey().await?.topology }));
            }
            ("update", "reservations") => {
                self.check_enabled().await?;
                self.change(|record, now| record.reserve(name, user, now)).await?;
            }
            ("delete", "reservations") => {
                self.change(|record, now| {
                    record.release(name, user, now);
                    Ok(())
                })
                .await?;
            }
            ("create", "faults") => self.inject(self.body()?).await?,
            ("get", "faults") => return Ok(json!(self.read().await?.0.order)),
            ("delete", "faults") => {
                let cancelled = self.change(|record, now| {
                    record.check_holder(name, user)?;
                    record.order.iter_mut().for_each(|order| order.cancel(now));
                    Ok(())
                });
                return Ok(json!(cancelled.await?.order));
            }
            // From another master, if this one has no agent.
            ("create", "orders") => orders.notify_one(),
            ("get", "orders") => {
                return Ok(json!(
                    self.read().await?.0.order.filter(|order| order.hosts.contains_key(name))
                ));
            }
            ("update", "orders") => self.report(name, self.body()?).await?,
            _ => return Err(Status::not_found(GROUP, resource, name)),
        }
        Ok(Value::Null)
    }

    fn body<T: DeserializeOwned>(&self) -> Result<T, Status> {
        if self.request.body.len() > MAX_BODY_BYTES {
            return Err(Status::bad_request(&format!(
                "the body is longer than {MAX_BODY_BYTES} bytes"
            )));
        }
        serde_json::from_slice(&self.request.body)
            .map_err(|error| Status::bad_request(&format!("invalid body: {error}")))
    }

    async fn check_enabled(&self) -> Result<(), Status> {
        let settings = stored::read(&self.client).await.map_err(internal)?;
        obstacle(&settings).map_or(Ok(()), |message| Err(Status::new(403, "Forbidden", &message)))
    }

    /// Reads the record with its revision.
    async fn read(&self) -> Result<(Record, i64), Status> {
        let Some(item) = self.request.storage.get_latest(&KEY.into()).await?.item else {
            return Ok(Default::default());
        };
        let mut record: Record = serde_json::from_slice(&item.value).map_err(internal)?;
        record.expire(SystemTime::now());
        Ok((record, item.revision))
    }

    async fn change(
        &self,
        change: impl Fn(&mut Record, SystemTime) -> Result<(), String>,
    ) -> Result<Record, Status> {
        loop {
            let (mut record, revision) = self.read().await?;
            change(&mut record, SystemTime::now()).map_err(refused)?;
            let txn = Txn {
                compares: vec![Compare::Revision(KEY.into(), revision)],
                puts: vec![(KEY.into(), json!(record).to_string().into(), 0)],
                ..Txn::default()
            };
            if let Outcome::Committed(_) = self.request.storage.txn(txn).await? {
                return Ok(record);
            }
        }
    }

    async fn report(&self, host: &str, report: Report) -> Result<(), Status> {
        let changed = self.change(|record, now| {
            let order = record
                .order
                .as_mut()
                .filter(|order| order.id == report.id)
                .ok_or("the order is over")?;
            order.report(host, report.progress.clone(), now)
        });
        changed.await.map(drop)
    }

    /// Orders a fault, and waits until its hosts are about to start it.
    async fn inject(&self, fault: Fault) -> Result<(), Status> {
        let Request { name, user, .. } = &self.request;
        self.check_enabled().await?;
        let (before, _) = self.read().await?;
        before.check_holder(name, user).map_err(refused)?;
        let survey = survey().await?;
        survey.topology.check(&fault).map_err(refused)?;
        let order = Order::new(
            fault.clone(),
            survey.cut(&fault),
            survey.spared_servers(&fault.hosts),
            SystemTime::now(),
        );
        self.change(|record, _| {
            record.check_holder(name, user).and_then(|()| record.admit(order.clone(), &before))
        })
        .await?;
        tracing::warn!(user, kind = %fault.kind, hosts = ?fault.hosts, duration = ?fault.duration, "drill orders a fault");
        let mut deliveries = Vec::new();
        for host in &survey.topology.hosts {
            deliveries.extend(fault.hosts.contains(&host.name).then(|| self.deliver(host, &order)));
        }
        futures::future::try_join_all(deliveries).await?;
        loop {
            match self.read().await?.0.order.filter(|current| current.id == order.id) {
                Some(order) if order.phase == Phase::Started => return Ok(()),
                Some(order) if order.phase == Phase::Preparing => {
                    tokio::time::sleep(POLL_INTERVAL).await
                }
                order => {
                    return Err(refused(
                        order
                            .and_then(|order| order.failure())
                            .unwrap_or("the fault was cancelled".to_owned()),
                    ));
                }
            }
        }
    }

    /// Tells a host that it has an order, or records that this is impossible.
    async fn deliver(&self, host: &Host, order: &Order) -> Result<(), Status> {
        let error =
            match tokio::time::timeout(NOTIFY_TIMEOUT, self.notify(host, &order.fault)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => format!("{error:#}"),
                Err(_) => format!("no response within {NOTIFY_TIMEOUT:?}"),
            };
        self.report(&host.name, Report { id: order.id, progress: Progress::Failed(error) }).await
    }

    async fn notify(&self, host: &Host, fault: &Fault) -> anyhow::Result<()> {
        let event = event(&host.name, &self.request.user, fault);
        if let Err(error) = self
            .client
            .request(Method::POST, "/api/v1/namespaces/default/events", Some(&event))
            .await
        {
            tracing::warn!(error = stdx::chain(&error), "event of a fault not recorded");
        }
        if !host.is_node {
            let config = client::Config {
                servers: Vec::new(),
                ..client::kubeconfig::load(&files::kubeconfig("admin"))?
            };
            let master = client_with(&config, host.api_url.as_slice())?;
            return Ok(request(&master, Method::POST, "orders", None).await?);
        }
        match self.client.text(&format!("/api/v1/nodes/{}/proxy/fault-orders", host.name)).await {
            Err(error) if error.is_not_found() => anyhow::bail!(
                "its agent is too old for drills, or was not set up by `trireme join`"
            ),
            response => Ok(response.map(drop)?),
        }
    }
}

/// Event of a Node, for clusters without an audit policy. Its `uid` is the name, as in the kubelet's events.
fn event(host: &str, user: &str, fault: &Fault) -> Value {
    let now = format!("{:.0}", jiff::Timestamp::now());
    json!({
        "metadata": {"generateName": "drill-"},
        "involvedObject": {"apiVersion": "v1", "kind": "Node", "name": host, "uid": host},
        "type": "Warning", "reason": "DrillFault", "source": {"component": "drill"},
        "message": format!("{user} ordered the fault {} for up to {:?}", fault.kind, fault.duration),
        "count": 1, "firstTimestamp": now, "lastTimestamp": now,
    })
}
