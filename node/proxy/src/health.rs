//! HTTP endpoints: the health of the proxy, the `healthCheckNodePort` of Services, and metrics.
//!
//! Responses follow `pkg/proxy/healthcheck`. Health doesn't depend on the API servers, so load
//! balancers keep a node while all masters are down.

use crate::config::Config;
use crate::metrics;
use crate::plan::{self, HealthCheck, Owner, Rules};
use client::Informer;
use http::{HeaderValue, Response, StatusCode, header};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use stdx::serve::{self, Body, Security};
use stdx::{FailureLog, IpFamily, Shutdown};
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::Instant;

/// Time for which updates may fail before the proxy is unhealthy.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay before another attempt to listen on a port.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const BACKLOG: u32 = 1024;
/// Taint of a node that the cluster autoscaler is about to delete.
const TO_BE_DELETED_TAINT: &str = "ToBeDeletedByClusterAutoscaler";

#[derive(Default)]
struct State {
    last_update: Option<Timestamp>,
    failing_since: Option<Instant>,
    /// Checks by `namespace/name`, each with the signal that closes its port.
    checks: BTreeMap<Arc<str>, (HealthCheck, Shutdown)>,
}

impl State {
    fn is_healthy(&self) -> bool {
        self.last_update.is_some()
            && self.failing_since.is_none_or(|since| since.elapsed() < FAILURE_TIMEOUT)
    }

    fn proxy_response(&self, is_eligible: Option<bool>) -> Response<Body> {
        let (now, is_healthy) = (Timestamp::now(), self.is_healthy());
        let updated = if is_healthy { now } else { self.last_update.unwrap_or_default() };
        let mut body = json!({"lastUpdated": updated.to_string(), "currentTime": now.to_string(),
            "healthy": is_healthy});
        if let Some(is_eligible) = is_eligible {
            body["nodeEligible"] = is_eligible.into();
        }
        verdict(is_healthy && is_eligible != Some(false), &body)
    }

    fn service_response(&self, service: &str) -> Response<Body> {
        let count = self.checks.get(service).map_or(0, |(check, _)| check.local_endpoints);
        let (namespace, name) = service.split_once('/').unwrap_or_default();
        let body = json!({"service": {"namespace": namespace, "name": name},
            "localEndpoints": count, "serviceProxyHealthy": self.is_healthy()});
        let mut response = verdict(count > 0 && self.is_healthy(), &body);
        response.headers_mut().insert("x-load-balancing-endpoint-weight", count.into());
        response
    }
}

/// The proxy's listeners.
pub(crate) struct Health {
    state: Arc<Mutex<State>>,
    /// Families in which an unspecified address is served.
    families: BTreeSet<IpFamily>,
    shutdown: Shutdown,
}

impl Health {
    /// Serves the ports of the configuration until the shutdown.
    pub(crate) fn start(config: &Config, node: Informer<Node>, shutdown: &Shutdown) -> Self {
        let families = config.cluster_cidr.families().chain([IpFamily::V4]).collect();
        let health = Self { state: Arc::default(), families, shutdown: shutdown.clone() };
        if let Some(address) = config.healthz_address.filter(|_| config.services) {
            let state = health.state.clone();
            health.listen(address, move |path| match path {
                "/healthz" => {
                    let is_eligible = node.list().iter().all(|node| is_eligible(node));
                    state.lock().proxy_response(Some(is_eligible))
                }
                "/livez" => state.lock().proxy_response(None),
                _ => not_found(),
            });
        }
        if let Some(address) = config.metrics_address.filter(|_| config.services) {
            health.listen(address, |path| match path {
                "/metrics" => respond(StatusCode::OK, stdx::metrics::MEDIA_TYPE, metrics::encode()),
                "/healthz" => respond(StatusCode::OK, "text/plain", "ok".into()),
                "/metrics/slis" => {
                    let text = client::metrics::health_checks(&[("ping", "healthz", true)]);
                    respond(StatusCode::OK, stdx::metrics::MEDIA_TYPE, text)
                }
                "/proxyMode" => respond(StatusCode::OK, "text/plain", "nftables".into()),
                _ => not_found(),
            });
        }
        health
    }

    /// Records the result of an update or audit of a table with all Services.
    pub(crate) fn record(&self, has_succeeded: bool) {
        let mut state = self.state.lock();
        if has_succeeded {
            (state.last_update, state.failing_since) = (Some(Timestamp::now()), None);
        } else {
            state.failing_since.get_or_insert_with(Instant::now);
        }
    }

    /// Opens, updates and closes the health check ports of these Services.
    pub(crate) fn update(&self, rules: &BTreeMap<Owner, Rules>) {
        let checks = &mut self.state.lock().checks;
        for (owner, rules) in rules {
            let Owner::Service(service) = owner else { continue };
            let mut open = checks.remove(service);
            let port = rules.health_check.map(|check| check.port);
            if let Some((_, close)) = open.take_if(|(old, _)| Some(old.port) != port) {
                close.trigger();
            }
            let Some(check) = rules.health_check else { continue };
            let (state, name) = (self.state.clone(), service.clone());
            let address = (Ipv4Addr::UNSPECIFIED, check.port).into();
            let close = match open {
                Some((_, close)) => close,
                None => self.listen(address, move |_| state.lock().service_response(&name)),
            };
            checks.insert(service.clone(), (check, close));
        }
    }

    /// Responds to requests by their path until the returned signal is triggered.
    fn listen(
        &self,
        address: SocketAddr,
        handler: impl Fn(&str) -> Response<Body> + Send + Sync + 'static,
    ) -> Shutdown {
        let (close, handler) = (self.shutdown.child(), Arc::new(handler));
        let ips = match address.ip() {
            ip if ip.is_unspecified() => {
                self.families.iter().copied().map(plan::unspecified).collect()
            }
            ip => vec![ip],
        };
        for ip in ips {
            let address = (ip, address.port()).into();
            stdx::task::spawn("proxy listener", serve_at(address, handler.clone(), close.clone()));
        }
        close
    }
}

type Handler = Arc<dyn Fn(&str) -> Response<Body> + Send + Sync>;

/// Serves an address as soon as it is free. Services work without it.
async fn serve_at(address: SocketAddr, handler: Handler, close: Shutdown) {
    let mut failures = FailureLog::new(format!("listening of the service proxy on {address}"));
    while !close.is_triggered() {
        let bound = bind(address);
        failures.record(&bound);
        if let Ok(listener) = bound {
            let service = move |_, request: http::Request<_>| {
                std::future::ready(handler(request.uri().path()))
            };
            return serve::listen("service proxy", listener, Security::Plain, close, service).await;
        }
        close.guard(tokio::time::sleep(RETRY_DELAY)).await;
    }
}

fn bind(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        setsockopt(&socket, sockopt::Ipv6V6Only, &true)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Whether load balancers should send new connections to a node.
fn is_eligible(node: &Node) -> bool {
    let mut taints = node.spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    node.metadata.deletion_timestamp.is_none()
        && !taints.any(|taint| taint.key == TO_BE_DELETED_TAINT)
}

fn verdict(is_good: bool, body: &Value) -> Response<Body> {
    let status = if is_good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    respond(status, "application/json", format!("{body:#}"))
}

fn not_found() -> Response<Body> {
    respond(StatusCode::NOT_FOUND, "text/plain", "404 page not found\n".into())
}

fn respond(status: StatusCode, media_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(serve::full(body));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
