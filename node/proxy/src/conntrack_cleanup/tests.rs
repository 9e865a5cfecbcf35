//! Tests with real flows. Need root; skipped without it.

use crate::plan;
use crate::tests::{BOTH, apply, in_namespace, node, request, rules, web_service};
use k8s_openapi::api::{core::v1::Service, discovery::v1::EndpointSlice};
use serde_json::json;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

/// Starts a UDP server that responds with its name.
fn udp_backend(address: &str, name: &'static str) {
    let socket = UdpSocket::bind(address).unwrap();
    std::thread::spawn(move || {
        let mut buffer = [0; 64];
        while let Ok((_, peer)) = socket.recv_from(&mut buffer) {
            let _ = socket.send_to(name.as_bytes(), peer);
        }
    });
}

#[test]
fn udp_flows_leave_a_removed_endpoint_and_keep_an_existing_one() {
    in_namespace(|| {
        let mut dataplane = node();
        udp_backend("10.244.0.1:8080", "one");
        udp_backend("10.244.0.2:8080", "two");
        let spec = json!({"clusterIP": "10.96.0.10", "ports": [{"port": 53, "protocol": "UDP"}]});
        let with = |endpoints: &[(&str, &str)]| {
            let endpoints: Vec<_> = endpoints
                .iter()
                .map(|(ip, node)| json!({"addresses": [ip], "nodeName": node}))
                .collect();
            let slice: EndpointSlice = serde_json::from_value(json!({"metadata": {},
                "addressType": "IPv4", "endpoints": endpoints,
                "ports": [{"name": "", "port": 8080, "protocol": "UDP"}]}))
            .unwrap();
            let service = json!({"metadata": {}, "spec": spec});
            let service: Service = serde_json::from_value(service).unwrap();
            plan::service_rules(&service, &[Arc::new(slice)], plan::Place { node: "n1", zone: "" })
        };
        let client = UdpSocket::bind("0.0.0.0:0").unwrap();
        client.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
        client.connect("10.96.0.10:53").unwrap();
        let request = || {
            client.send(b"who")?;
            let mut buffer = [0; 64];
            let length = client.recv(&mut buffer)?;
            std::io::Result::Ok(String::from_utf8_lossy(&buffer[..length]).into_owned())
        };
        apply(&mut dataplane, "default/dns", with(&BOTH[..1]));
        assert_eq!(request().unwrap(), "one");
        // The same socket, whose packets the kernel would otherwise send to the old endpoint
        // forever.
        apply(&mut dataplane, "default/dns", with(&BOTH[1..]));
        assert_eq!(request().unwrap(), "two");
        apply(&mut dataplane, "default/dns", with(&[]));
        assert!(request().is_err());
        apply(&mut dataplane, "default/dns", with(&BOTH[..1]));
        // The socket may report the earlier ICMP error once more.
        assert_eq!(request().or_else(|_| request()).unwrap(), "one");
        // Flows to existing endpoints are kept.
        apply(&mut dataplane, "default/dns", with(&BOTH));
        for _ in 0..20 {
            assert_eq!(request().unwrap(), "one");
        }
    });
}

#[test]
fn a_source_port_that_got_no_reply_from_a_removed_endpoint_reaches_the_new_one() {
    in_namespace(|| {
        let mut dataplane = node();
        std::fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40000").unwrap();
        let silent = [("192.168.9.77", "n2")];
        apply(&mut dataplane, "default/web", rules(web_service(), &silent));
        assert!(request("10.96.0.10:80").is_err());
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH[..1]));
        assert_eq!(request("10.96.0.10:80").unwrap().0, "one");
    });
}

#[test]
fn an_established_connection_keeps_its_removed_endpoint() {
    in_namespace(|| {
        let mut dataplane = node();
        let listener = TcpListener::bind("10.0.0.1:8080").unwrap();
        apply(&mut dataplane, "default/web", rules(web_service(), &[("10.0.0.1", "n1")]));
        let mut client = TcpStream::connect("10.96.0.10:80").unwrap();
        let (mut server, _) = listener.accept().unwrap();
        apply(&mut dataplane, "default/web", rules(web_service(), &BOTH));
        client.write_all(b"!").unwrap();
        server.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        let mut received = [0];
        server.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"!");
    });
}
