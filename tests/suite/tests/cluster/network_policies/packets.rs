//! Sockets of the test inside the network namespaces of its Pods and nodes.

use anyhow::{Context, Result, ensure};
use nix::sched::{CloneFlags, setns};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use suite::SLEEP;
use suite::namespace::{Namespace, shell, with};
use suite::wait::until_some;
use tokio::task::JoinSet;

/// Ports on which every [`Server`] listens, with TCP and UDP.
pub(super) const PORTS: [u16; 3] = [80, 81, 82];
/// Time after which a packet counts as dropped. Tests repeat probes that must succeed.
const DROP_TIMEOUT: Duration = Duration::from_millis(300);

pub(super) struct Netns(Arc<File>);

impl Netns {
    pub(super) fn of_process(pid: i32) -> Result<Self> {
        Ok(Self(Arc::new(File::open(format!("/proc/{pid}/ns/net"))?)))
    }

    /// Namespace of a Pod that runs [`SLEEP`].
    fn of_pod(uid: &str) -> Option<Self> {
        let pids = fs::read_dir("/proc").ok()?.flatten();
        let mut pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        let read = |pid: i32, file: &str| {
            fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default()
        };
        let is_sleep = |pid: &i32| {
            read(*pid, "cgroup").contains(uid) && read(*pid, "cmdline").starts_with("sleep")
        };
        Self::of_process(pids.find(is_sleep)?).ok()
    }

    pub(super) async fn enter<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (file, (sender, result)) = (self.0.clone(), tokio::sync::oneshot::channel());
        std::thread::spawn(move || {
            setns(&*file, CloneFlags::CLONE_NEWNET).expect("root");
            let _ = sender.send(work());
        });
        result.await?
    }

    /// Runs a script with the programs of this machine.
    pub(super) async fn sh(&self, script: &str) -> Result<String> {
        let mut command = std::process::Command::new("sh");
        command.args(["-ec", script]);
        let output = self.enter(move || Ok(command.output()?)).await?;
        ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Whether a new connection with `TCP` or `UDP` gets a reply.
    pub(super) async fn reaches(&self, protocol: &str, address: IpAddr, port: u16) -> bool {
        let to = SocketAddr::new(address, port);
        match protocol {
            "TCP" => {
                self.enter(move || Ok(TcpStream::connect_timeout(&to, DROP_TIMEOUT)?)).await.is_ok()
            }
            _ => echoes(&self.udp("[::]:0".parse().expect("an address")).await, to).await,
        }
    }

    pub(super) async fn udp(&self, address: SocketAddr) -> tokio::net::UdpSocket {
        let socket = self.enter(move || Ok(UdpSocket::bind(address)?)).await.expect("a free port");
        socket.set_nonblocking(true).and_then(|()| socket.try_into()).expect("a socket")
    }
}

pub(super) async fn echoes(socket: &tokio::net::UdpSocket, to: SocketAddr) -> bool {
    socket.send_to(b"x", to).await.is_ok()
        && matches!(tokio::time::timeout(DROP_TIMEOUT, socket.recv(&mut [0])).await, Ok(Ok(_)))
}

/// A Pod that accepts connections and echoes datagrams on [`PORTS`].
pub(super) struct Server {
    /// `NAMESPACE/NAME`.
    pub(super) name: String,
    pub(super) netns: Netns,
    pub(super) addresses: Vec<IpAddr>,
    accepted: [Arc<AtomicUsize>; 3],
    tasks: JoinSet<()>,
}

impl Server {
    /// Starts a Pod with the label `app=NAME`, whose TCP port `named` is called `http`, and its UDP port `echo`.
    pub(super) async fn start(ns: &Namespace, name: &str, node: &str, named: u16) -> Result<Self> {
        let ports = json!([{"name": "http", "containerPort": named},
            {"name": "echo", "containerPort": named, "protocol": "UDP"}]);
        ns.pod(
            name,
            json!({"nodeName": node, "containers": [with(shell(SLEEP), json!({"ports": ports}))]}),
        )
        .await?;
        let pod = ns.until_ready(name).await;
        let uid = pod["metadata"]["uid"].as_str().context("a uid")?;
        let addresses = pod["status"]["podIPs"].as_array().context("addresses")?;
        let mut server = Self {
            name: format!("{}/{name}", ns.name),
            netns: until_some("the Pod sleeps", || async { Netns::of_pod(uid) }).await,
            addresses: addresses.iter().map(|one| address(&one["ip"])).collect(),
            accepted: Default::default(),
            tasks: JoinSet::new(),
        };
        for (port, accepted) in PORTS.into_iter().zip(server.accepted.clone()) {
            server.listen(format!("[::]:{port}").parse()?, accepted).await?;
        }
        Ok(server)
    }

    async fn listen(&mut self, at: SocketAddr, accepted: Arc<AtomicUsize>) -> Result<()> {
        let listener = self.netns.enter(move || Ok(TcpListener::bind(at)?)).await?;
        listener.set_nonblocking(true)?;
        let (listener, socket) =
            (tokio::net::TcpListener::from_std(listener)?, self.netns.udp(at).await);
        self.tasks.spawn(async move {
            while let Ok(_open) = listener.accept().await {
                accepted.fetch_add(1, Ordering::SeqCst);
            }
        });
        self.tasks.spawn(async move {
            while let Ok((_, client)) = socket.recv_from(&mut [0]).await {
                let _ = socket.send_to(b"x", client).await;
            }
        });
        Ok(())
    }

    /// Number of TCP connections so far, for each of [`PORTS`].
    pub(super) fn accepted(&self) -> [usize; 3] {
        self.accepted.each_ref().map(|count| count.load(Ordering::SeqCst))
    }

    /// Whether a TCP connection to another Pod's first address succeeds.
    pub(super) async fn reaches(&self, other: &Self, port: u16) -> bool {
        self.netns.reaches("TCP", other.addresses[0], port).await
    }
}

pub(super) fn address(text: &Value) -> IpAddr {
    text.as_str().and_then(|text| text.parse().ok()).expect("an address")
}
