//! Cost of many watches of one Pod.

use anyhow::{Result, bail};
use client::Client;
use http::{Method, Request};
use http_body_util::BodyExt as _;
use serde_json::json;
use std::fmt;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use super::load::{PODS, STRATEGIC, pod, running};
use super::server::{Server, send};

/// Changes of the Pod.
const EVENTS: usize = 50;
/// Watches on a connection. Servers limit its streams to a hundred.
const PER_CONNECTION: usize = 50;
/// Time for a server to release the memory of finished requests.
const SETTLING: Duration = Duration::from_secs(2);
/// Name of the Pod and of its node, which no other load uses.
const NAME: &str = "watched";

/// Watches with the same field selector.
pub(super) struct Watches {
    count: usize,
    field: &'static str,
}

/// Measured watches. A kubelet has both kinds.
pub(super) const WATCHES: [Watches; 4] = [
    Watches { count: 1000, field: "metadata.name" },
    Watches { count: 1000, field: "spec.nodeName" },
    Watches { count: 10_000, field: "metadata.name" },
    Watches { count: 10_000, field: "spec.nodeName" },
];

/// Cost of one watch.
pub(super) struct Cost {
    /// Memory, with the watch's share of its connection.
    pub(super) bytes: f64,
    /// Processor time of an event.
    pub(super) event_micros: f64,
}

impl fmt::Display for Watches {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{} watches by {}", self.count, self.field)
    }
}

impl Watches {
    /// Creates the Pod, opens the watches, changes the Pod and deletes it.
    pub(super) async fn measure(&self, server: &Server) -> Result<Cost> {
        let (client, path) = (server.client()?, format!("{PODS}/{NAME}"));
        create_pod(&client).await?;
        let (events, received) = unbounded_channel();
        let mut open = OpenWatches { readers: JoinSet::new(), events, received };
        // The first watches also load code and start an index, which further ones don't.
        open.add_connection(server, self.field).await?;
        tokio::time::sleep(SETTLING).await;
        let before = server.usage()?;
        for _ in 1..self.count / PER_CONNECTION {
            open.add_connection(server, self.field).await?;
        }
        tokio::time::sleep(SETTLING).await;
        let watching = server.usage()?;
        for number in 0..EVENTS {
            let patch = json!({"metadata": {"annotations": {"number": number.to_string()}}});
            send(&client, Method::PATCH, &path, STRATEGIC, patch.to_string()).await?;
            // kube-apiserver ends watches that fall behind.
            open.receive_one_each().await?;
        }
        let used = server.usage()?.processor_micros - watching.processor_micros;
        open.readers.shutdown().await;
        send(&client, Method::DELETE, &format!("{path}?gracePeriodSeconds=0"), "", "").await?;
        let grown = watching.memory as f64 - before.memory as f64;
        Ok(Cost {
            bytes: grown / (self.count - PER_CONNECTION) as f64,
            event_micros: used as f64 / (EVENTS * self.count) as f64,
        })
    }
}

/// Tasks that read a watch each, and their events.
struct OpenWatches {
    readers: JoinSet<Result<()>>,
    events: UnboundedSender<()>,
    received: UnboundedReceiver<()>,
}

impl OpenWatches {
    /// Opens a connection, and its watches one after the other. Otherwise the figure would include the buffers that
    /// HTTP/2 keeps from simultaneous requests.
    async fn add_connection(&mut self, server: &Server, field: &'static str) -> Result<()> {
        let client = server.client()?;
        for _ in 0..PER_CONNECTION {
            self.readers.spawn(watch(client.clone(), field, self.events.clone()));
            self.receive(1).await?;
        }
        Ok(())
    }

    async fn receive_one_each(&mut self) -> Result<()> {
        self.receive(self.readers.len()).await
    }

    /// Waits for a number of events; fails if a watch ends.
    async fn receive(&mut self, count: usize) -> Result<()> {
        for _ in 0..count {
            tokio::select! {
                biased;
                _ = self.received.recv() => {}
                Some(ended) = self.readers.join_next() => {
                    ended??;
                    bail!("the server has ended a watch");
                }
            }
        }
        Ok(())
    }
}

async fn create_pod(client: &Client) -> Result<()> {
    let mut pod = pod(0);
    pod["metadata"]["name"] = NAME.into();
    pod["spec"]["nodeName"] = NAME.into();
    send(client, Method::POST, PODS, "application/json", pod.to_string()).await?;
    let status = format!("{PODS}/{NAME}/status");
    send(client, Method::PATCH, &status, STRATEGIC, running(0).to_string()).await
}

/// Watches the Pod, and sends a message for each event.
async fn watch(client: Client, field: &str, events: UnboundedSender<()>) -> Result<()> {
    let path =
        format!("{PODS}?watch=true&allowWatchBookmarks=false&fieldSelector={field}%3D{NAME}");
    let response = client.call(Request::get(path).body(bytes::Bytes::new())?).await?;
    let mut body = response.into_body();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| anyhow::anyhow!("a watch: {error}"))?;
        let lines = frame.data_ref().map_or(0, |data| data.iter().filter(|b| **b == b'\n').count());
        for _ in 0..lines {
            events.send(())?;
        }
    }
    Ok(())
}
