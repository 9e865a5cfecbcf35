//! Lists of 10,000 and 100,000 Pods, and a streaming list of 150,000.
//!
//! One Pod is created through the API. The others are copies of its stored bytes with other names, written to the store
//! directly: `kube-apiserver` would need a quarter of an hour to create them.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use client::Client;
use futures::FutureExt;
use http::{Method, Request};
use http_body_util::BodyExt as _;
use memchr::memmem;
use proto::etcdserverpb::{
    PutRequest, RangeRequest, RequestOp, TxnRequest, kv_client::KvClient, request_op,
};
use std::ops::Range;
use std::time::{Duration, Instant};
use tonic::transport::Channel;

use super::Results;
use super::load::{PODS, STRATEGIC, pod, running};
use super::server::{Server, send};

/// Numbers of Pods that are listed.
const SIZES: [usize; 2] = [10_000, 100_000];
/// Number of Pods of the streaming list.
const STREAMED: usize = 150_000;
/// Pods with the same node and the same label.
const GROUP: usize = 30;
/// Pods per transaction of the store.
const BATCH: usize = 100;
/// Time for which a list is repeated after the first one.
const REPEAT: Duration = Duration::from_secs(2);

/// Name, query and encoding of the lists.
const LISTS: [(&str, &str, &str); 5] = [
    ("all, JSON", "", ""),
    ("all, protobuf", "", "protobuf"),
    ("all, Table", "", "table"),
    ("30 by label", "?labelSelector=group%3Dgroup-0007", ""),
    ("30 by node", "?fieldSelector=spec.nodeName%3Dnode-0007", ""),
];

pub(super) async fn measure(server: Server) -> Result<Results> {
    let mut results = Results::default();
    let client = server.client()?;
    let mut stored = 1;
    let template = template(&server, &client).await?;
    for size in SIZES {
        copy(&server, &template, stored..size).await?;
        stored = size;
        for (name, query, encoding) in LISTS {
            let path = format!("{PODS}{query}");
            let list = async || send(&client, Method::GET, &path, encoding, "").await;
            for (which, time) in [("first", Duration::ZERO), ("repeated", REPEAT)] {
                let millis = processor_millis(&server, time, list).await?;
                results.add(&format!("{size} Pods, {name}, {which}, processor time"), millis, "ms");
            }
        }
    }
    copy(&server, &template, stored..STREAMED).await?;
    let millis = processor_millis(&server, Duration::ZERO, async || stream(&client).await).await?;
    results.add(&format!("streaming list of {STREAMED} Pods, processor time"), millis, "ms");
    results.add("memory after it", server.usage()?.memory as f64 / 1e6, "MB");
    server.stop().await?;
    Ok(results)
}

/// Repeats a request for some time, at least once; returns the processor time of each in milliseconds.
async fn processor_millis(
    server: &Server,
    time: Duration,
    request: impl AsyncFn() -> Result<()>,
) -> Result<f64> {
    let (before, began) = (server.usage()?, Instant::now());
    let mut count = 0;
    while count == 0 || began.elapsed() < time {
        request().await?;
        count += 1;
    }
    Ok((server.usage()?.processor_micros - before.processor_micros) as f64 / 1e3 / f64::from(count))
}

/// Name, label and node of a Pod. They have the same lengths for all Pods, as protobuf needs it.
fn names(number: usize) -> [String; 3] {
    let group = number / GROUP;
    [format!("pod-{number:06}"), format!("group-{group:04}"), format!("node-{group:04}")]
}

fn key(number: usize) -> Bytes {
    format!("/registry/pods/default/{}", names(number)[0]).into()
}

/// Creates the first Pod and returns its stored bytes.
async fn template(server: &Server, client: &Client) -> Result<Bytes> {
    let ([name, group, node], mut pod) = (names(0), pod(0));
    let status = format!("{PODS}/{name}/status");
    pod["metadata"]["name"] = name.into();
    pod["metadata"]["labels"]["group"] = group.into();
    pod["spec"]["nodeName"] = node.into();
    send(client, Method::POST, PODS, "application/json", pod.to_string()).await?;
    send(client, Method::PATCH, &status, STRATEGIC, running(0).to_string()).await?;
    let mut store = KvClient::new(Channel::from_shared(server.store_url())?.connect().await?);
    let found = store.range(RangeRequest { key: key(0), ..RangeRequest::default() }).await?;
    Ok(found.into_inner().kvs.pop().context("the Pod is not in the store")?.value)
}

/// Stores copies of the first Pod, and waits until the server has processed them.
async fn copy(server: &Server, template: &[u8], numbers: Range<usize>) -> Result<()> {
    let places = names(0).map(|name| memmem::find_iter(template, &name).collect::<Vec<_>>());
    let put = |number: &usize| {
        let mut value = template.to_vec();
        for (name, places) in names(*number).iter().zip(&places) {
            places
                .iter()
                .for_each(|at| value[*at..][..name.len()].copy_from_slice(name.as_bytes()));
        }
        let put = PutRequest { key: key(*number), value: value.into(), ..PutRequest::default() };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    let mut store = KvClient::new(Channel::from_shared(server.store_url())?.connect().await?);
    for batch in numbers.collect::<Vec<_>>().chunks(BATCH) {
        let success = batch.iter().map(put).collect();
        store.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
    }
    let second = async || tokio::time::sleep(Duration::from_secs(1)).map(Ok).await;
    while processor_millis(server, Duration::ZERO, second).await? > 100.0 {}
    Ok(())
}

/// Reads all Pods as the initial events of a watch.
async fn stream(client: &Client) -> Result<()> {
    let query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let response = client.call(Request::get(format!("{PODS}?{query}")).body(Bytes::new())?).await?;
    ensure!(response.status().is_success(), "streaming list: {}", response.status());
    let (mut body, mut events) = (response.into_body(), 0);
    while events < STREAMED {
        let frame = body.frame().await.context("the streaming list has ended")?;
        let frame = frame.map_err(|error| anyhow::anyhow!("streaming list: {error}"))?;
        events += frame.data_ref().map_or(0, |data| memchr::memchr_iter(b'\n', data).count());
    }
    Ok(())
}
