//! Tests of whole Corefiles, with upstream resolvers on loopback.

use super::*;
use crate::plugins::{cache::Hit, log};
use crate::server_config::ServerConfig;
use crate::{corefile, kubernetes, listen, message, names, sockets};
use arc_swap::ArcSwap;
use hickory_proto::op::{Edns, Message};
use hickory_proto::rr::Record;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use stdx::pki::{Authority, CertSpec};
use stdx::wait::until;

const UPSTREAM: &str = "corp.test { file upstream.zone }";
const MAIL: &str = "mail.corp.test A";

fn zones(text: &str) -> Vec<Zone> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
    let blocks = corefile::parse(text, &directory).expect(text);
    let mut config = ServerConfig::read(&blocks, &directory, 53).expect(text);
    let watch = Watch::fixed(kubernetes::tests::records());
    config.take_zones(Some(&watch), &Arc::default()).pop_first().unwrap().1
}

fn start(text: &str) -> (SocketAddr, listen::Zones) {
    loop {
        let udp = sockets::udp((Some([127, 0, 0, 1].into()), 0), false).unwrap();
        let address = udp.local_addr().unwrap();
        let Ok(tcp) = sockets::tcp((Some(address.ip()), address.port()), false) else { continue };
        let zones = Arc::new(ArcSwap::from_pointee(zones(text)));
        listen::serve(udp, tcp, zones.clone(), stdx::Shutdown::new());
        return (address, zones);
    }
}

fn request(question: &str) -> Request {
    let (name, kind) = question.split_once(' ').unwrap();
    let mut query = Message::query();
    query.add_query(Query::query(
        Name::from_ascii(format!("{name}.")).unwrap(),
        kind.parse().unwrap(),
    ));
    query.edns.insert(Edns::new()).set_max_payload(4096);
    message::decode(&query.to_vec().unwrap(), ([127, 0, 0, 1], 1).into(), false).ok().unwrap()
}

async fn exchange(zones: &[Zone], question: &str) -> Option<Message> {
    serve(zones, request(question)).await.map(|bytes| Message::from_vec(&bytes).unwrap())
}

async fn ask(zones: &[Zone], question: &str) -> String {
    let Some(response) = exchange(zones, question).await else { return "dropped".into() };
    response.answers.iter().fold(log::code(response.response_code).into(), |text, record| {
        let name = if record.name == response.queries[0].name {
            "@".into()
        } else {
            record.name.to_ascii()
        };
        format!("{text}, {name} {} {}", record.ttl, record.data)
    })
}

#[tokio::test]
async fn common_corefiles_give_the_expected_responses() {
    let cases =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/corefiles.txt"))
            .unwrap();
    let cases = cases
        .replace("UPSTREAM", &start(UPSTREAM).0.to_string())
        .replace("FAILING", &start(". { }").0.to_string());
    let mut wrong = Vec::new();
    for case in cases.split("\n== ").skip(1) {
        let (title, rest) = case.split_once('\n').unwrap();
        let mut parts = rest.split("\n? ");
        let zones = zones(parts.next().unwrap());
        for (question, expected) in parts.map(|line| line.trim().split_once(" = ").unwrap()) {
            let found = ask(&zones, question).await;
            wrong.extend((found != expected).then(|| format!("{title}: {question} = {found}")));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn size_flags_and_sections_of_responses_can_be_changed() {
    let hosts: String = (0..50).map(|last| format!("192.0.2.{last} big.test\n")).collect();
    for (changes, is_changed) in
        [("", false), ("bufsize 512\nminimal\nheader { response clear aa }", true)]
    {
        let zones = zones(&format!(
            ". {{\n{changes}\nfile upstream.zone a.test\nwhoami\nhosts {{\n{hosts}}}\n}}"
        ));
        assert_eq!(exchange(&zones, "big.test A").await.unwrap().truncation, is_changed);
        let mail = exchange(&zones, "a.test MX").await.unwrap();
        assert_eq!((mail.additionals.is_empty(), mail.authoritative), (is_changed, !is_changed));
        assert_eq!(
            exchange(&zones, "me.test A").await.unwrap().additionals[0].data.to_string(),
            "127.0.0.1"
        );
    }
}

#[test]
fn log_formats_may_contain_other_braces() {
    let zones =
        zones(r#". { log . "{\"q\": \"{type} {name} {rcode} {/kubernetes/client-namespace}\"}" }"#);
    let (response, pod) =
        (Response::empty("", ResponseCode::NXDomain), ("shop".into(), "a".into()));
    let line = zones[0].plugins.settings.log[0].line(
        &request("a.test MX"),
        &response,
        0,
        Duration::ZERO,
        Some(pod),
    );
    assert_eq!(line, r#"{"q": "MX a.test. NXDOMAIN shop"}"#);
}

#[tokio::test(start_paused = true)]
async fn the_cache_refreshes_once_at_a_time_and_keeps_responses_through_failures() {
    let zones = zones(". { cache 100 {\nprefetch 2 5m\nserve_stale 1m immediate 3s 5s\n} }");
    let (cache, request) = (zones[0].plugins.upstreams.cache.as_ref().unwrap(), request(MAIL));
    let record =
        Record::from_rdata(names::zone("a").unwrap(), 300, kubernetes::lookup::data([0; 4].into()));
    cache.insert(&request.query, &request, &Response::authoritative("", vec![record]));
    let after = async |seconds| {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        match cache.get(&request.query, &request) {
            Hit::Serve(response) => Some(("serve", response.answers[0].ttl)),
            Hit::Refresh(response) => Some(("refresh", response.answers[0].ttl)),
            _ => None,
        }
    };
    assert_eq!(after(89).await, Some(("serve", 11)));
    assert_eq!(after(1).await, Some(("refresh", 10)));
    assert_eq!(after(9).await, Some(("serve", 1)));
    cache.insert(&request.query, &request, &Response::empty("", ResponseCode::ServFail));
    assert_eq!(after(4).await, Some(("serve", 3)));
    assert_eq!(after(1).await, Some(("refresh", 3)));
    assert_eq!(after(56).await, None);
}

#[tokio::test]
async fn a_stale_response_is_served_before_or_after_the_refresh() {
    for (mode, first) in [("immediate", " 0 192.0.2.25"), ("verify", "192.0.2.26")] {
        let (address, upstream) = start(UPSTREAM);
        let cached =
            zones(&format!(". {{\nforward . {address}\ncache {{ serve_stale 1h {mode} }}\n}}"));
        assert!(ask(&cached, MAIL).await.ends_with("192.0.2.25"));
        upstream.store(Arc::new(zones(". { hosts { 192.0.2.26 mail.corp.test } }")));
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(61)).await;
        tokio::time::resume();
        assert!(ask(&cached, MAIL).await.ends_with(first), "{mode}");
        until("the response is new", || async { ask(&cached, MAIL).await.ends_with("26") }).await;
    }
}

#[tokio::test]
async fn tls_resolvers_are_verified_and_their_connections_reused() {
    static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
    let (directory, ca) = (tempfile::tempdir().unwrap(), Authority::create("test").unwrap());
    let spec = CertSpec {
        cn: "dns".into(),
        dns_names: vec!["dns.test".into()],
        server: true,
        ..CertSpec::default()
    };
    let issued = ca.issue(&spec).unwrap();
    let [ca, cert, key] =
        [("ca", ca.cert_pem()), ("cert", &issued.cert_pem), ("key", &issued.key_pem)].map(
            |(name, pem)| {
                std::fs::write(directory.path().join(name), pem).unwrap();
                directory.path().join(name)
            },
        );
    let acceptor = tokio_rustls::TlsAcceptor::from(
        stdx::tls::ServerTls { cert, key, ..Default::default() }.load().unwrap(),
    );
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, plain) = (listener.local_addr().unwrap(), start(UPSTREAM).0);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            CONNECTIONS.fetch_add(1, Relaxed);
            let mut plain = tokio::net::TcpStream::connect(plain).await.unwrap();
            tokio::spawn(
                async move { tokio::io::copy_bidirectional(&mut stream, &mut plain).await },
            );
        }
    });
    let ca = ca.to_str().unwrap();
    for (ca, name, expected) in [
        (ca, "dns.test", "NOERROR, @ 60 192.0.2.25"),
        (ca, "other.test", "SERVFAIL"),
        ("", "dns.test", "SERVFAIL"),
    ] {
        let zones = zones(&format!(
            ". {{ forward . tls://{address} {{\ntls {ca}\ntls_servername {name}\nread_timeout 1m\n}} }}"
        ));
        assert_eq!(
            [ask(&zones, MAIL).await, ask(&zones, MAIL).await],
            [expected; 2],
            "{ca} {name}"
        );
    }
    assert_eq!(CONNECTIONS.load(Relaxed), 1);
}
