//! Announcers in network namespaces on one bridge, with the kernel as the client.

use super::*;
use nix::sched::{CloneFlags, unshare};
use requirements::require;
use std::net::{IpAddr, UdpSocket};
use std::process::Command;
use stdx::wait::wait_until;
use tokio::sync::oneshot;

const ADDRESSES: [&str; 2] = ["192.0.2.100", "fd00::100"];

/// Runs `ip` in the namespace of this thread.
fn ip(arguments: &str) -> String {
    let output = Command::new("ip").args(arguments.split(' ')).output().unwrap();
    assert!(output.status.success(), "ip {arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn configure(interface: &str, number: u8) {
    ip(&format!("link set {interface} address 02:00:00:00:00:0{number} up"));
    ip(&format!("address add 192.0.2.{number}/24 dev {interface}"));
    ip(&format!("address add fd00::{number}/64 dev {interface} nodad"));
}

/// Moves the test's thread to a new namespace with the bridge.
fn become_client() {
    unshare(CloneFlags::CLONE_NEWNET).unwrap();
    ip("link add bridge0 type bridge");
    configure("bridge0", 9);
}

struct Machine {
    number: u8,
    plan: watch::Sender<Plan>,
    held: watch::Receiver<Held>,
    shutdown: Shutdown,
    runtime: tokio::runtime::Handle,
    task: tokio::task::JoinHandle<()>,
    /// Keeps the namespace.
    _power: oneshot::Sender<()>,
}

impl Machine {
    async fn start(number: u8, group: &str) -> Self {
        Self::with_resets(number, group, false).await
    }

    async fn with_resets(number: u8, group: &str, resets: bool) -> Self {
        let ((power, off), (started, runtime)) = (oneshot::channel(), oneshot::channel());
        let client = nix::unistd::gettid();
        std::thread::spawn(move || {
            unshare(CloneFlags::CLONE_NEWNET).unwrap();
            ip(&format!("link add eth0 type veth peer name port{number} netns {client}"));
            configure("eth0", number);
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            started.send(runtime.handle().clone()).unwrap();
            let _ = runtime.block_on(off);
        });
        let runtime: tokio::runtime::Handle = runtime.await.unwrap();
        ip(&format!("link set port{number} master bridge0 up"));
        let addresses = ADDRESSES.map(|address| address.parse().unwrap()).into();
        let (plan, plans) =
            watch::channel(Plan { group: group.into(), addresses, ..Plan::default() });
        let ((sender, held), shutdown) = (watch::channel(Held::new()), Shutdown::new());
        let config = Config {
            name: number.to_string(),
            own_address: [192, 0, 2, number].into(),
            restart_grace: Duration::from_secs(60),
        };
        let task = runtime.spawn(start(config, resets, plans, sender, shutdown.clone()));
        Self { number, plan, held, shutdown, runtime, task, _power: power }
    }

    fn prefer(&self, machine: &Self, revision: u64) {
        let preferred = [machine.number.to_string()].into();
        self.plan.send_modify(|plan| (plan.preferred, plan.revision) = (preferred, revision));
    }

    async fn until_holds(&self, count: usize) {
        wait_until("the number of addresses", || self.held.borrow().len() == count).await;
    }

    /// Waits until the client sends its packets for both addresses to this machine.
    async fn until_resolved(&self, state: &str) {
        let entry = format!("lladdr 02:00:00:00:00:0{} {state}", self.number);
        for (address, any) in ADDRESSES.into_iter().zip(["0.0.0.0:0", "[::]:0"]) {
            wait_until("the client's cache", || {
                let _ = UdpSocket::bind(any).unwrap().send_to(b"", (address, 9));
                ip(&format!("neighbour show {address}")).contains(&entry)
            })
            .await;
        }
    }

    /// Listens on port 80 of both addresses, which the kernel itself doesn't announce.
    async fn listen(&self) -> std::net::TcpListener {
        let listener = self.runtime.spawn(async {
            std::fs::write("/proc/sys/net/ipv4/conf/eth0/arp_ignore", "1").unwrap();
            for address in ADDRESSES {
                ip(&format!("address add {address} dev lo"));
            }
            ip("link set lo up");
            std::net::TcpListener::bind("[::]:80").unwrap()
        });
        listener.await.unwrap()
    }

    async fn packet_sockets(&self) -> usize {
        let table =
            self.runtime.spawn(async { std::fs::read_to_string("/proc/thread-self/net/packet") });
        table.await.unwrap().unwrap().lines().count() - 1
    }
}

#[tokio::test]
async fn addresses_of_both_families_leave_a_disconnected_and_a_crashed_machine() {
    require!(Root, Program("ip"));
    become_client();
    let first = Machine::start(1, "a").await;
    first.until_holds(2).await;
    first.until_resolved("REACHABLE").await;
    let second = Machine::start(2, "a").await;
    ip("link set port1 down");
    second.until_resolved("").await;
    first.until_holds(0).await;
    ip("link set port1 up");
    second.task.abort();
    first.until_resolved("").await;
}

#[tokio::test]
async fn a_healed_partition_leaves_the_holder_that_the_newer_plan_prefers() {
    require!(Root, Program("ip"));
    become_client();
    let (first, second) = (Machine::start(1, "a").await, Machine::start(2, "a").await);
    ip("link set port2 nomaster");
    first.until_resolved("").await;
    second.until_holds(2).await;
    first.prefer(&first, 1);
    second.prefer(&second, 2);
    ip("link set port2 master bridge0");
    first.until_holds(0).await;
    second.until_resolved("").await;
}

#[tokio::test]
async fn another_group_has_no_part_in_the_election_and_an_empty_plan_closes_the_sockets() {
    require!(Root, Program("ip"));
    become_client();
    let first = Machine::start(1, "a").await;
    first.until_holds(2).await;
    let second = Machine::start(2, "b").await;
    second.prefer(&second, 2);
    second.until_holds(2).await;
    first.until_holds(2).await;
    assert_eq!(first.packet_sockets().await, 3);
    first.plan.send_replace(Plan::default());
    stdx::wait::until("closed sockets", || async { first.packet_sockets().await == 0 }).await;
}

#[tokio::test]
async fn the_kernel_of_a_stopped_announcer_responds_to_probes() {
    require!(Root, Program("ip"));
    become_client();
    let mut machine = Machine::start(1, "a").await;
    machine.until_resolved("").await;
    machine.shutdown.trigger();
    (&mut machine.task).await.unwrap();
    assert!(machine.held.borrow().is_empty());
    let bridge = link::list().unwrap().into_iter().find(|link| link.name == "bridge0").unwrap();
    for (host, ethertype) in [("192.0.2.1", neighbour::ARP), ("fd00::1", neighbour::IPV6)] {
        let host: IpAddr = host.parse().unwrap();
        let socket = socket::PacketSocket::open(&bridge, ethertype).unwrap();
        let probe = neighbour::request(bridge.mac, bridge.source_for(host).unwrap(), host).unwrap();
        let response = Some(neighbour::Packet::Response(host));
        wait_until("a response", || {
            socket.send(&probe).unwrap();
            socket.receive().iter().any(|frame| neighbour::parse(frame) == response)
        })
        .await;
    }
}

#[tokio::test]
async fn a_new_holder_resets_the_idle_connections_of_both_families() {
    require!(Root, Program("ip"));
    become_client();
    let first = Machine::with_resets(1, "a", true).await;
    let _listener = first.listen().await;
    first.until_resolved("").await;
    let mut streams = Vec::new();
    for address in ADDRESSES {
        streams.push(tokio::net::TcpStream::connect((address, 80)).await.unwrap());
    }
    let second = Machine::with_resets(2, "a", true).await;
    let _listener = second.listen().await;
    first.prefer(&first, 1);
    stdx::wait::until("open sockets", || async { second.packet_sockets().await == 5 }).await;
    let bridge = link::list().unwrap().into_iter().find(|link| link.name == "bridge0").unwrap();
    let socket = socket::PacketSocket::open(&bridge, message::ETHERTYPE).unwrap();
    let lists_both =
        |frame: &Vec<u8>| connections::decode(&frame[neighbour::HEADER_BYTES..]).count() == 2;
    wait_until("the list of connections", || socket.receive().iter().any(lists_both)).await;
    ip("link set port1 down");
    for stream in streams {
        let error = || stream.take_error().unwrap().map(|error| error.kind());
        wait_until("a reset", || error() == Some(io::ErrorKind::ConnectionReset)).await;
    }
}
