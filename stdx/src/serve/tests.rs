//! TLS and plain text on one port, timeouts, the connection limit and shutdown.

use super::*;
use crate::pki::{Authority, CertSpec};
use crate::tls::{ServerTls, client_from_pem};
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::{Mutex, mpsc};
use tokio_rustls::TlsConnector;

/// Sends a request and reads the whole response.
async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> String {
    stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut response = Vec::new();
    // Some servers close without a TLS close_notify.
    stream.read_to_end(&mut response).await.ok();
    String::from_utf8(response).unwrap()
}

#[tokio::test]
async fn one_port_serves_tls_and_plain_text() {
    let authority = Authority::create("test").unwrap();
    let (cn, dns_names) = ("server".to_owned(), vec!["localhost".to_owned()]);
    let spec = CertSpec { cn, dns_names, server: true, ..CertSpec::default() };
    let issued = authority.issue(&spec).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (cert, key) = (dir.path().join("server.crt"), dir.path().join("server.key"));
    std::fs::write(&cert, &issued.cert_pem).unwrap();
    std::fs::write(&key, &issued.key_pem).unwrap();
    let tls = ServerTls { cert, key, ..ServerTls::default() }.load().unwrap();
    let client = client_from_pem(authority.cert_pem().as_bytes(), None, &["http/1.1"]).unwrap();

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let stop = Shutdown::new();
    let service = |_: PeerInfo, _: Request<Incoming>| async { Response::new(full("hello")) };
    let serving =
        tokio::spawn(listen("test", listener, Security::Either(tls), stop.clone(), service));

    let plain = ask(TcpStream::connect(address).await.unwrap()).await;
    assert!(plain.starts_with("HTTP/1.1 200") && plain.ends_with("hello"), "{plain}");
    let connection = TcpStream::connect(address).await.unwrap();
    let connector = TlsConnector::from(client);
    let stream = connector.connect("localhost".try_into().unwrap(), connection).await.unwrap();
    let secret = ask(stream).await;
    assert!(secret.starts_with("HTTP/1.1 200") && secret.ends_with("hello"), "{secret}");
    // A connection closed before it sent anything.
    drop(TcpStream::connect(address).await.unwrap());
    stop.trigger();
    serving.await.unwrap();
}

/// In-memory connections, which work with paused time.
struct MemoryListener(Mutex<mpsc::UnboundedReceiver<DuplexStream>>);

impl Accept for MemoryListener {
    type Stream = DuplexStream;

    async fn next(&self) -> io::Result<(DuplexStream, Option<SocketAddr>)> {
        let connection = self.0.lock().await.recv().await;
        connection
            .map(|connection| (connection, None))
            .ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

/// Serves in-memory connections; the returned function opens one.
fn serve_in_memory<S, F>(limit: usize, stop: Shutdown, service: S) -> impl Fn() -> DuplexStream
where
    S: Fn(PeerInfo, Request<Incoming>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let (sender, connections) = mpsc::unbounded_channel();
    let (connections, limit) =
        (MemoryListener(Mutex::new(connections)), ConnectionLimit::new(limit));
    tokio::spawn(accept("test", connections, limit, Security::Plain, stop, service));
    move || {
        let (near, far) = duplex(1024);
        sender.send(far).unwrap();
        near
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_without_a_complete_request_times_out() {
    let connect =
        serve_in_memory(8, Shutdown::new(), |_, _| async { Response::new(full("hello")) });
    let whole = "GET / HTTP/1.1\r\nhost: x\r\n\r\n";
    for begun in ["", "P", "PRI * HTTP/2.0\r\n", "GET / HTTP/1.1\r\nhost: x\r\n", whole] {
        let mut stream = connect();
        stream.write_all(begun.as_bytes()).await.unwrap();
        let mut response = String::new();
        let end =
            tokio::time::timeout(10 * REQUEST_HEAD_TIMEOUT, stream.read_to_string(&mut response));
        end.await.unwrap_or_else(|_| panic!("still open after {begun:?}")).unwrap();
        assert_eq!(response.ends_with("hello"), begun == whole, "{begun:?}: {response}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_gets_time_for_its_first_request_at_shutdown() {
    let stop = Shutdown::new();
    let connect = serve_in_memory(8, stop.clone(), |_, _| async { Response::new(full("hello")) });
    let (late, mut silent) = (connect(), connect());
    tokio::time::sleep(FIRST_REQUEST_TIMEOUT / 4).await;
    stop.trigger();
    tokio::time::sleep(FIRST_REQUEST_TIMEOUT / 4).await;
    assert!(ask(late).await.ends_with("hello"));
    let closed = tokio::time::timeout(FIRST_REQUEST_TIMEOUT, silent.read_u8()).await;
    assert_eq!(closed.expect("closed in time").unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn connections_beyond_the_limit_wait() {
    let open = Arc::new([const { AtomicUsize::new(0) }; 2]);
    let counted = open.clone();
    let connect = serve_in_memory(2, Shutdown::new(), move |_, _| {
        let open = counted.clone();
        async move {
            let now = open[0].fetch_add(1, Ordering::Relaxed) + 1;
            open[1].fetch_max(now, Ordering::Relaxed);
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            open[0].fetch_sub(1, Ordering::Relaxed);
            Response::new(full("hello"))
        }
    });
    let responses = futures::future::join_all((0..8).map(|_| ask(connect()))).await;
    assert!(responses.iter().all(|response| response.ends_with("hello")), "{responses:?}");
    assert_eq!(open[1].load(Ordering::Relaxed), 2, "most at once");
}

#[tokio::test]
async fn a_request_may_have_many_headers() {
    use hyper::client::conn::{http1, http2};
    let connect = serve_in_memory(4, Shutdown::new(), |_, request| async move {
        Response::new(full(request.headers().get_all("group").iter().count().to_string()))
    });
    let request = |groups: usize| {
        let add = |request: http::request::Builder, group| request.header("group", group);
        (0..groups).fold(Request::get("http://x/"), add).body(empty()).unwrap()
    };
    let (mut first, connection) = http1::handshake(TokioIo::new(connect())).await.unwrap();
    tokio::spawn(connection);
    let (mut second, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(connect())).await.unwrap();
    tokio::spawn(connection);
    for response in
        [first.send_request(request(2000)).await, second.send_request(request(2000)).await]
    {
        assert_eq!(response.unwrap().into_body().collect().await.unwrap().to_bytes(), "2000");
    }
    first.ready().await.unwrap();
    assert_eq!(first.send_request(request(MAX_HEADERS + 1)).await.unwrap().status(), 431);
}
