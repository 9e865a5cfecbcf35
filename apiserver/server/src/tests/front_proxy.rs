//! The client certificate that aggregated API servers get.

use stdx::pki::{Authority, CertSpec};

use super::https::server_tls;
use super::*;
use crate::backend::{Backend, Place};

/// Starts a server that responds with the client's certificate in DER.
async fn backend(folder: &std::path::Path, shutdown: Shutdown) -> Backend {
    let authority = Authority::create("backend").expect("an authority");
    let tls = server_tls(&authority, folder).load().expect("TLS settings");
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("an address").port();
    let service = |peer: stdx::serve::PeerInfo, _| async move {
        let certificate = peer.certs.first().map(|der| der.to_vec()).unwrap_or_default();
        http::Response::new(stdx::serve::full(certificate))
    };
    stdx::task::spawn(
        "backend",
        stdx::serve::listen("backend", listener, Some(tls), shutdown, service),
    );
    let place = Place::Host { host: "127.0.0.1".into(), port };
    Backend { place, ca: Bytes::new(), insecure: true, front_proxy: true }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_certificate_is_used_although_connections_are_open() {
    let (rig, folder) = (Rig::start().await, tempfile::tempdir().expect("a directory"));
    let backend = backend(folder.path(), rig.server.shutdown.clone()).await;
    let has_name = async |name: &str| {
        let request = http::Request::new(Bytes::new());
        let response = rig.server.state.backends.call(&backend, request).await;
        String::from_utf8_lossy(response.expect("a response").body()).contains(name)
    };
    assert!(has_name("front-proxy-client").await);
    let spec = CertSpec { cn: "renewed".into(), client: true, ..CertSpec::default() };
    let issued = Authority::create("proxy").and_then(|authority| authority.issue(&spec));
    let issued = issued.expect("a certificate");
    rig.server
        .state
        .backends
        .front_proxy
        .set((issued.cert_pem.into_bytes(), issued.key_pem.into_bytes()));
    assert!(has_name("renewed").await);
}

#[tokio::test(start_paused = true)]
async fn requests_of_a_starting_server_wait_for_its_certificate() {
    let proxy = crate::backend::front_proxy::FrontProxy::default();
    let (identity, ()) = tokio::join!(proxy.identity(), async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        proxy.set((b"certificate".to_vec(), b"key".to_vec()));
    });
    assert_eq!(identity.expect("an identity").0, b"certificate");
}
