//! The etcd v3 API over gRPC: one service per file, each a thin layer over [`Handle`].

mod auth;
mod cluster;
mod concurrency;
mod election;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod range_stream;
mod reflection;
mod snapshot;
mod unary;
mod watch;
mod watch_stream;

use proto::{
    etcdserverpb::{
        auth_server::AuthServer,
        cluster_server::ClusterServer,
        kv_server::{Kv as _, KvServer},
        lease_server::LeaseServer,
        maintenance_server::MaintenanceServer,
        watch_server::WatchServer,
    },
    health::health_server::HealthServer,
    v3electionpb::election_server::ElectionServer,
    v3lockpb::lock_server::LockServer,
};
use std::{collections::HashMap, convert::Infallible, sync::Arc};
use stdx::serve::PeerInfo;
use tonic::{Request, Status, body::Body, server::NamedService};
use tower::{ServiceExt as _, util::BoxCloneSyncService};

use crate::{Error, Handle, auth::Caller, proposals::MAX_BULK_BYTES};

/// Bytes that a message may have besides the largest request.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;
/// Metadata field of clients that want an error from a member without a leader.
const HAS_LEADER_FIELD: &str = "hasleader";

/// Metadata fields with a token, by precedence.
const TOKEN_FIELDS: [&str; 2] = ["token", "authorization"];
const BEARER: &str = "Bearer ";
/// Metadata field that marks requests of the JSON gateway; their certificates name no users.
pub(crate) const GATEWAY_FIELD: &str = "grpcgateway-accept";

pub(crate) fn routes(handle: &Handle) -> Result<Arc<Routes>, Error> {
    let limit = handle.inner.config.max_request_bytes + MESSAGE_OVERHEAD_BYTES;
    let kv_limit = if handle.inner.config.bulk_txns { limit.max(MAX_BULK_BYTES) } else { limit };
    let service = Service { handle: handle.clone() };
    let mut routes = Routes { service: service.clone(), by_name: HashMap::new() };
    routes.add(KvServer::new(service.clone()).max_decoding_message_size(kv_limit));
    routes.add(LeaseServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(WatchServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(ClusterServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(MaintenanceServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(AuthServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(LockServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(ElectionServer::new(service.clone()).max_decoding_message_size(limit));
    routes.add(HealthServer::new(service));
    reflection::add(&mut routes)?;
    Ok(Arc::new(routes))
}

type AnyService = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Infallible>;

/// The services of a member.
pub(crate) struct Routes {
    service: Service,
    by_name: HashMap<&'static str, AnyService>,
}

impl Routes {
    fn add<S>(&mut self, service: S)
    where
        S: tower::Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Future: Send + 'static,
    {
        self.by_name.insert(S::NAME, BoxCloneSyncService::new(service));
    }

    /// Dispatches a call to its method.
    pub(crate) async fn call(&self, request: http::Request<Body>) -> http::Response<Body> {
        let kv = &self.service;
        let served = match request.uri().path() {
            "/etcdserverpb.KV/Range" => unary::serve(request, |range| kv.range(range)).await,
            "/etcdserverpb.KV/Put" => unary::serve(request, |put| kv.put(put)).await,
            "/etcdserverpb.KV/Txn" => unary::serve(request, |txn| kv.txn(txn)).await,
            _ => Err(Box::new(request)),
        };
        match served {
            Ok(response) => response,
            Err(request) => Box::pin(self.call_service(*request)).await,
        }
    }

    async fn call_service(&self, request: http::Request<Body>) -> http::Response<Body> {
        let name = request.uri().path().trim_start_matches('/').split('/').next();
        let name = name.unwrap_or_default();
        let Some(service) = self.by_name.get(name).cloned() else {
            return Status::unimplemented(format!("unknown service {name}")).into_http();
        };
        let Ok(response) = service.oneshot(request).await;
        response
    }
}

/// State of every service.
#[derive(Clone)]
struct Service {
    handle: Handle,
}

impl Service {
    /// Returns a handle with the permissions of the request's client.
    fn client<T>(&self, request: &Request<T>) -> Handle {
        let metadata = request.metadata();
        let token = TOKEN_FIELDS.iter().find_map(|name| metadata.get(*name)).map(|value| {
            let text = String::from_utf8_lossy(value.as_bytes());
            text.strip_prefix(BEARER).unwrap_or(&text).into()
        });
        let names_users =
            self.handle.inner.config.client_cert_auth && metadata.get(GATEWAY_FIELD).is_none();
        let peer = request.extensions().get::<PeerInfo>();
        let certs = peer.filter(|peer| names_users && !peer.certs.is_empty());
        let certs = certs.map(|peer| peer.certs.clone());
        self.handle.with_caller(Caller::Client { token, certs })
    }

    /// Rejects a request that wants a leader if none is known.
    fn check_leader<T>(&self, request: &Request<T>) -> Result<(), Error> {
        let wants = wants_leader(request);
        if wants && !self.handle.inner.has_leader() {
            return Err(Error::NoLeader);
        }
        Ok(())
    }

    /// Rejects requests that learners don't serve.
    fn check_learner(&self) -> Result<(), Error> {
        if self.handle.inner.membership.is_learner() {
            return Err(Error::NotSupportedForLearner);
        }
        Ok(())
    }
}

fn wants_leader<T>(request: &Request<T>) -> bool {
    request.metadata().get(HAS_LEADER_FIELD).is_some_and(|value| value.as_bytes() == b"true")
}
