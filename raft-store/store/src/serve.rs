//! Client listeners: gRPC, JSON and plain HTTP on the same port, with or without TLS.

use std::{io, sync::Arc, time::Instant};

use futures::{FutureExt, future::BoxFuture};
use http::{Method, Request, Response, header::CONTENT_TYPE};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use stdx::{
    Shutdown,
    serve::{Body, Listener, PeerInfo, Security},
    tls::{Limits, ServerTls},
};
use tokio::net::TcpListener;

pub use stdx::serve::Address;

use crate::{
    Error, Handle,
    auth::common_name,
    gateway,
    grpc::{self, Routes},
    http as plain,
};

/// Requests that an address serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Serves {
    All,
    Grpc,
    /// The JSON gateway and plain HTTP.
    Http,
    /// Metrics and health checks.
    Metrics,
}

/// An address to listen on for clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listen {
    pub address: Address,
    /// Whether the address uses TLS.
    pub secure: bool,
    pub serves: Serves,
}

/// Configuration of client listeners.
#[derive(Debug, Clone, Default)]
pub struct Serving {
    pub listen: Vec<Listen>,
    /// Certificates, for addresses with TLS.
    pub tls: Option<ServerTls>,
    /// Restrictions of TLS.
    pub limits: Limits,
}

impl From<&crate::Config> for Serving {
    fn from(config: &crate::Config) -> Self {
        let listen = config.listen_client.clone();
        Self { listen, tls: config.client_tls.clone(), limits: config.client_tls_limits.clone() }
    }
}

/// Serves clients on all addresses until shutdown.
pub async fn serve(serving: Serving, handle: Handle, shutdown: Shutdown) -> Result<(), Error> {
    bind(serving, handle, shutdown).await?.await;
    Ok(())
}

/// Binds all addresses; the returned future serves clients on them until shutdown.
pub fn bind(
    serving: Serving,
    handle: Handle,
    shutdown: Shutdown,
) -> BoxFuture<'static, Result<BoxFuture<'static, ()>, Error>> {
    Box::pin(bind_all(serving, handle, shutdown))
}

async fn bind_all(
    serving: Serving,
    handle: Handle,
    shutdown: Shutdown,
) -> Result<BoxFuture<'static, ()>, Error> {
    let tls = load(serving.tls, &serving.limits)?;
    let routes = grpc::routes(&handle)?;
    let mut running = Vec::with_capacity(serving.listen.len());
    for (Listen { address, serves, .. }, transport) in endpoints(&serving.listen) {
        let security = match (transport, &tls) {
            (Transport::Plain, _) => Security::Plain,
            (Transport::Tls, Some(tls)) => Security::Tls(tls.clone()),
            (Transport::Either, Some(tls)) => Security::Either(tls.clone()),
            (_, None) => {
                return Err(Error::Start("listener with TLS, but no certificate".to_owned()));
            }
        };
        let endpoint = Endpoint { handle: handle.clone(), routes: routes.clone(), serves };
        let shutdown = shutdown.clone();
        let listener = address.bind().await;
        running.push(match listener.map_err(|error| bind_error(&address, &error))? {
            Listener::Tcp(listener) => endpoint.run(listener, security, shutdown).boxed(),
            Listener::Unix(listener) => endpoint.run(listener, security, shutdown).boxed(),
        });
    }
    Ok(futures::future::join_all(running).map(drop).boxed())
}

/// Serves clients on bound listeners until shutdown.
pub async fn serve_on(
    listeners: Vec<TcpListener>,
    tls: Option<ServerTls>,
    handle: Handle,
    shutdown: Shutdown,
) -> Result<(), Error> {
    let tls = load(tls, &handle.inner.config.client_tls_limits)?;
    let routes = grpc::routes(&handle)?;
    let running = listeners.into_iter().map(|listener| {
        let endpoint =
            Endpoint { handle: handle.clone(), routes: routes.clone(), serves: Serves::All };
        endpoint.run(listener, tls.clone(), shutdown.clone())
    });
    futures::future::join_all(running).await;
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Transport {
    Plain,
    Tls,
    Either,
}

/// Merges entries with the same address: one that is given with and without TLS accepts both.
/// Addresses for metrics are not merged with others, which would open them to requests for keys.
fn endpoints(listen: &[Listen]) -> Vec<(Listen, Transport)> {
    let mut endpoints: Vec<(Listen, Transport)> = Vec::with_capacity(listen.len());
    for one in listen {
        let transport = if one.secure { Transport::Tls } else { Transport::Plain };
        let is_metrics = |listen: &Listen| listen.serves == Serves::Metrics;
        let is_same =
            |known: &Listen| known.address == one.address && is_metrics(known) == is_metrics(one);
        match endpoints.iter_mut().find(|(known, _)| is_same(known)) {
            Some((known, known_transport)) => {
                if known.serves != one.serves {
                    known.serves = Serves::All;
                }
                if *known_transport != transport {
                    *known_transport = Transport::Either;
                }
            }
            None => endpoints.push((one.clone(), transport)),
        }
    }
    endpoints
}

fn bind_error(endpoint: &Address, error: &io::Error) -> Error {
    Error::Start(format!("listening for clients on {endpoint}: {error}"))
}

fn load(
    tls: Option<ServerTls>,
    limits: &Limits,
) -> Result<Option<Arc<rustls::ServerConfig>>, Error> {
    let tls =
        tls.map(|files| ServerTls { alpn: vec!["h2", "http/1.1"], ..files }.load_limited(limits));
    tls.transpose().map_err(|error| Error::Start(stdx::chain(&error)))
}

/// A bound address and what it serves.
struct Endpoint {
    handle: Handle,
    routes: Arc<Routes>,
    serves: Serves,
}

impl Endpoint {
    async fn run<L: stdx::serve::Accept>(
        self,
        listener: L,
        security: impl Into<Security>,
        shutdown: Shutdown,
    ) {
        let endpoint = Arc::new(self);
        let service = move |peer, request| endpoint.clone().respond(peer, request);
        stdx::serve::listen("client", listener, security, shutdown, service).await;
    }

    async fn respond(
        self: Arc<Self>,
        peer: PeerInfo,
        request: Request<Incoming>,
    ) -> Response<Body> {
        let kind = request.headers().get(CONTENT_TYPE).map(http::HeaderValue::as_bytes);
        let is_grpc = kind.is_some_and(|kind| kind.starts_with(b"application/grpc"));
        match (is_grpc, self.serves) {
            (true, Serves::All | Serves::Grpc) => self.serve_grpc(peer, request).await,
            (false, Serves::All | Serves::Http) => Box::pin(self.serve_http(peer, request)).await,
            (false, Serves::Metrics) if is_about_health(request.uri().path()) => {
                Box::pin(plain::respond(&self.handle, &request)).await
            }
            _ => plain::not_found(),
        }
    }

    async fn serve_grpc(&self, peer: PeerInfo, mut request: Request<Incoming>) -> Response<Body> {
        // Streams respond at once, so this measures unary calls.
        let (began, slow) = (Instant::now(), self.handle.inner.config.slow_call);
        let (remote, uri) = (peer.addr, request.uri().clone());
        let grpc = &self.handle.inner.metrics.grpc;
        let counted = grpc.start(request.uri().path(), request.headers());
        request.extensions_mut().insert(peer);
        let request = match &counted {
            Some(call) => call.watch(request),
            None => request.map(tonic::body::Body::new),
        };
        let response = self.routes.call(request).await;
        let took = began.elapsed();
        if took > slow {
            tracing::warn!(?took, ?remote, call = uri.path(), "request stats");
        }
        match counted {
            Some(call) => call.follow(response),
            None => response.map(|body| body.map_err(Into::into).boxed_unsync()),
        }
    }

    /// Whether this is a JSON request with a client certificate that names a user. As in etcd, the
    /// gateway would ignore that name.
    fn ignores_common_name(&self, head: &http::request::Parts, peer: &PeerInfo) -> bool {
        let inner = &self.handle.inner;
        inner.config.client_cert_auth
            && head.uri.path().starts_with(gateway::PREFIX)
            && inner.state().auth.read().is_enabled()
            && common_name(&peer.certs).is_some_and(|name| !name.is_empty())
    }

    async fn serve_http(&self, peer: PeerInfo, request: Request<Incoming>) -> Response<Body> {
        let (mut head, body) = request.into_parts();
        gateway::rename(&mut head.uri);
        let cors = &self.handle.inner.config.cors;
        if let Some(host) = cors.rejected_host(&head).filter(|_| !peer.is_secure) {
            tracing::warn!(host, "host not allowed");
            return plain::misdirected(&host);
        }
        if self.ignores_common_name(&head, &peer) {
            return plain::rejected_common_name();
        }
        let (request_headers, handle) = (head.headers.clone(), self.handle.clone());
        let request = Request::from_parts(head, body);
        let mut response = if request.method() == Method::OPTIONS {
            Response::new(stdx::serve::empty())
        } else if handle.inner.config.grpc_gateway
            && request.uri().path().starts_with(gateway::PREFIX)
        {
            let limit = self.handle.inner.config.max_request_bytes * 2 + JSON_OVERHEAD;
            Box::pin(gateway::respond(self.routes.clone(), peer, request, limit)).await
        } else {
            plain::respond(&self.handle, &request).await
        };
        handle.inner.config.cors.add_headers(&request_headers, response.headers_mut());
        response
    }
}

fn is_about_health(path: &str) -> bool {
    let first = path.split('/').nth(1);
    first.is_some_and(|first| ["metrics", "health", "livez", "readyz"].contains(&first))
}

/// Bytes of a JSON request besides those of the largest request in base64.
const JSON_OVERHEAD: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_on_one_address_share_a_listener() {
        let listen = |port: u16, secure, serves| Listen {
            address: Address::Tcp(([127, 0, 0, 1], port).into()),
            secure,
            serves,
        };
        let given = [
            listen(1, true, Serves::Grpc),
            listen(2, false, Serves::Metrics),
            listen(1, false, Serves::Http),
            listen(2, false, Serves::Metrics),
            listen(1, false, Serves::Metrics),
        ];
        let endpoints = endpoints(&given);
        let found: Vec<_> =
            endpoints.iter().map(|(endpoint, transport)| (endpoint.serves, *transport)).collect();
        let metrics = (Serves::Metrics, Transport::Plain);
        assert_eq!(found, [(Serves::All, Transport::Either), metrics, metrics]);
    }
}
