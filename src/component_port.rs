//! The HTTPS port of the scheduler or the controllers, with health checks and metrics.
//!
//! Access is as in upstream's delegating authorizer: health checks are open, administrators may read everything, and
//! the API server reviews all other requests.

use anyhow::{Context, Result};
use client::Client;
use client::reviews::{self, Reviewer};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, header};
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use stdx::pki::{Authority, CertSpec, Certificate};
use stdx::serve::{Body, PeerInfo, Security};
use stdx::tls::{ClientAuth, Limits, ServerTls};
use stdx::{FailureLog, Shutdown};
use tokio::net::TcpListener;

/// Delay before another attempt to listen on a port.
const RETRY_DELAY: Duration = Duration::from_secs(1);
const CACHE_TTL: Duration = Duration::from_secs(10);
const HEALTH_PATHS: [&str; 3] = ["healthz", "livez", "readyz"];
/// Prefixes of the families that describe the whole process.
const SHARED_FAMILIES: [&str; 3] = ["rest_client_", "leader_election_", "kubernetes_build_info"];
const TEXT: &str = "text/plain; charset=utf-8";

/// A component with such a port.
#[derive(Clone, Copy)]
pub(crate) struct Served {
    name: &'static str,
    pub default_port: u16,
    /// Prefix of its own metrics.
    families: &'static str,
}

pub(crate) const CONTROLLERS: Served =
    Served { name: "controllers", default_port: 10257, families: "workqueue_" };
pub(crate) const SCHEDULER: Served =
    Served { name: "scheduler", default_port: 10259, families: "scheduler_" };

// Flags of a component that has its own command; names are upstream's.
#[derive(Debug, clap::Args)]
pub(crate) struct PortFlags {
    /// IP address of the port for health checks and metrics.
    #[arg(long, default_value = "0.0.0.0", value_name = "IP")]
    bind_address: IpAddr,
    /// HTTPS port for health checks and metrics; 0 for none [default: 10257 for the controllers, 10259 for the
    /// scheduler].
    #[arg(long, value_name = "PORT")]
    secure_port: Option<u16>,
    /// Serving certificate of that port [default: a self-signed one].
    #[arg(long, value_name = "FILE", requires = "tls_private_key_file")]
    tls_cert_file: Option<PathBuf>,
    /// Private key of the serving certificate.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_private_key_file: Option<PathBuf>,
    /// Certificate authority of that port's clients; without it they need a bearer token.
    #[arg(long, value_name = "FILE")]
    client_ca_file: Option<PathBuf>,
}

impl PortFlags {
    /// Serves the port until shutdown.
    pub(crate) fn serve(&self, served: Served, client: &Client, shutdown: &Shutdown) -> Result<()> {
        let address =
            SocketAddr::new(self.bind_address, self.secure_port.unwrap_or(served.default_port));
        let (cert, key) = match self.tls_cert_file.clone().zip(self.tls_private_key_file.clone()) {
            _ if address.port() == 0 => return Ok(()),
            Some(given) => given,
            None => match self_signed(shutdown.clone()) {
                Ok(created) => created,
                // Such as on a read-only file system, where the component itself works.
                Err(error) => {
                    tracing::warn!(%address, error = format!("{error:#}"), "port stays closed; set --tls-cert-file");
                    return Ok(());
                }
            },
        };
        let client_ca = self.client_ca_file.clone();
        let tls = ServerTls {
            cert,
            key,
            client_ca,
            client_auth: ClientAuth::Optional,
            alpn: vec!["h2", "http/1.1"],
        };
        served.start(address, (tls, &Limits::default()), client, shutdown)
    }
}

/// Creates a certificate and its key, whose files exist until shutdown.
fn self_signed(shutdown: Shutdown) -> Result<(PathBuf, PathBuf)> {
    let dir = tempfile::TempDir::with_prefix("trireme-port-").context("creating a certificate")?;
    let [cert, key] = ["serving.crt", "serving.key"].map(|name| dir.path().join(name));
    let (dns_names, ips) = (vec!["localhost".to_owned()], vec![Ipv4Addr::LOCALHOST.into()]);
    let spec =
        CertSpec { cn: "localhost".into(), dns_names, ips, server: true, ..CertSpec::default() };
    Authority::create("localhost-ca")?.issue(&spec)?.write(&cert, &key)?;
    stdx::task::spawn("serving-certificate", async move {
        shutdown.triggered().await;
        drop(dir);
    });
    Ok((cert, key))
}

impl Served {
    /// Serves an address until shutdown; the client must be allowed to create reviews.
    pub(crate) fn start(
        self,
        address: SocketAddr,
        (tls, limits): (ServerTls, &Limits),
        client: &Client,
        shutdown: &Shutdown,
    ) -> Result<()> {
        // The handshake must verify certificates: the handler believes their subjects.
        let tls = ServerTls { client_auth: ClientAuth::Optional, ..tls }.load_limited(limits);
        let tls = tls.with_context(|| format!("certificates for the port of the {}", self.name))?;
        let config = reviews::Config {
            anonymous_auth: true,
            token_cache_ttl: CACHE_TTL,
            authorized_cache_ttl: CACHE_TTL,
            unauthorized_cache_ttl: CACHE_TTL,
        };
        let reviewer = Arc::new(Reviewer::new(client.clone(), config));
        listen(self.name, address, Security::Tls(tls), shutdown, move |peer, head| {
            let reviewer = reviewer.clone();
            Box::pin(async move { self.respond(&reviewer, &peer, &head).await })
        });
        Ok(())
    }

    async fn respond(self, reviewer: &Reviewer, peer: &PeerInfo, head: &Parts) -> Response<Body> {
        if let Some(response) = health(head) {
            return response;
        }
        if let Some(response) = rejection(reviewer, peer, head).await {
            return response;
        }
        let text = match head.uri.path() {
            "/metrics" => stdx::metrics::encode_where(&|name| {
                name.starts_with(self.families)
                    || SHARED_FAMILIES.iter().any(|prefix| name.starts_with(prefix))
            }),
            "/metrics/slis" => {
                client::metrics::health_checks(&HEALTH_PATHS.map(|path| ("ping", path, true)))
            }
            _ => return not_found(),
        };
        response(StatusCode::OK, stdx::metrics::MEDIA_TYPE, text)
    }
}

/// Serves only health checks, over plain HTTP.
pub(crate) fn serve_health(name: &'static str, address: SocketAddr, shutdown: &Shutdown) {
    listen(name, address, Security::Plain, shutdown, |_, head| {
        Box::pin(std::future::ready(health(&head).unwrap_or_else(not_found)))
    });
}

type Responding = futures::future::BoxFuture<'static, Response<Body>>;
type Handler = Arc<dyn Fn(PeerInfo, Parts) -> Responding + Send + Sync>;

/// Serves an address unless its port is 0.
fn listen(
    name: &'static str,
    address: SocketAddr,
    security: Security,
    shutdown: &Shutdown,
    handler: impl Fn(PeerInfo, Parts) -> Responding + Send + Sync + 'static,
) {
    if address.port() != 0 {
        stdx::task::spawn(
            "component-port",
            serve_when_free(name, address, security, shutdown.clone(), Arc::new(handler)),
        );
    }
}

/// A component works without its port, which another program may have had since before an upgrade.
async fn serve_when_free(
    name: &'static str,
    address: SocketAddr,
    security: Security,
    shutdown: Shutdown,
    handler: Handler,
) {
    let mut failures = FailureLog::new(format!("listening of the {name} on {address}"));
    while !shutdown.is_triggered() {
        let bound = TcpListener::bind(address).await;
        failures.record(&bound);
        if let Ok(listener) = bound {
            let service = move |peer, request: Request<_>| handler(peer, request.into_parts().0);
            return stdx::serve::listen(name, listener, security, shutdown, service).await;
        }
        shutdown.guard(tokio::time::sleep(RETRY_DELAY)).await;
    }
}

/// Response to a health check. A standby is healthy, and so is a component without an API server.
fn health(head: &Parts) -> Option<Response<Body>> {
    let path = head.uri.path().strip_prefix('/').filter(|path| HEALTH_PATHS.contains(path))?;
    let is_verbose = head.uri.query().is_some_and(|query| query.contains("verbose"));
    let text =
        if is_verbose { format!("[+]ping ok\n{path} check passed\n") } else { "ok".to_owned() };
    Some(response(StatusCode::OK, TEXT, text))
}

/// Response to a request that is not allowed.
async fn rejection(reviewer: &Reviewer, peer: &PeerInfo, head: &Parts) -> Option<Response<Body>> {
    let certificate = peer.certs.first().and_then(|leaf| Certificate::from_der(leaf));
    let user = match certificate.filter(|one| !one.common_name.is_empty()) {
        Some(one) if one.organizations.iter().any(|group| group == "system:masters") => {
            return None;
        }
        Some(one) => Some(reviews::certified(&one.common_name, &one.organizations)),
        None => reviewer.user(&head.headers).await,
    };
    let Some(user) = user else {
        return Some(failure(StatusCode::UNAUTHORIZED, "Unauthorized", "Unauthorized"));
    };
    let (path, verb) = (head.uri.path(), head.method.as_str().to_lowercase());
    match reviewer
        .is_allowed(&user, json!({"nonResourceAttributes": {"path": path, "verb": verb}}))
        .await
    {
        Ok(true) => None,
        Ok(false) => {
            let message =
                format!("forbidden: User {} cannot {verb} path {path:?}", user["username"]);
            Some(failure(StatusCode::FORBIDDEN, "Forbidden", &message))
        }
        Err(error) => {
            Some(failure(StatusCode::INTERNAL_SERVER_ERROR, "InternalError", &stdx::chain(&error)))
        }
    }
}

fn failure(code: StatusCode, reason: &str, message: &str) -> Response<Body> {
    let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "message": message, "reason": reason, "code": code.as_u16()});
    response(code, "application/json", status.to_string())
}

fn not_found() -> Response<Body> {
    response(StatusCode::NOT_FOUND, TEXT, "404 page not found\n".into())
}

fn response(code: StatusCode, media_type: &'static str, body: String) -> Response<Body> {
    let mut response = Response::new(stdx::serve::full(body));
    *response.status_mut() = code;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
