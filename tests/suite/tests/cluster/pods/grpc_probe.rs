//! gRPC probes, against a health service of this process.

use anyhow::Result;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use proto::health::health_check_response::ServingStatus;
use proto::health::health_server::{Health, HealthServer};
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use requirements::require;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use suite::KUBECTL;
use suite::namespace::{is_ready, shell, with};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::probes::strict;
use crate::CLUSTER;

/// Health service that reports `web` as serving while the flag is set.
#[derive(Clone)]
struct Switch(Arc<AtomicBool>);

#[tonic::async_trait]
impl Health for Switch {
    type WatchStream = futures::stream::Empty<Result<HealthCheckResponse, tonic::Status>>;

    async fn check(
        &self,
        request: tonic::Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<HealthCheckResponse>, tonic::Status> {
        if request.get_ref().service != "web" {
            return Err(tonic::Status::not_found("unknown service"));
        }
        let serving = self.0.load(Ordering::Relaxed);
        let status = if serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        Ok(tonic::Response::new(HealthCheckResponse { status: status.into() }))
    }

    async fn watch(
        &self,
        _: tonic::Request<HealthCheckRequest>,
    ) -> Result<tonic::Response<Self::WatchStream>, tonic::Status> {
        Err(tonic::Status::unimplemented("probes don't watch"))
    }
}

/// Serves health checks until it is dropped.
async fn serve(listener: TcpListener, health: Switch) -> std::io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = listener.accept().await?;
        let service = TowerToHyperService::new(HealthServer::new(health.clone()));
        let http = http2::Builder::new(TokioExecutor::new());
        connections.spawn(http.serve_connection(TokioIo::new(stream), service));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_readiness_probe_follows_the_health_service() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let ns = cluster.namespace("grpc").await?;
    let healthy = Arc::new(AtomicBool::new(false));
    let listener = TcpListener::bind((cluster.gateway()?, 0)).await?;
    let address = listener.local_addr()?;
    let server = tokio::spawn(serve(listener, Switch(healthy.clone())));
    // The demo image has no gRPC server: the Pod forwards its connections to this process.
    let forward = format!("exec nc -ll -p 5000 -e nc {} {}", address.ip(), address.port());
    let probe = strict(json!({"grpc": {"port": 5000, "service": "web"}}));
    let container = with(shell(&forward), json!({"readinessProbe": probe}));
    ns.pod("web", json!({"containers": [container]})).await?;
    let text = "Readiness probe failed: service unhealthy (responded with \"NOT_SERVING\")";
    ns.until_event("web", "Unhealthy", text).await;
    healthy.store(true, Ordering::Relaxed);
    ns.until_ready("web").await;
    healthy.store(false, Ordering::Relaxed);
    ns.until("web", "is not ready", |pod| !is_ready(pod)).await;
    server.abort();
    cluster.release().await
}
