//! Server of the resource metrics API, `metrics.k8s.io`, for `kubectl top` and autoscalers.
//!
//! It scrapes `/metrics/resource` of every node and keeps the last two samples in memory. API
//! servers pass requests to it, and it asks them about the access of each.

mod access;
mod resources;
mod scrape;
mod usage;

use api::status::Status;
use client::{Client, Informers, Kind};
use http::{Response, StatusCode, header, request::Parts};
use k8s_openapi::api::core::v1::Pod;
use resources::{Query, Resources};
use serde_json::Value;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::{path::PathBuf, sync::Arc, time::Duration};
use stdx::Shutdown;
use stdx::serve::{self, Body, PeerInfo};
use stdx::tls::{ClientAuth, ClientTls, ServerTls};
use tokio::net::TcpListener;

pub struct Config {
    pub port: u16,
    /// Directory with `tls.crt` and `tls.key`.
    pub cert_dir: PathBuf,
    /// Directory with the entries of the ConfigMap `extension-apiserver-authentication`.
    pub authentication_dir: PathBuf,
    /// Directory with `ca.crt` and `token`, for requests to nodes.
    pub account_dir: PathBuf,
    /// Interval of scrapes.
    pub resolution: Duration,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Tls(#[from] stdx::tls::Error),
    #[error("listen on port {port}")]
    Listen { port: u16, source: std::io::Error },
}

struct Server {
    access: access::Access,
    resources: Resources,
}

/// Serves until shutdown.
pub async fn run(config: Config, client: Client, shutdown: Shutdown) -> Result<(), Error> {
    let tls = ServerTls {
        cert: config.cert_dir.join("tls.crt"),
        key: config.cert_dir.join("tls.key"),
        client_ca: Some(config.authentication_dir.join("requestheader-client-ca-file")),
        client_auth: ClientAuth::Optional,
        alpn: vec!["h2", "http/1.1"],
    };
    let (tls, port) = (tls.load()?, config.port);
    let listener = match TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)).await {
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await,
        bound => bound,
    };
    let listener = listener.map_err(|source| Error::Listen { port, source })?;
    let informers = Informers::new(client.clone(), shutdown.clone());
    let scraper = scrape::Scraper {
        tls: ClientTls { ca: Some(config.account_dir.join("ca.crt")), ..ClientTls::default() },
        token_file: config.account_dir.join("token"),
        nodes: informers.of(),
        store: Arc::default(),
    };
    let server = Arc::new(Server {
        access: access::Access { client, dir: config.authentication_dir },
        resources: Resources {
            nodes: informers.of(),
            pods: informers.metadata(&Pod::resource()),
            store: scraper.store.clone(),
        },
    });
    let service = move |peer: PeerInfo, request: http::Request<hyper::body::Incoming>| {
        let (server, (request, _)) = (server.clone(), request.into_parts());
        async move { respond(server.handle(&peer, &request).await) }
    };
    tokio::join!(
        shutdown.guard(Box::pin(scraper.run(config.resolution))),
        Box::pin(serve::listen("metrics", listener, Some(tls), shutdown.clone(), service)),
    );
    Ok(())
}

impl Server {
    async fn handle(&self, peer: &PeerInfo, request: &Parts) -> Result<Value, Status> {
        match request.uri.path() {
            "/readyz" if !self.resources.is_ready() => {
                Err(Status::new(503, "ServiceUnavailable", "no node was scraped twice yet"))
            }
            "/readyz" | "/livez" => Ok("ok".into()),
            _ => {
                let user = self.access.authenticate(peer, &request.headers).await?;
                let query = Query::parse(request)?;
                self.access.authorize(user, &query).await?;
                self.resources.read(&query)
            }
        }
    }
}

fn respond(result: Result<Value, Status>) -> Response<Body> {
    let (code, body) =
        result.map_or_else(|status| (status.code, status.to_value()), |body| (200, body));
    let mut response = Response::new(serve::full(body.to_string()));
    *response.status_mut() =
        StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let json = header::HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    response
}
