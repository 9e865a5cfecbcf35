//! Server with a listener, and requests over HTTPS.

use bytes::Bytes;
use http::{Request, Response};
use rustls_pki_types::ServerName;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use stdx::Shutdown;
use stdx::pki::{Authority, CertSpec};
use stdx::serve::Body;
use stdx::tls::{ClientAuth, ServerTls};
use stdx::wait::until;
use tokio_rustls::TlsConnector;

use crate::backend;
use crate::config::Config;
use crate::server::Server;
use crate::storage::Shared;

const LOCALHOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Writes a certificate for 127.0.0.1 and returns the settings of a server that uses it.
pub(crate) fn server_tls(authority: &Authority, folder: &Path) -> ServerTls {
    let spec =
        CertSpec { cn: "server".into(), ips: vec![LOCALHOST], server: true, ..CertSpec::default() };
    let issued = authority.issue(&spec).expect("a certificate");
    let write = |name: &str, text: &str| {
        let path = folder.join(name);
        stdx::pki::write_secret(&path, text.as_bytes()).expect("a writable folder");
        path
    };
    ServerTls {
        cert: write("server.crt", &issued.cert_pem),
        key: write("server.key", &issued.key_pem),
        client_ca: Some(write("ca.crt", authority.cert_pem())),
        client_auth: ClientAuth::Requested,
        alpn: vec!["http/1.1"],
    }
}

/// Ready server with a listener.
pub(crate) struct Listening {
    pub(crate) server: Arc<Server>,
    authority: Authority,
}

impl Listening {
    /// Starts a server with changes to its configuration.
    pub(crate) async fn start(
        storage: Shared,
        folder: &Path,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        let authority = Authority::create("authority").expect("an authority");
        let (key, _) = stdx::pki::signing_key().expect("a key");
        let path = folder.join("sa.key");
        stdx::pki::write_secret(&path, key.as_bytes()).expect("a writable folder");
        let address = SocketAddr::new(LOCALHOST, 0);
        let mut config = Config::new("m1", address, server_tls(&authority, folder));
        config.signing_key = path;
        change(&mut config);
        let server = Server::start(config, storage, Shutdown::new()).await.expect("a server");
        let listening = Self { server, authority };
        until("the server is ready", || async { listening.get("/readyz").await.status() == 200 })
            .await;
        listening
    }

    /// Sends a request of `admin` in the group `system:masters`.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Response<Body> {
        send(&self.authority, self.server.address, request).await
    }

    pub(crate) async fn get(&self, path: &str) -> Response<Body> {
        self.send(Request::get(path).body(Bytes::new()).expect("a request")).await
    }

    /// Stops the server and waits until it has.
    pub(crate) async fn stop(self) {
        self.server.shutdown.trigger();
        self.server.closed().await;
    }
}

/// Sends a request of `admin` with a client certificate over a connection of its own.
pub(crate) async fn send(
    authority: &Authority,
    address: SocketAddr,
    mut request: Request<Bytes>,
) -> Response<Body> {
    use http_body_util::BodyExt;
    let spec = CertSpec {
        cn: "admin".into(),
        organizations: vec!["system:masters".into()],
        client: true,
        ..CertSpec::default()
    };
    let issued = authority.issue(&spec).expect("a certificate");
    let identity = (issued.cert_pem.as_bytes(), issued.key_pem.as_bytes());
    let tls =
        stdx::tls::client_from_pem(authority.cert_pem().as_bytes(), Some(identity), &["http/1.1"]);
    let tls = TlsConnector::from(tls.expect("TLS settings"));
    let stream =
        backend::tcp(&address.ip().to_string(), address.port()).await.expect("a connection");
    let stream = tls.connect(ServerName::from(LOCALHOST), stream).await.expect("TLS");
    let mut connection = backend::handshake(Box::new(stream)).await.expect("HTTP");
    request.headers_mut().insert("host", http::HeaderValue::from_static("127.0.0.1"));
    let response = connection.send_request(request.map(stdx::serve::full)).await;
    let response = response.expect("a response");
    // The connection ends with the body.
    response.map(|body| {
        let body = body.map_frame(move |frame| {
            let _open = &connection;
            frame
        });
        body.map_err(Into::into).boxed_unsync()
    })
}
