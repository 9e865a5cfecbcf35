//! Forwarding, with mock resolvers on loopback.

use super::*;
use crate::{corefile, message, names};
use hickory_proto::op::{Message, OpCode};
use hickory_proto::rr::rdata::{A, CNAME};
use hickory_proto::rr::{RData, Record, RecordType};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use stdx::wait::until;

/// Starts a resolver that answers with one record, or stays silent.
async fn resolver(answer: impl Fn(&Query) -> Option<RData> + Send + 'static) -> SocketAddr {
    let socket = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 512];
        while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
            let request = Message::from_vec(&buffer[..length]).unwrap();
            let query = request.queries[0].clone();
            let Some(data) = answer(&query) else { continue };
            let mut response = Message::response(request.id, OpCode::Query);
            response.answers.push(Record::from_rdata(query.name.clone(), 5, data));
            response.queries.push(query);
            socket.send_to(&response.to_vec().unwrap(), client).await.unwrap();
        }
    });
    address
}

fn zone(name: &str, directives: &str) -> Zone {
    let blocks = corefile::parse(&format!("{name} {{\n{directives}\n}}"), "".as_ref()).unwrap();
    let mut settings = Settings::default();
    settings.read(&blocks[0]).unwrap();
    let plugins = Arc::new(Plugins::new(settings, None, Arc::default()));
    Zone { name: names::zone(name).unwrap(), labels: ZoneLabels::new(53, name), plugins }
}

/// The last record of the response for `www.test`.
async fn lookup(zones: &[Zone]) -> Option<RData> {
    let mut query = Message::query();
    query.add_query(Query::query("www.test.".parse().unwrap(), RecordType::A));
    let request =
        message::decode(&query.to_vec().unwrap(), ([127, 0, 0, 1], 1).into(), false).ok()?;
    Message::from_vec(&serve(zones, request).await?)
        .unwrap()
        .answers
        .pop()
        .map(|record| record.data)
}

fn address(last: u8) -> Option<RData> {
    Some(RData::A(A::new(192, 0, 2, last)))
}

#[tokio::test]
async fn the_target_of_an_alias_is_resolved_by_its_own_server_block() {
    let company = resolver(|_| address(1)).await;
    let general = resolver(|query| match query.name.to_ascii().as_str() {
        "www.test." => Some(RData::CNAME(CNAME("db.corp.test.".parse().unwrap()))),
        _ => address(2),
    })
    .await;
    let zones = [
        zone("corp.test", &format!("forward . {company}")),
        zone(".", &format!("forward . {general}")),
    ];
    assert_eq!(lookup(&zones).await, address(1));
}

#[tokio::test]
async fn a_silent_resolver_gets_no_queries_until_a_health_check_succeeds() {
    static IS_UP: AtomicBool = AtomicBool::new(false);
    static QUERIES: AtomicUsize = AtomicUsize::new(0);
    static CHECKS: AtomicUsize = AtomicUsize::new(0);
    let first = resolver(|query| {
        let count = if query.name.is_root() { &CHECKS } else { &QUERIES };
        count.fetch_add(1, Relaxed);
        address(1).filter(|_| IS_UP.load(Relaxed))
    })
    .await;
    let second = resolver(|_| address(2)).await;
    let zones = [zone(
        ".",
        &format!("forward . {first} {second} {{\npolicy sequential\nhealth_check 10ms\n}}"),
    )];
    assert_eq!(lookup(&zones).await, address(2));
    until("a health check has failed", || async { CHECKS.load(Relaxed) > 1 }).await;
    assert_eq!((lookup(&zones).await, QUERIES.load(Relaxed)), (address(2), 1));
    IS_UP.store(true, Relaxed);
    until("the first resolver is used again", || async { lookup(&zones).await == address(1) })
        .await;
}
