//! An API server with its store: `trireme apiserver`, or kube-apiserver with etcd.

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use client::{Client, Config, Tls};
use http::{Method, Request};
use http_body_util::BodyExt as _;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};

use crate::usage::Usage;

/// Timeout for a server to serve requests.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Time for a program to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// Token of the administrator.
const TOKEN: &str = "bench-token";

/// A running server; dropping it kills its processes.
pub(crate) struct Server {
    /// Name in errors.
    pub(crate) name: &'static str,
    processes: Vec<Child>,
    port: u16,
    /// Port of the store's clients.
    store_port: u16,
}

impl Server {
    /// Starts `trireme apiserver` with its own store.
    pub(crate) async fn ours(dir: &Path, flags: &[&str]) -> Result<Self> {
        let [api, client, peer] = ports()?;
        let mut command = Command::new(harness::binary());
        // Under this name it creates its certificate.
        command.arg0("kube-apiserver").arg("--data-dir=data").args(flags);
        command.args(store_flags(client, peer));
        let name = "trireme";
        let processes = vec![start(command.args(api_flags(dir, api)?), dir, name)?];
        Self { name, processes, port: api, store_port: client }.ready(dir).await
    }

    /// Starts etcd and kube-apiserver.
    pub(crate) async fn theirs(dir: &Path, [etcd, kube_apiserver]: &[PathBuf; 2]) -> Result<Self> {
        let [api, client, peer] = ports()?;
        let mut etcd = Command::new(etcd);
        etcd.args(["--data-dir=data", "--log-level=error"]).args(store_flags(client, peer));
        let mut server = Command::new(kube_apiserver);
        server.arg(format!("--etcd-servers=http://127.0.0.1:{client}"));
        server.args(api_flags(dir, api)?);
        let name = "kube-apiserver";
        let processes = vec![start(&mut etcd, dir, "etcd")?, start(&mut server, dir, name)?];
        Self { name, processes, port: api, store_port: client }.ready(dir).await
    }

    async fn ready(mut self, dir: &Path) -> Result<Self> {
        let end = Instant::now() + START_TIMEOUT;
        let client = self.client()?;
        let account = "/api/v1/namespaces/default/serviceaccounts";
        let body = r#"{"metadata": {"name": "default"}}"#;
        // Pods need the ServiceAccount, which no controller creates here.
        while send(&client, Method::POST, account, "application/json", body).await.is_err() {
            let ended = self.processes.iter_mut().any(|one| !matches!(one.try_wait(), Ok(None)));
            if ended || Instant::now() > end {
                bail!("the server does not serve: {}", logs(dir));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Ok(self)
    }

    /// A client with a connection of its own.
    pub(crate) fn client(&self) -> Result<Client> {
        let servers = vec![format!("https://127.0.0.1:{}", self.port).parse()?];
        let config = Config {
            servers,
            tls: Tls::Unverified,
            token: Some(TOKEN.into()),
            ..Config::default()
        };
        Ok(Client::remote(config)?)
    }

    /// URL of the store.
    pub(crate) fn store_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.store_port)
    }

    /// Writes the administrator's kubeconfig. `path` must be in the server's directory.
    pub(crate) fn write_kubeconfig(&self, path: &Path) -> Result<()> {
        let server = format!("https://127.0.0.1:{}", self.port);
        let cluster =
            serde_json::json!({"server": server, "certificate-authority": "certs/apiserver.crt"});
        let config = serde_json::json!({"apiVersion": "v1", "kind": "Config", "current-context": "bench",
            "clusters": [{"name": "bench", "cluster": cluster}],
            "users": [{"name": "bench", "user": {"token": TOKEN}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "bench"}}]});
        Ok(std::fs::write(path, config.to_string())?)
    }

    /// Resource usage of all its processes since their start.
    pub(crate) fn usage(&self) -> Result<Usage> {
        let pids = self.processes.iter().map(|one| one.id().and_then(|id| id.try_into().ok()));
        Usage::of(pids.collect::<Option<Vec<i32>>>().context("a process ended")?)
    }

    /// Stops all its processes.
    pub(crate) async fn stop(mut self) -> Result<()> {
        for process in self.processes.iter_mut().rev() {
            stop(process).await?;
        }
        Ok(())
    }
}

/// Sends a request and reads the response; an error status is an error.
pub(crate) async fn send(
    client: &Client,
    method: Method,
    path: &str,
    media_type: &str,
    body: impl Into<Bytes>,
) -> Result<()> {
    receive(client, method, path, media_type, body.into(), |_| ()).await
}

/// As [`send`], and hands each part of the response's body to `read`.
pub(crate) async fn receive(
    client: &Client,
    method: Method,
    path: &str,
    media_type: &str,
    body: Bytes,
    mut read: impl FnMut(&[u8]),
) -> Result<()> {
    let request = Request::builder().method(method).uri(path);
    let request = match media_type {
        "" => request,
        // Objects in protobuf, as typed clients read them.
        "protobuf" => request.header("accept", "application/vnd.kubernetes.protobuf"),
        // As kubectl reads them.
        "table" => request.header("accept", "application/json;as=Table;v=v1;g=meta.k8s.io"),
        _ => request.header("content-type", media_type),
    };
    let response = client.call(request.body(body)?).await?;
    let status = response.status();
    let failed = |error| anyhow::anyhow!("{path}: {error}");
    let mut body = response.into_body();
    if !status.is_success() {
        let text = body.collect().await.map_err(failed)?.to_bytes();
        bail!("{path}: {status}: {}", String::from_utf8_lossy(&text));
    }
    while let Some(frame) = body.frame().await {
        if let Some(data) = frame.map_err(failed)?.data_ref() {
            read(data);
        }
    }
    Ok(())
}

fn ports() -> Result<[u16; 3]> {
    let bind = || std::net::TcpListener::bind("127.0.0.1:0");
    let (api, client, peer) = (bind()?, bind()?, bind()?);
    Ok([api.local_addr()?.port(), client.local_addr()?.port(), peer.local_addr()?.port()])
}

/// Flags of the store.
fn store_flags(client: u16, peer: u16) -> Vec<String> {
    let urls = [client, peer].map(|port| format!("http://127.0.0.1:{port}"));
    vec![
        format!("--listen-client-urls={}", urls[0]),
        format!("--advertise-client-urls={}", urls[0]),
        format!("--listen-peer-urls={}", urls[1]),
        format!("--initial-advertise-peer-urls={}", urls[1]),
        format!("--initial-cluster=default={}", urls[1]),
    ]
}

/// Flags that both API servers take. Writes the files that they name.
fn api_flags(dir: &Path, port: u16) -> Result<Vec<String>> {
    std::fs::create_dir_all(dir)?;
    std::fs::write(dir.join("tokens"), format!("{TOKEN},admin,admin,\"system:masters\"\n"))?;
    let key = dir.join("sa.key");
    let generate = ["genrsa", "-out", &key.display().to_string(), "2048"].map(str::to_owned);
    let made = std::process::Command::new("openssl").args(generate).output()?;
    if !made.status.success() {
        bail!("openssl genrsa: {}", String::from_utf8_lossy(&made.stderr));
    }
    Ok(vec![
        format!("--secure-port={port}"),
        "--bind-address=127.0.0.1".into(),
        "--cert-dir=certs".into(),
        "--service-cluster-ip-range=10.96.0.0/16".into(),
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local".into(),
        "--service-account-signing-key-file=sa.key".into(),
        "--service-account-key-file=sa.key".into(),
        "--authorization-mode=Node,RBAC".into(),
        "--token-auth-file=tokens".into(),
    ])
}

/// Starts a program in `dir`, with its log there.
pub(crate) fn start(command: &mut Command, dir: &Path, name: &str) -> Result<Child> {
    let log = std::fs::File::create(dir.join(format!("{name}.log")))?;
    let command = command.current_dir(dir).stdin(Stdio::null()).stdout(log.try_clone()?);
    command.stderr(log).kill_on_drop(true).spawn().with_context(|| format!("starting {name}"))
}

/// Stops a program, cleanly if possible: only then does an instrumented one write its profile.
pub(crate) async fn stop(process: &mut Child) -> Result<()> {
    let Some(pid) = process.id() else { return Ok(()) };
    kill(Pid::from_raw(pid.try_into()?), Signal::SIGTERM)?;
    if tokio::time::timeout(STOP_TIMEOUT, process.wait()).await.is_err() {
        println!("warning: process {pid} has not stopped within {STOP_TIMEOUT:?} and is killed");
        process.kill().await?;
    }
    Ok(())
}

/// Last lines of all logs.
fn logs(dir: &Path) -> String {
    let mut all = String::new();
    for name in ["trireme", "etcd", "kube-apiserver"] {
        let text = std::fs::read_to_string(dir.join(format!("{name}.log"))).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        all += &lines[lines.len().saturating_sub(10)..].join("\n");
    }
    all
}
