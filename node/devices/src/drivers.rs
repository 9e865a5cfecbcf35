//! Registered drivers of dynamic resources: calls, liveness, and the health of their devices.

use crate::pb::dra as pb;
use csi::registration::Plugin;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use stdx::Shutdown;
use tokio::time::Instant;
use tonic::{Code, Request, Status, Streaming, client::Grpc, transport::Channel};
use tonic_prost::ProstCodec;

/// Supported services, the preferred one first.
const SERVICES: [&str; 2] = ["v1.DRAPlugin", "v1beta1.DRAPlugin"];
const HEALTH_SERVICES: [&str; 2] = ["v1.DRAResourceHealth", "v1alpha1.DRAResourceHealth"];
/// Timeout of a call, as upstream.
const CALL_TIMEOUT: Duration = Duration::from_secs(45);
/// Interval between connections that show that a driver runs: a killed one leaves its sockets.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Lifetime of a health report that states none.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of a health message in a Pod's status.
const MAX_MESSAGE_BYTES: usize = 1024;

/// One process of a driver.
struct Instance {
    plugin: Plugin,
    service: &'static str,
    /// `None` while it accepts no connections.
    reports: Mutex<Option<Reports>>,
    /// Connection of the open health stream, which calls use too.
    channel: Mutex<Option<Channel>>,
    stop: Shutdown,
}

/// Health reports with the time of their arrival, by pool and device.
type Reports = HashMap<(String, String), (pb::HealthReport, Instant)>;

/// Instances in the order of their registration.
#[derive(Default)]
pub struct Drivers(Mutex<Vec<Arc<Instance>>>);

impl Drivers {
    pub(crate) fn add(
        &self,
        plugin: Plugin,
        services: &[String],
        stop: Shutdown,
    ) -> Result<(), String> {
        let first_of = |known: [&'static str; 2]| {
            known.into_iter().find(|one| services.iter().any(|has| has == one))
        };
        let service = first_of(SERVICES).ok_or_else(|| {
            format!("none of services supported by the plugin ({services:?}) are supported by the kubelet ({SERVICES:?})")
        })?;
        self.remove(&plugin);
        let instance = Arc::new(Instance {
            plugin,
            service,
            reports: Mutex::default(),
            channel: Mutex::default(),
            stop,
        });
        self.0.lock().push(instance.clone());
        let health = first_of(HEALTH_SERVICES);
        stdx::task::spawn("dra-driver", async move {
            instance.stop.guard(Box::pin(instance.follow(health))).await;
        });
        Ok(())
    }

    pub fn remove(&self, plugin: &Plugin) {
        self.0.lock().extract_if(.., |one| one.plugin == *plugin).for_each(|one| {
            one.stop.trigger();
        });
    }

    /// Instances of a driver, the newest first.
    fn instances(&self, driver: &str) -> Vec<Arc<Instance>> {
        self.0.lock().iter().rev().filter(|one| one.plugin.name == driver).cloned().collect()
    }

    pub(crate) fn is_registered(&self, driver: &str) -> bool {
        !self.instances(driver).is_empty()
    }

    pub fn is_running(&self, driver: &str) -> bool {
        self.instances(driver).iter().any(|one| one.reports.lock().is_some())
    }

    /// Health of a device as a Pod's status names it, with the driver's message.
    pub fn health(&self, driver: &str, pool: &str, device: &str) -> (&'static str, Option<String>) {
        let key = (pool.to_owned(), device.to_owned());
        let found = self
            .instances(driver)
            .iter()
            .find_map(|one| one.reports.lock().as_ref()?.get(&key).cloned());
        let fresh = found.filter(|(report, at)| {
            let seconds = u64::try_from(report.timeout_seconds).ok().filter(|seconds| *seconds > 0);
            at.elapsed() < seconds.map_or(HEALTH_TIMEOUT, Duration::from_secs)
        });
        let report = fresh.map(|(report, _)| report).unwrap_or_default();
        let health = match report.health() {
            pb::Health::Healthy => "Healthy",
            pb::Health::Unhealthy => "Unhealthy",
            pb::Health::Unknown => "Unknown",
        };
        let message = &report.message[..report.message.floor_char_boundary(MAX_MESSAGE_BYTES)];
        (health, (!message.is_empty()).then(|| message.to_owned()))
    }

    /// Connects to the newest instance that listens.
    pub(crate) async fn connect(&self, driver: &str) -> Result<Connection, String> {
        let mut why = format!("DRA driver {driver} is not registered");
        for instance in self.instances(driver) {
            // An instance that shuts down removes its socket first, and may keep the stream.
            let open = instance.channel.lock().clone();
            if let Some(channel) = open.filter(|_| instance.plugin.socket.exists()) {
                return Ok(Connection { channel, service: instance.service });
            }
            match csi::connect(&instance.plugin.socket).await {
                Ok(channel) => return Ok(Connection { channel, service: instance.service }),
                Err(error) => why = format!("DRA driver {driver}: {error}"),
            }
        }
        Err(why)
    }
}

pub(crate) struct Connection {
    channel: Channel,
    service: &'static str,
}

impl Connection {
    pub(crate) async fn call<R: prost::Message + Default + 'static>(
        self,
        method: &str,
        claim: pb::Claim,
    ) -> Result<R, String> {
        let path = format!("/k8s.io.kubelet.pkg.apis.dra.{}/{method}", self.service);
        let mut request = Request::new(pb::Claims { claims: vec![claim] });
        request.set_timeout(CALL_TIMEOUT);
        let response = async { start(self.channel, path, request).await?.message().await };
        let response = tokio::time::timeout(CALL_TIMEOUT, response).await;
        let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        Ok(response
            .map_err(|status| format!("{method}: {}", csi::Error::from(status)))?
            .unwrap_or_default())
    }
}

/// Starts a call by its path, which has the version of the service.
async fn start<Q: prost::Message + 'static, R: prost::Message + Default + 'static>(
    channel: Channel,
    path: String,
    request: Request<Q>,
) -> Result<Streaming<R>, Status> {
    let mut client = Grpc::new(channel);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = path.parse().map_err(|_| Status::internal("invalid method"))?;
    Ok(client.server_streaming(request, path, ProstCodec::default()).await?.into_inner())
}

impl Instance {
    async fn follow(&self, mut health: Option<&str>) {
        loop {
            let channel = csi::connect(&self.plugin.socket).await.ok();
            *self.reports.lock() = channel.is_some().then(Reports::new);
            if let Some((channel, service)) = channel.zip(health) {
                *self.channel.lock() = Some(channel.clone());
                let ended = self.watch_health(channel, service).await;
                *self.channel.lock() = None;
                health.take_if(|_| ended.is_err_and(|status| status.code() == Code::Unimplemented));
            }
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    async fn watch_health(&self, channel: Channel, service: &str) -> Result<(), Status> {
        let mut stream =
            start(channel, format!("/{service}/NodeWatchResources"), Request::new(())).await?;
        while let Some(pb::HealthReports { devices }) = stream.message().await? {
            let reports = devices.into_iter().map(|mut report| {
                let device = report.device.take().unwrap_or_default();
                ((device.pool, device.name), (report, Instant::now()))
            });
            self.reports.lock().get_or_insert_default().extend(reports);
        }
        Ok(())
    }
}
