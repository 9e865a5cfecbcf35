//! Planted bugs: faulty proxies in front of a real API server, and rogue writers beside it.
//!
//! The drill takes three proxies for the masters `a`, `b` and `c`. A cut is a file that makes one reject requests, and
//! a freeze does nothing.

use anyhow::{Context, Result};
use client::{Client, FENCE, ListOptions, Patch};
use harness::{Cluster, until};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Bytes, Incoming};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::{collections::HashMap, path::PathBuf, sync::Arc};
use stdx::serve::{Body, Security, empty, full, listen};
use tokio::{net::TcpListener, process::Command, task::JoinSet};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Bug {
    /// Some writes are acknowledged after a dry run.
    LosesWrites,
    CachesReads,
    DropsEvents,
    /// Fences are parsed, but not compared.
    IgnoresFences,
    /// A second container runs as a StatefulSet's Pod.
    CopiesPod,
    /// Healthy nodes get a taint that evicts.
    EvictsPods,
}

struct Proxy {
    upstream: Client,
    cut_file: PathBuf,
    bug: Option<Bug>,
    writes: AtomicUsize,
    cache: Mutex<HashMap<String, Bytes>>,
}

impl Proxy {
    async fn forward(&self, request: Request<Incoming>) -> Result<Response<Body>> {
        anyhow::ensure!(!self.cut_file.exists(), "cut");
        let (mut head, body) = request.into_parts();
        let path = head.uri.path_and_query().context("no path")?.to_string();
        let (is_page, is_read) = (path.contains("/configmaps/page-"), head.method == Method::GET);
        head.headers.remove("host");
        match self.bug {
            Some(Bug::LosesWrites)
                if is_page && !is_read && self.writes.fetch_add(1, Relaxed) % 3 == 2 =>
            {
                head.uri = format!("{path}?dryRun=All").parse()?;
            }
            Some(Bug::IgnoresFences)
                if head
                    .headers
                    .get(FENCE)
                    .is_some_and(|fence| fence.as_bytes().contains(&b';')) =>
            {
                head.headers.remove(FENCE);
            }
            _ => {}
        }
        let response =
            self.upstream.call(Request::from_parts(head, body.collect().await?.to_bytes())).await?;
        Ok(match self.bug {
            Some(Bug::CachesReads) if is_page && is_read && response.status().is_success() => {
                let fresh = response
                    .into_body()
                    .collect()
                    .await
                    .map_err(anyhow::Error::from_boxed)?
                    .to_bytes();
                Response::new(full(self.cache.lock().entry(path).or_insert(fresh).clone()))
            }
            Some(Bug::DropsEvents) if path.contains("/configmaps?watch") => {
                response.map(without_every_third_line)
            }
            _ => response,
        })
    }
}

fn without_every_third_line(body: Body) -> Body {
    let mut line = 0;
    let mut is_kept = move |byte: &u8| {
        let is_kept = line % 3 != 2;
        line += usize::from(*byte == b'\n');
        is_kept
    };
    body.map_frame(move |frame| {
        frame.map_data(|data| data.into_iter().filter(&mut is_kept).collect::<Bytes>())
    })
    .boxed_unsync()
}

pub(super) struct Proxies<'a> {
    cluster: &'a Cluster,
    bug: Option<Bug>,
    pub urls: Vec<String>,
    dir: tempfile::TempDir,
    _servers: JoinSet<()>,
}

impl<'a> Proxies<'a> {
    pub(super) async fn start(cluster: &'a Cluster, bug: Option<Bug>) -> Result<Self> {
        let (dir, mut urls, mut servers, mut hosts) =
            (tempfile::tempdir()?, Vec::new(), JoinSet::new(), json!({}));
        for name in ["a", "b", "c"] {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            urls.push(format!("http://{}", listener.local_addr()?));
            hosts[name] = json!({"api": urls.last()});
            let (upstream, cut_file) = (cluster.client_of("master-1")?, dir.path().join(name));
            let proxy = Arc::new(Proxy {
                upstream,
                cut_file,
                bug,
                writes: 0.into(),
                cache: Mutex::default(),
            });
            servers.spawn(listen(
                "proxy",
                listener,
                Security::Plain,
                stdx::Shutdown::new(),
                move |_, request| {
                    let (proxy, mut failure) = (proxy.clone(), Response::new(empty()));
                    *failure.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                    async move { proxy.forward(request).await.unwrap_or(failure) }
                },
            ));
        }
        // With a bug, the cut lasts until the rogue writer is done.
        let wait = if bug.is_some() { "until [ -e planted ]; do sleep 0.1; done;" } else { "" };
        let cut = json!({"start": "touch $DRILL_HOST", "end": format!("{wait} rm $DRILL_HOST")});
        let commands =
            json!({"hosts": hosts, "faults": {"cut": cut, "freeze": {"start": ":", "end": ":"}}});
        std::fs::write(dir.path().join("commands.yaml"), commands.to_string())?;
        Ok(Self { cluster, bug, urls, dir, _servers: servers })
    }

    pub(super) fn drill(&self, steps: &str) -> Result<Command> {
        let mut command = super::drill(self.cluster, steps)?;
        command.current_dir(&self.dir).stdin(std::process::Stdio::null());
        command
            .args(["--commands=commands.yaml", "--kubeconfig"])
            .arg(self.cluster.dir().join("kubeconfig"));
        Ok(command)
    }

    pub(super) fn is_cut(&self) -> bool {
        self.dir.path().join("c").exists()
    }

    /// Acts as the bug's rogue writer during the cut of `c`.
    pub(super) async fn misbehave(&self) -> Result<()> {
        until("the fault begins", || async { self.is_cut() }).await;
        let client = self.cluster.client()?;
        match self.bug {
            Some(Bug::IgnoresFences) => depose_scheduler(&client).await?,
            Some(Bug::CopiesPod) => copy_pod(&client).await?,
            Some(Bug::EvictsPods) => evict(&client).await?,
            _ => {}
        }
        Ok(std::fs::write(self.dir.path().join("planted"), "")?)
    }
}

async fn depose_scheduler(client: &Client) -> Result<()> {
    let spec =
        json!({"holderIdentity": "other", "leaseTransitions": 100, "leaseDurationSeconds": 1});
    client
        .patch::<Lease>("kube-system", "kube-scheduler", Patch::Merge(json!({"spec": spec})))
        .await?;
    Ok(())
}

async fn copy_pod(client: &Client) -> Result<()> {
    let pods = format!("/api/v1/namespaces/{}/pods", super::namespaces(client).await?[0]);
    let mut spec =
        client.request(Method::GET, &format!("{pods}/probe-0"), None).await?["spec"].take();
    spec["containers"][0]["args"][1] = "probe-0".into();
    client
        .request(Method::POST, &pods, Some(&json!({"metadata": {"name": "copy"}, "spec": spec})))
        .await?;
    let log = format!("{pods}/copy:8080/proxy/log/0");
    let has_called =
        |log: Value| log["samples"].as_array().is_some_and(|samples| samples.len() > 60);
    until("the copy has called the Service", || async {
        client.request(Method::GET, &log, None).await.is_ok_and(has_called)
    })
    .await;
    Ok(())
}

async fn evict(client: &Client) -> Result<()> {
    for node in ["node-1", "node-2"] {
        let patch = json!({"spec": {"taints": [{"key": "rogue", "effect": "NoExecute"}]}});
        client.patch::<Node>("", node, Patch::Merge(patch)).await?;
    }
    let unbound = ListOptions::fields("spec.nodeName=");
    until("a DNS Pod is replaced", || async {
        client.list::<Pod>("kube-system", &unbound).await.is_ok_and(|pods| !pods.items.is_empty())
    })
    .await;
    Ok(())
}
