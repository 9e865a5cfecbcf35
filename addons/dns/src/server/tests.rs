//! Reloads and fallbacks, with real sockets.

use super::*;
use crate::kubernetes::records::Records;
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::RecordType;
use serde_json::{from_value, json};
use std::net::IpAddr;
use tokio::net::{TcpStream, UdpSocket};

fn config(directory: &tempfile::TempDir, port: u16, text: &str) -> Config {
    let corefile = directory.path().join("Corefile");
    std::fs::write(&corefile, text).unwrap();
    Config { corefile, port, client: Box::new(|| Err(client::Error::Config("no cluster".into()))) }
}

/// Starts a server with the first port at which `text` works.
fn start(directory: &tempfile::TempDir, text: impl Fn(u16) -> String) -> (Server, u16) {
    let mut server = Server::default();
    let port =
        (15400..15500).find(|port| server.load(&config(directory, *port, &text(*port))).is_ok());
    (server, port.expect("a free port"))
}

/// The address that `whoami` sees.
async fn whoami(ip: &str, port: u16) -> String {
    let socket = UdpSocket::bind((ip, 0)).await.unwrap();
    socket.connect((ip.parse::<IpAddr>().unwrap(), port)).await.unwrap();
    let (mut query, mut buffer) = (Message::query(), [0; 512]);
    query.add_query(Query::query("a.test.".parse().unwrap(), RecordType::A));
    socket.send(&query.to_vec().unwrap()).await.unwrap();
    let length = socket.recv(&mut buffer).await.unwrap();
    Message::from_vec(&buffer[..length]).unwrap().additionals[0].data.to_string()
}

#[tokio::test]
async fn clients_probes_and_resolvers_may_have_either_family() {
    let directory = tempfile::tempdir().unwrap();
    let (_upstream, upstream) = start(&directory, |_| ". {\nbind ::1\nwhoami\n}".into());
    let (_server, port) = start(&directory, |port| {
        format!(". {{\nforward . [::1]:{upstream}\nhealth 0.0.0.0:{}\n}}", port + 100)
    });
    for ip in ["127.0.0.1", "::1"] {
        assert_eq!(whoami(ip, port).await, "::1");
        TcpStream::connect((ip, port)).await.unwrap();
        TcpStream::connect((ip, port + 100)).await.unwrap();
    }
}

#[tokio::test]
async fn a_corefile_that_cannot_be_applied_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let (mut server, port) = start(&directory, |_| ". {\nwhoami\nreload\n}".into());
    let (_other, taken) = start(&directory, |_| ". { }".into());
    std::fs::write(directory.path().join("a.override"), "\n\ncache { x }").unwrap();
    std::fs::write(directory.path().join("b.server"), "\nb.test {").unwrap();
    std::fs::write(directory.path().join("db"), "@ SOA a b (1\n2 3 4 5)\nwww A 1.2.3").unwrap();
    for (text, cause) in [
        (format!(".:{taken} {{ }}").as_str(), "failed to listen"),
        (&format!(". {{ health :{taken} }}"), "failed to listen"),
        (". { import *.override }", "a.override, line 3: cache: unknown option"),
        ("import *.server\n. { }", "b.server, line 2: missing }"),
        (". { file db }", "db: line 3: invalid record"),
        (&"a { ".repeat(10_000), "nested braces"),
    ] {
        let error = server.load(&config(&directory, port, text)).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
        assert!(server.reload.is_some());
        assert_eq!(whoami("127.0.0.1", port).await, "127.0.0.1");
    }
    assert!(
        server.load(&config(&directory, port, ". {\nbind lo { except ::1 }\nwhoami\n}")).unwrap()
    );
    assert!(server.dns.keys().all(|(ip, _)| ip.is_some_and(|ip| ip.is_ipv4())));
    assert_eq!(whoami("127.0.0.1", port).await, "127.0.0.1");
}

#[test]
fn fallbacks_leave_out_imports_and_keep_the_domain() {
    let [own, default] =
        fallback::corefiles(". {\n kubernetes my.domain\n import custom/*.override\n}");
    assert_eq!(own, ". {\n kubernetes my.domain\n}");
    let blocks = corefile::parse(&default, "".as_ref()).unwrap();
    assert!(
        blocks[0]
            .directives
            .iter()
            .any(|one| one.name == "kubernetes" && one.args[0] == "my.domain.")
    );
}

#[test]
fn a_fallback_becomes_ready_when_no_replica_is() {
    let labels = json!({"kubernetes.io/service-name": "kube-dns"});
    let metadata = json!({"namespace": "kube-system", "name": "kube-dns", "labels": labels});
    let slice = json!({"metadata": metadata, "addressType": "IPv4", "endpoints": [{"addresses": ["10.244.0.2"]}]});
    let (slice, watch) = (from_value(slice).unwrap(), Watch::fixed(Records::default()));
    watch.records.write().set_service(&from_value(json!({"metadata": metadata})).unwrap(), true);
    let mut readiness = Readiness { watch: Some(watch.clone()), is_standby: true };
    for (has_endpoint, expected) in [(true, "invalid Corefile"), (false, ""), (true, "")] {
        watch.records.write().set_slice(&slice, has_endpoint);
        assert_eq!(readiness.check(), expected);
    }
}
