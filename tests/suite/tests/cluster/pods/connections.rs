//! The proxy subresources, and the WebSocket protocols that kubectl doesn't use.

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use futures::{SinkExt, StreamExt};
use harness::WAIT_TIMEOUT;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::{body::Incoming, upgrade::Upgraded};
use hyper_util::rt::TokioIo;
use requirements::require;
use serde_json::{Value, json};
use suite::namespace::{Namespace, shell, with};
use suite::shared::ClusterRef;
use suite::wait::until;
use suite::{KUBECTL, SLEEP};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::{Message, handshake::client::generate_key, protocol::Role};

use crate::CLUSTER;

const PAGE: &str = r#"<a href="/x">"#;

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// An HTTP/1.1 client with a token.
struct Browser {
    ns: Namespace,
    master: http::Uri,
    tls: tokio_rustls::TlsConnector,
    token: String,
}

impl Browser {
    async fn new(cluster: &ClusterRef, name: &str) -> Result<Self> {
        let ns = cluster.namespace(name).await?;
        let account = format!("--serviceaccount={name}:default");
        ns.kubectl
            .stdout(&[
                "create",
                "clusterrolebinding",
                name,
                "--clusterrole=cluster-admin",
                &account,
            ])
            .await?;
        let token = ns.kubectl.stdout(&["create", "token", "default"]).await?.trim().to_owned();
        let ca = std::fs::read(cluster.dir().join("pki/ca.crt"))?;
        let tls = stdx::tls::client_from_pem(&ca, None, &["http/1.1"])?.into();
        let browser = Self { ns, master: cluster.url_of("master-1")?.parse()?, tls, token };
        until("the binding applies", || async {
            browser
                .call("GET", "/api/v1/nodes")
                .await
                .is_ok_and(|response| response.status() == 200)
        })
        .await;
        Ok(browser)
    }

    /// Starts a Pod that serves [`PAGE`] on port 8471 of its address and on port 8472 of loopback; returns its path.
    async fn web(&self, name: &str, host_network: bool) -> Result<String> {
        let script = format!(
            "mkdir -p /w/d; cd /w; printf '{PAGE}' >index.html; httpd -p $IP:8471 && httpd -p 127.0.0.1:8472 && echo up; {SLEEP}"
        );
        let env = json!([{"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]);
        let container =
            with(shell(&script), json!({"env": env, "ports": [{"containerPort": 8471}]}));
        self.ns.pod(name, json!({"nodeName": "node-1", "hostNetwork": host_network, "containers": [container]})).await?;
        self.ns.until_ready(name).await;
        until("the Pod listens", || async {
            self.ns.logs(name, &[]).await.is_ok_and(|log| log == "up\n")
        })
        .await;
        Ok(format!("{}/{name}", self.ns.path("v1/pods")))
    }

    async fn send(&self, request: http::request::Builder) -> Result<Response<Incoming>> {
        let master = self.master.authority().context("an address")?;
        let stream = tokio::net::TcpStream::connect(master.as_str()).await?;
        let stream = self.tls.connect(master.host().to_owned().try_into()?, stream).await?;
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(connection.with_upgrades());
        Ok(sender
            .send_request(request.header("host", master.as_str()).body(String::new())?)
            .await?)
    }

    async fn call(&self, method: &str, path: &str) -> Result<Response<String>> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("authorization", format!("Bearer {}", self.token));
        let (head, body) = self.send(request).await?.into_parts();
        Ok(Response::from_parts(head, String::from_utf8(body.collect().await?.to_bytes().into())?))
    }

    /// Opens a WebSocket with the token in a subprotocol.
    async fn open(&self, request: http::request::Builder, protocol: &str) -> Result<Socket> {
        let token = URL_SAFE_NO_PAD.encode(&self.token);
        let protocols = format!("base64url.bearer.authorization.k8s.io.{token}, {protocol}");
        let request = request
            .header("connection", "Upgrade")
            .header("upgrade", "websocket")
            .header("sec-websocket-version", "13")
            .header("sec-websocket-key", generate_key())
            .header("sec-websocket-protocol", protocols);
        let response = self.send(request).await?;
        ensure!(response.status() == 101, "{}", response.status());
        assert_eq!(response.headers()["sec-websocket-protocol"], protocol);
        let upgraded = TokioIo::new(hyper::upgrade::on(response).await?);
        Ok(WebSocketStream::from_raw_socket(upgraded, Role::Client, None).await)
    }
}

async fn next(socket: &mut Socket) -> Result<Message> {
    Ok(tokio::time::timeout(WAIT_TIMEOUT, socket.next()).await?.context("a message")??)
}

/// All messages up to the server's close.
async fn messages(mut socket: Socket) -> Result<Vec<Message>> {
    let mut all = Vec::new();
    loop {
        match next(&mut socket).await? {
            Message::Close(_) => return Ok(all),
            message => all.push(message),
        }
    }
}

/// The content of the first four channels.
async fn channels(socket: Socket) -> Result<[String; 4]> {
    let mut all = <[String; 4]>::default();
    for message in messages(socket).await? {
        let (is_text, bytes) = (message.is_text(), message.into_data());
        let (channel, content) = match is_text {
            true => (bytes[0] - b'0', STANDARD.decode(&bytes[1..])?),
            false => (bytes[0], bytes[1..].to_vec()),
        };
        all[usize::from(channel)] += str::from_utf8(&content)?;
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_proxy_reaches_addresses_but_not_loopback() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let browser = Browser::new(&cluster, "proxy-address").await?;
    let (own, host) = tokio::try_join!(browser.web("own", false), browser.web("host", true))?;
    for object in [&own, &host, "/api/v1/nodes/node-1"] {
        let page = browser.call("GET", &format!("{object}:8471/proxy/")).await?;
        assert_eq!(*page.body(), format!(r#"<a href="{object}:8471/proxy/x">"#));
        let refused = browser.call("GET", &format!("{object}:8472/proxy/")).await?;
        assert!(
            refused.status() == 503 && refused.body().contains("connection refused"),
            "{refused:?}"
        );
    }
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_page_works_behind_the_proxy() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let browser = Browser::new(&cluster, "proxy").await?;
    let proxy = browser.web("proxy", false).await? + "/proxy";
    for method in ["GET", "HEAD"] {
        for (path, status, location) in [("?a=b", 301, "/?a=b"), ("/d", 302, "/d/")] {
            let moved = browser.call(method, &format!("{proxy}{path}")).await?;
            assert_eq!(moved.status(), status, "{moved:?}");
            assert_eq!(moved.headers()["location"], format!("{proxy}{location}"));
        }
        assert_eq!(browser.call(method, &format!("{proxy}/")).await?.status(), 200);
    }
    assert_eq!(
        browser.call("OPTIONS", &format!("{proxy}/")).await?.status(),
        501,
        "httpd's response"
    );
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_over_websocket_has_a_message_per_event() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let browser = Browser::new(&cluster, "websocket-watch").await?;
    let create =
        async |name| browser.ns.post("v1/secrets", json!({"metadata": {"name": name}})).await;
    let path = browser.ns.path("v1/secrets") + "?watch=1";
    tokio::try_join!(create("a"), create("b"))?;
    let mut json = browser.open(Request::get(&path), "base64.binary.k8s.io").await?;
    let request = Request::get(&path).header("accept", "application/vnd.kubernetes.protobuf");
    let mut protobuf = browser.open(request, "any").await?;
    create("c").await?;
    for name in ["a", "b", "c"] {
        let (text, binary) = (next(&mut json).await?, next(&mut protobuf).await?);
        assert!(text.is_text() && binary.is_binary());
        assert_eq!(
            serde_json::from_str::<Value>(text.to_text()?)?["object"]["metadata"]["name"],
            name
        );
        assert!(binary.into_data().starts_with(b"\n\x05ADDED"));
    }
    json.close(None).await?;
    assert!(next(&mut json).await?.is_close());
    let invalid = browser.open(Request::get(path + "&labelSelector=("), "any").await;
    assert!(invalid.is_err_and(|error| error.to_string() == "400 Bad Request"));
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_and_exec_speak_every_websocket_protocol() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let browser = Browser::new(&cluster, "websocket-exec").await?;
    let pod = browser.web("web", false).await?;
    let open = async |path: &str, protocol: &str| {
        browser.open(Request::get(format!("{pod}/{path}")), protocol).await
    };
    assert_eq!(
        messages(open("log", "binary.k8s.io").await?).await?,
        ["", "up\n"].map(Message::binary)
    );
    assert_eq!(
        messages(open("log", "base64.binary.k8s.io").await?).await?,
        ["", "dXAK"].map(Message::text)
    );
    assert!(open("log", "other").await.is_err_and(|error| error.to_string() == "403 Forbidden"));
    let success = r#"{"metadata":{},"status":"Success"}"#;
    for (version, status) in
        [("", ""), ("base64.", ""), ("v4.", success), ("v4.base64.", success), ("v5.", success)]
    {
        let mut socket =
            open("exec?stdout=1&command=echo", &format!("{version}channel.k8s.io")).await?;
        assert_eq!(next(&mut socket).await?.len(), 1, "the session starts with an empty message");
        assert_eq!(channels(socket).await?, ["", "\n", "", status], "{version}");
    }
    let [.., error] =
        channels(open("exec?stdout=1&command=false", "channel.k8s.io").await?).await?;
    assert!(error.starts_with("command terminated with non-zero exit code"), "{error}");
    cluster.release().await
}

#[tokio::test(flavor = "multi_thread")]
async fn port_forward_over_websocket_channels_reaches_loopback() -> Result<()> {
    require!(Containers, KUBECTL);
    let cluster = CLUSTER.acquire().await?;
    let browser = Browser::new(&cluster, "websocket-ports").await?;
    let path = browser.web("web", false).await? + "/portforward?ports=1,8472";
    let get = "GET / HTTP/1.0\r\n\r\n";
    for (protocol, request) in [
        ("v4.channel.k8s.io", Message::binary(format!("\x02{get}"))),
        ("v4.base64.channel.k8s.io", Message::text(format!("2{}", STANDARD.encode(get)))),
    ] {
        let mut socket = browser.open(Request::get(&path), protocol).await?;
        socket.send(request).await?;
        // Each channel starts with its port, little-endian.
        let [closed, error, response, no_error] = channels(socket).await?;
        assert_eq!([closed, no_error], ["\x01\0", "\x18\x21"]);
        assert!(error.starts_with("\x01\0error forwarding port 1 "), "{error}");
        assert!(response.starts_with("\x18\x21HTTP/1.") && response.ends_with(PAGE), "{response}");
    }
    cluster.release().await
}
