//! Requests that could exhaust a master with little input. A master with 1 GiB of memory rejects each with a clear
//! message, and a client that writes at the same time sees no error. Prints the response times.

use anyhow::{Context, Result, ensure};
use client::{Client, Config};
use futures::future::{join_all, try_join_all};
use harness::{Cluster, Load, MemoryLimit, Options, Slot, Writer};
use http::{Method, Request, StatusCode, header::CONTENT_TYPE};
use http_body_util::BodyExt;
use requirements::require;
use serde_json::json;
use std::time::Instant;
use suite::wait::until;

/// Memory limit of the master in bytes.
const MEMORY: u64 = 1 << 30;
/// Concurrent requests of each kind.
const CONCURRENCY: usize = 4;
/// Connections that never send a request.
const IDLE_CONNECTIONS: usize = 500;
/// Number of unknown paths that an anonymous client requests.
const UNKNOWN_PATHS: usize = 2000;
/// Path of ConfigMaps.
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// A request and a part of the expected error message.
struct Case {
    name: &'static str,
    method: Method,
    path: &'static str,
    content_type: &'static str,
    body: Vec<u8>,
    error: &'static str,
}

#[tokio::test]
async fn costly_requests_are_rejected_without_failing_others() -> Result<()> {
    require!(Root);
    let options = Options { masters: 1, ..Options::simulated(0) };
    // The requests keep all processors busy, and the client gives up a master that answers no ping for 2 s.
    let _slot = Slot::isolated(Load::Exclusive).await?;
    let mut cluster = Cluster::start(options).await?;
    let pid = cluster.pid("master-1").await?;
    let limit = MemoryLimit::of(pid, MEMORY)?;
    let client = cluster.client_of("master-1")?;
    let object = json!({"metadata": {"name": "patched"}, "data": {"a": "x".repeat(100)}});
    client.request(Method::POST, CONFIG_MAPS, Some(&object)).await?;

    let writer = Writer::start(client.clone(), "concurrent");
    let idle = idle_connections(&cluster).await?;
    for case in cases() {
        let began = Instant::now();
        try_join_all((0..CONCURRENCY).map(|_| expect_rejection(&client, &case))).await?;
        println!("{:<40} {:>6} ms", case.name, began.elapsed().as_millis());
    }
    let began = Instant::now();
    unknown_paths_add_no_metrics(&cluster, &client).await?;
    println!("{:<40} {:>6} ms", "2,000 unknown paths", began.elapsed().as_millis());
    let moment = Instant::now();
    until("writes continue", || async { writer.so_far().count_after(moment) > 10 }).await;
    drop(idle);

    let (writes, lost) = writer.finish().await?;
    ensure!(writes.errors.is_empty(), "a concurrent client failed: {:?}", writes.errors);
    ensure!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
    ensure!(cluster.pid("master-1").await? == pid, "the master died");
    drop(limit);
    cluster.stop().await
}

/// Sends a request; fails unless the response has the expected client error.
async fn expect_rejection(client: &Client, case: &Case) -> Result<()> {
    let request = Request::builder()
        .method(case.method.clone())
        .uri(case.path)
        .header(CONTENT_TYPE, case.content_type)
        .body(case.body.clone().into())?;
    let response = client.call(request).await.with_context(|| case.name)?;
    let status = response.status();
    let text = text(response.into_body()).await?;
    ensure!(status.is_client_error(), "{}: {status} {text:.500}", case.name);
    ensure!(text.contains(case.error), "{}: {text:.500}", case.name);
    Ok(())
}

async fn text(body: impl hyper::body::Body) -> Result<String> {
    let bytes = body.collect().await.ok().context("the response was cut off")?.to_bytes();
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn cases() -> Vec<Case> {
    let create = |name, content_type, body, error| Case {
        name,
        method: Method::POST,
        path: CONFIG_MAPS,
        content_type,
        body,
        error,
    };
    vec![
        create("nested YAML anchors", "application/yaml", nested_anchors(), "cannot unmarshal"),
        create("YAML aliases of aliases", "application/yaml", aliases(), "excessive aliasing"),
        Case {
            path: "/api/v1/namespaces/default/configmaps?fieldValidation=Strict",
            ..create("250,000 unknown fields", "application/json", unknown(), "unknown field")
        },
        Case {
            method: Method::PATCH,
            path: "/api/v1/namespaces/default/configmaps/patched",
            ..create("exponential patch", "application/json-patch+json", doubling(), "copy")
        },
        Case {
            path: "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
            ..create("nested protobuf", "application/vnd.kubernetes.protobuf", schema(), "depth")
        },
    ]
}

/// A hundred nested lists, each with an anchor.
fn nested_anchors() -> Vec<u8> {
    let anchors: String = (0..100).map(|level| format!("&a{level} [")).collect();
    format!("{anchors}{}{}", "x,".repeat(1 << 19), "]".repeat(100)).into()
}

fn aliases() -> Vec<u8> {
    let mut text = "a0: &a0 [x]\n".to_owned();
    for level in 1..10 {
        let names = format!("*a{},", level - 1).repeat(10);
        text.push_str(&format!("a{level}: &a{level} [{names}]\n"));
    }
    text.into()
}

fn unknown() -> Vec<u8> {
    let fields: String = (0..250_000).map(|number| format!("\"k{number}\":1,")).collect();
    format!("{{{fields}\"metadata\":{{\"name\":\"unknown\"}}}}").into()
}

/// Copies an object into itself 60 times.
fn doubling() -> Vec<u8> {
    let copies: Vec<_> = (0..60)
        .map(|number| json!({"op": "copy", "from": "/data", "path": format!("/data/x{number}")}))
        .collect();
    json!(copies).to_string().into()
}

/// A CustomResourceDefinition whose schema nests `not` 10,000 times.
fn schema() -> Vec<u8> {
    const NOT: u32 = 28;
    let schema = (0..10_000).fold(Vec::new(), |inner, _| field(NOT, &inner));
    let version = [field(1, b"v1"), field(4, &field(1, &schema))].concat();
    let object = field(2, &[field(1, b"example.com"), field(7, &version)].concat());
    let kind = [field(1, b"apiextensions.k8s.io/v1"), field(2, b"CustomResourceDefinition")];
    [b"k8s\0".to_vec(), field(1, &kind.concat()), field(2, &object)].concat()
}

/// A length-delimited protobuf field.
fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(content.len() + 8);
    for mut value in [(number << 3 | 2) as usize, content.len()] {
        while value > 0x7f {
            bytes.push((value & 0x7f) as u8 | 0x80);
            value >>= 7;
        }
        bytes.push(value as u8);
    }
    bytes.extend_from_slice(content);
    bytes
}

/// Opens connections without sending anything.
async fn idle_connections(cluster: &Cluster) -> Result<Vec<tokio::net::TcpStream>> {
    let url = cluster.url_of("master-1")?;
    let address = url.trim_start_matches("https://").to_owned();
    let connect = |_| tokio::net::TcpStream::connect(address.clone());
    Ok(try_join_all((0..IDLE_CONNECTIONS).map(connect)).await?)
}

/// Requests many paths anonymously; metrics must not get a series for each.
async fn unknown_paths_add_no_metrics(cluster: &Cluster, admin: &Client) -> Result<()> {
    let servers = vec![cluster.url_of("master-1")?.parse()?];
    let config = client::kubeconfig::load(&cluster.dir().join("kubeconfig"))?;
    let client::Tls::Pem { ca, .. } = config.tls else { anyhow::bail!("no certificates") };
    let tls = client::Tls::Pem { ca, identity: None };
    let anonymous = Client::remote(Config { servers, tls, ..Config::default() })?;
    let ask = |number: usize| {
        let path = format!("/apis/unknown{number}.example.com/v1/things{number}");
        let request = Request::get(path).body(Default::default());
        async { anyhow::Ok(anonymous.call(request?).await?.status()) }
    };
    for first in (0..UNKNOWN_PATHS).step_by(100) {
        for status in join_all((first..first + 100).map(ask)).await {
            let status = status?;
            ensure!(status == StatusCode::FORBIDDEN, "status for an anonymous client: {status}");
        }
    }
    let metrics = admin.text("/metrics").await?;
    ensure!(!metrics.contains("unknown0.example.com"), "metrics contain an unknown path");
    Ok(())
}
