//! Sessions on the real kernel, in a network namespace of their own. The test's process plays a Pod.

use crate::session::Session;
use crate::{Collector, Container, Direction, Node, Pod, PodName, kernel_settings};
use flows_api::Traffic;
use flows_api::report::{Outcome, Record, Report};
use std::io::{Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const ACCOUNTING: &str = "/proc/sys/net/netfilter/nf_conntrack_acct";
/// The addresses that end in 9 are Services, and port 99 is denied.
const SETUP: &str = r#"ip link set lo up
for a in 1 2 9; do ip address add 10.0.0.$a dev lo; ip address add fd00::$a dev lo nodad; done
nft -f - <<END
table inet test {
  chain services { type nat hook output priority -100; ip daddr 10.0.0.9 tcp dport 80 dnat ip to 10.0.0.1:8080
    ip daddr 10.0.0.9 tcp dport 90 dnat ip to 10.0.0.1:99
    ip6 daddr fd00::9 tcp dport 80 dnat ip6 to [fd00::1]:8080; }
  chain sources { type nat hook postrouting priority 100; ct status dnat snat ip to 10.0.0.2; }
  chain denials { type filter hook output priority 0; th dport 99 log group 5 prefix "ingress" drop; }
}
END"#;

struct OnePod;

impl Node for OnePod {
    fn pods(&self) -> Vec<Pod> {
        let pid = std::process::id().cast_signed();
        vec![Pod {
            name: PodName { namespace: "shop".into(), name: "web".into() },
            netns: Some("/proc/thread-self/ns/net".into()),
            addresses: vec!["10.0.0.1".parse().unwrap(), "fd00::1".parse().unwrap()],
            containers: vec![Container { name: "main".into(), id: "no-cgroup".into(), pid }],
            sole_container: None,
        }]
    }

    fn tunnel_port(&self) -> u16 {
        8472
    }

    fn denial_log(&self) -> Option<u16> {
        Some(5)
    }

    fn isolating_policies(&self, address: IpAddr, direction: Direction) -> Vec<String> {
        vec![format!("{direction:?} {address}")]
    }
}

fn in_namespace(test: fn(&Path)) {
    requirements::require!(Root, Program("nft"), Program("ip"));
    let thread = std::thread::spawn(move || {
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        std::fs::write(ACCOUNTING, "0").unwrap();
        assert!(std::process::Command::new("sh").args(["-ec", SETUP]).status().unwrap().success());
        test(tempfile::tempdir().unwrap().path());
    });
    thread.join().unwrap();
}

fn start(dir: &Path) -> Session {
    kernel_settings::enable(dir).unwrap();
    let mut session = Session::start(Arc::new(OnePod)).unwrap();
    session.tick().unwrap();
    session
}

fn sum(report: &Report) -> Traffic {
    let mut sum = Traffic::default();
    report.records.iter().for_each(|one| sum.add(&one.traffic));
    sum
}

fn until(session: &mut Session, holds: impl Fn(Traffic) -> bool) -> Vec<Record> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let report = session.tick().unwrap();
        if holds(sum(&report)) {
            return report.records;
        }
        assert!(Instant::now() < deadline, "{report:#?}");
        session.follow(Instant::now() + Duration::from_millis(50)).unwrap();
    }
}

fn exchange(client: &mut TcpStream, server: &mut TcpStream) {
    client.write_all(&[0; 1000]).unwrap();
    server.read_exact(&mut [0; 1000]).unwrap();
    server.write_all(&[0; 5000]).unwrap();
    client.read_exact(&mut [0; 5000]).unwrap();
}

fn own_name() -> Option<String> {
    Some(std::fs::read_to_string("/proc/self/comm").unwrap().trim().into())
}

fn is_accounting() -> bool {
    std::fs::read_to_string(ACCOUNTING).unwrap() == "1\n"
}

#[test]
fn short_connections_through_a_service_are_counted_exactly_in_both_families() {
    in_namespace(|dir| {
        let (listener, mut session) = (TcpListener::bind("[::]:8080").unwrap(), start(dir));
        for service in ["10.0.0.9:80", "[fd00::9]:80"].repeat(300) {
            exchange(&mut TcpStream::connect(service).unwrap(), &mut listener.accept().unwrap().0);
        }
        let mut records = until(&mut session, |all| all.connections >= 600 && all.open == 0);
        records.sort_by_key(|one| one.key.original.source);
        let routes = records.iter().map(|Record { key, .. }| {
            format!(
                "{} {} {}",
                key.original.destination, key.translated.source, key.translated.destination
            )
        });
        assert_eq!(
            Vec::from_iter(routes),
            ["10.0.0.9:80 10.0.0.2 10.0.0.1:8080", "[fd00::9]:80 fd00::9 [fd00::1]:8080"]
        );
        for Record { key, traffic } in records {
            assert_eq!((traffic.connections, key.outcome), (300, Outcome::Answered));
            assert_eq!((traffic.sent_bytes / 300_000, traffic.received_bytes / 300_000), (1, 5));
            assert_eq!(key.client, Some(Arc::default()));
            assert_eq!(key.server.unwrap().process, own_name());
        }
    });
}

#[test]
fn an_older_connection_has_processes_and_only_its_new_bytes() {
    in_namespace(|dir| {
        let listener = TcpListener::bind("10.0.0.1:8080").unwrap();
        let mut client = TcpStream::connect("10.0.0.1:8080").unwrap();
        let mut server = listener.accept().unwrap().0;
        exchange(&mut client, &mut server);
        let mut session = start(dir);
        exchange(&mut client, &mut server);
        let Record { key, traffic } = until(&mut session, |all| all.sent_bytes > 0).remove(0);
        assert_eq!(
            [traffic.connections, traffic.open, traffic.sent_bytes, traffic.received_bytes],
            [0, 1, 1000, 5000]
        );
        assert_eq!(key.client, key.server);
        assert_eq!(key.client.unwrap().process, own_name());
        drop((client, server));
        until(&mut session, |all| all.open == 0);
    });
}

#[test]
fn a_connection_that_is_tracked_from_its_middle_has_its_true_direction() {
    in_namespace(|dir| {
        let listener = TcpListener::bind("10.0.0.1:8080").unwrap();
        let mut client = TcpStream::connect("10.0.0.1:8080").unwrap();
        let mut server = listener.accept().unwrap().0;
        let mut netfilter = nftables::Netfilter::open().unwrap();
        let flows = netfilter.flows(stdx::IpFamily::V4, nftables::Flows::All).unwrap();
        netfilter.delete_flow(&flows[0]).unwrap();
        let mut session = start(dir);
        exchange(&mut server, &mut client);
        let Record { key, traffic } = until(&mut session, |all| all.open == 1).remove(0);
        assert_eq!((key.translated.destination.port(), traffic.connections), (8080, 0));
    });
}

#[test]
fn datagrams_are_counted_except_on_loopback_and_in_the_tunnel() {
    in_namespace(|dir| {
        let (_server, mut session) = (UdpSocket::bind("10.0.0.1:53").unwrap(), start(dir));
        let client = UdpSocket::bind("0.0.0.0:0").unwrap();
        for target in ["127.0.0.1:53", "10.0.0.1:8472", "10.0.0.1:53", "10.0.0.1:53"] {
            client.send_to(&[0; 100], target).unwrap();
        }
        let records = until(&mut session, |all| all.connections > 0);
        let [Record { key, traffic }] = &records[..] else { panic!("{records:?}") };
        assert_eq!([traffic.connections, traffic.open, traffic.sent_bytes], [1, 0, 256]);
        assert_eq!(key.client, key.server);
        assert_eq!(key.server.as_ref().unwrap().process, own_name());
    });
}

#[test]
fn a_refused_connection_is_unanswered() {
    in_namespace(|dir| {
        let mut session = start(dir);
        TcpStream::connect("10.0.0.1:81").unwrap_err();
        let records = until(&mut session, |all| all.connections == 1);
        assert_eq!(records[0].key.outcome, Outcome::Unanswered);
    });
}

#[test]
fn a_denied_attempt_counts_once_and_names_the_policies() {
    in_namespace(|dir| {
        let mut session = start(dir);
        let client = UdpSocket::bind("[::]:0").unwrap();
        (0..3).for_each(|_| drop(client.send_to(b"x", "[fd00::1]:99").unwrap_err()));
        TcpStream::connect_timeout(&"10.0.0.9:90".parse().unwrap(), Duration::from_millis(1))
            .unwrap_err();
        for Record { key, traffic } in until(&mut session, |all| all.connections >= 2) {
            let Outcome::Denied(denial) = key.outcome else { panic!("{key:?}") };
            assert_eq!(denial.policies, [format!("Ingress {}", key.translated.destination.ip())]);
            assert_eq!(traffic.connections, 1);
        }
    });
}

#[test]
fn lost_events_and_an_occupied_log_are_reported() {
    in_namespace(|dir| {
        let (_reader, mut session) = (nftables::PacketLog::open(5).unwrap(), start(dir));
        let client = UdpSocket::bind("127.0.0.1:0").unwrap();
        (10_000..30_000).for_each(|port| _ = client.send_to(b"x", ("127.0.0.1", port)).unwrap());
        let warnings = session.tick().unwrap().warnings;
        assert!(warnings[0].starts_with("connections begin faster"), "{warnings:?}");
        assert!(warnings[1].contains("nflog group 5"), "{warnings:?}");
    });
}

#[test]
fn the_end_of_the_lease_restores_settings_and_the_next_request_starts_again() {
    in_namespace(|dir| {
        let collector = Collector::new(Arc::new(OnePod), dir.into());
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            assert!(!is_accounting());
            collector.report().await.unwrap();
            assert!(is_accounting());
            let mut reports = collector.renew(Duration::ZERO).unwrap();
            while reports.changed().await.is_ok() {}
            assert!(!is_accounting());
            collector.report().await.unwrap();
            assert!(is_accounting());
        });
        drop(collector);
        assert!(!is_accounting());
    });
}

#[test]
fn a_new_agent_restores_the_settings_of_a_killed_one_and_keeps_an_administrators() {
    in_namespace(|dir| {
        for before in ["0", "1"] {
            std::fs::write(ACCOUNTING, before).unwrap();
            kernel_settings::enable(dir).unwrap();
            let _collector = Collector::new(Arc::new(OnePod), dir.into());
            assert_eq!(is_accounting(), before == "1");
        }
    });
}
