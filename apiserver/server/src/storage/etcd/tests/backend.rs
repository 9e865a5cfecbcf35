//! Stores for tests: etcd or three `store` members, behind TCP proxies that simulate failures.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use stdx::Shutdown;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::super::{Config, Etcd};
use crate::storage::Storage;

/// Buffer size of the proxy in bytes.
const BUFFER_SIZE: usize = 16 * 1024;

/// Store that is stopped on drop.
pub(super) struct Backend {
    folder: tempfile::TempDir,
    process: Option<Child>,
    /// Members of a `store` cluster; empty for etcd.
    pub(super) members: Vec<(store::Handle, Shutdown)>,
    /// Client addresses of the members.
    pub(super) addresses: Vec<SocketAddr>,
    shutdown: Shutdown,
}

impl Drop for Backend {
    fn drop(&mut self) {
        self.shutdown.trigger();
        for (_, shutdown) in &self.members {
            shutdown.trigger();
        }
        if let Some(process) = &mut self.process {
            process.kill().ok();
            process.wait().ok();
        }
    }
}

/// Free port outside the range of ephemeral ports.
pub(super) fn free() -> SocketAddr {
    loop {
        let port = 10_000 + rand::random::<u16>() % 20_000;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if std::net::TcpListener::bind(address).is_ok() {
            return address;
        }
    }
}

impl Backend {
    fn new() -> Self {
        let (members, addresses) = (Vec::new(), Vec::new());
        let folder = tempfile::tempdir().expect("a directory");
        Self { folder, process: None, members, addresses, shutdown: Shutdown::new() }
    }

    /// Starts etcd.
    pub(super) async fn etcd() -> Self {
        let mut backend = Self::new();
        let address = free();
        let (client, peer) = (format!("http://{address}"), format!("http://{}", free()));
        let process = Command::new(requirements::oracles().join("etcd"))
            .arg("--data-dir")
            .arg(backend.folder.path())
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &format!("default={peer}")])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        backend.process = Some(process.expect("etcd starts"));
        backend.addresses = vec![address];
        backend
    }

    /// Starts three `store` members with client ports.
    pub(super) async fn store() -> Self {
        let mut backend = Self::new();
        let mut configs: Vec<store::Config> = (0..3)
            .map(|at| {
                let name = format!("m{at}");
                store::Config::new(&name, backend.folder.path().join(&name), free())
            })
            .collect();
        let initial: Vec<_> =
            configs.iter().map(|c| (c.name.clone(), c.peer_urls.clone())).collect();
        for config in &mut configs {
            config.initial.clone_from(&initial);
        }
        for config in configs {
            let shutdown = Shutdown::new();
            let handle = store::start(config, shutdown.clone()).await.expect("a member");
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
            backend.addresses.push(listener.local_addr().expect("an address"));
            let (serving, until) = (handle.clone(), shutdown.clone());
            stdx::task::spawn("member", async move {
                store::serve_on(vec![listener], None, serving, until).await.expect("it serves");
            });
            backend.members.push((handle, shutdown));
        }
        backend
    }

    /// Starts a proxy to a member.
    pub(super) async fn proxy(&self, at: usize) -> Proxy {
        Proxy::open(self.addresses[at % self.addresses.len()], self.shutdown.clone()).await
    }

    /// Connects to these addresses.
    pub(super) async fn storage(&self, addresses: &[SocketAddr]) -> Etcd {
        let urls = addresses.iter().map(|address| format!("http://{address}"));
        let mut config = Config::new(urls.collect());
        config.compaction = Duration::ZERO;
        Etcd::connect(&config, &self.shutdown).await.expect("the store responds")
    }

    /// Connects to all members without proxies.
    pub(super) async fn direct(&self) -> Etcd {
        let storage = self.storage(&self.addresses).await;
        storage.barrier().await.expect("a leader");
        storage
    }
}

/// Traffic that a proxy forwards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// Everything.
    Open,
    /// Everything, with an etcd release before 3.5.13 in place of the version of `store`.
    OldVersion,
    /// Requests but no responses.
    RequestsOnly,
    /// Nothing; connections are closed.
    Closed,
}

/// TCP proxy to a member.
pub(super) struct Proxy {
    /// Listening address.
    pub(super) address: SocketAddr,
    mode: watch::Sender<Mode>,
}

impl Proxy {
    async fn open(to: SocketAddr, shutdown: Shutdown) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (mode, seen) = watch::channel(Mode::Open);
        stdx::task::spawn("proxy", async move {
            while let Some(Ok((from, _))) = shutdown.guard(listener.accept()).await {
                if *seen.borrow() != Mode::Closed {
                    stdx::task::spawn("proxy connection", pass(from, to, seen.clone()));
                }
            }
        });
        Self { address, mode }
    }

    pub(super) fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }
}

async fn pass(from: TcpStream, to: SocketAddr, mode: watch::Receiver<Mode>) {
    let Ok(to) = TcpStream::connect(to).await else { return };
    let (mut requests, mut back) = from.into_split();
    let (mut responses, mut onward) = to.into_split();
    let mut cut = mode.clone();
    let ways = async {
        let forth = tokio::io::copy(&mut requests, &mut onward);
        let responses = async {
            let mut chunk = vec![0; BUFFER_SIZE];
            loop {
                let count = responses.read(&mut chunk).await?;
                if count == 0 {
                    return std::io::Result::Ok(());
                }
                let mode = *mode.borrow();
                let version = memchr::memmem::find(&chunk[..count], store::VERSION.as_bytes());
                if let Some(at) = version.filter(|_| mode == Mode::OldVersion) {
                    chunk[at..at + 5].copy_from_slice(b"3.5.0");
                }
                if matches!(mode, Mode::Open | Mode::OldVersion) {
                    back.write_all(&chunk[..count]).await?;
                }
            }
        };
        tokio::select! {
            _ = forth => {}
            _ = responses => {}
        }
    };
    tokio::select! {
        () = ways => {}
        _ = cut.wait_for(|mode| *mode == Mode::Closed) => {}
    }
}
