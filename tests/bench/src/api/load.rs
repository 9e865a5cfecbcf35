//! Requests of the comparison.

use anyhow::{Context as _, Result};
use client::Client;
use http::Method;
use serde_json::json;

use super::server::{receive, send};

/// Pods and ConfigMaps that are created.
pub(crate) const OBJECTS: usize = 3000;

pub(super) const PODS: &str = "/api/v1/namespaces/default/pods";
pub(super) const STRATEGIC: &str = "application/strategic-merge-patch+json";

/// Equal requests.
pub(crate) struct Load {
    /// Name in the table.
    pub(crate) name: &'static str,
    /// Number of requests.
    pub(crate) count: usize,
    kind: Kind,
}

enum Kind {
    Create,
    PatchStatus,
    Get,
    List(&'static str, &'static str),
    Apply,
    Update,
    Delete,
    /// Creation, binding, status, a read, graceful and final deletion.
    LifeCycle,
}

/// Measured loads, in this order: later ones need the objects of earlier ones.
pub(crate) const LOADS: &[Load] = &[
    Load { name: "create a Pod", count: OBJECTS, kind: Kind::Create },
    Load { name: "patch a Pod's status", count: OBJECTS, kind: Kind::PatchStatus },
    Load { name: "get a Pod", count: 10_000, kind: Kind::Get },
    Load { name: "list 3000 Pods, JSON", count: 20, kind: Kind::List("", "") },
    Load { name: "list 3000 Pods, protobuf", count: 20, kind: Kind::List("", "protobuf") },
    Load {
        name: "list 30 of 3000 Pods by label",
        count: 1000,
        kind: Kind::List("?labelSelector=group%3Dg7", ""),
    },
    Load {
        name: "list the Pods of a node, of 3000",
        count: 1000,
        kind: Kind::List("?fieldSelector=spec.nodeName%3Dnode-7", ""),
    },
    Load { name: "create a ConfigMap by server-side apply", count: OBJECTS, kind: Kind::Apply },
    Load { name: "change it by server-side apply", count: OBJECTS, kind: Kind::Apply },
    Load { name: "update a Pod's labels", count: OBJECTS, kind: Kind::Update },
    Load { name: "delete a Pod", count: OBJECTS / 2, kind: Kind::Delete },
    Load { name: "life cycle of a Pod", count: OBJECTS / 3, kind: Kind::LifeCycle },
];

impl Load {
    /// Sends the request with this number.
    pub(crate) async fn send(&self, client: &Client, number: usize) -> Result<()> {
        let json = "application/json";
        let one = format!("{PODS}/pod-{number}");
        match self.kind {
            Kind::Create => {
                send(client, Method::POST, PODS, json, pod(number).to_string()).await?;
            }
            Kind::PatchStatus => {
                let path = format!("{one}/status");
                send(client, Method::PATCH, &path, STRATEGIC, running(number).to_string()).await?;
            }
            Kind::Get => {
                let one = format!("{PODS}/pod-{}", number % OBJECTS);
                send(client, Method::GET, &one, "", "").await?;
            }
            Kind::List(query, encoding) => {
                let path = format!("{PODS}{query}");
                send(client, Method::GET, &path, encoding, "").await?;
            }
            Kind::Apply => {
                let name = format!("config-{number}");
                let path = format!("/api/v1/namespaces/default/configmaps/{name}");
                let path = format!("{path}?fieldManager=bench&force=true");
                // The second load changes the value.
                let changed = self.name.starts_with("change").to_string();
                let data = json!({"url": "https://example.com/", "level": "3", "on": changed});
                let object = json!({"apiVersion": "v1", "kind": "ConfigMap",
                    "metadata": {"name": name, "labels": {"app": "bench"}}, "data": data});
                let body = object.to_string();
                send(client, Method::PATCH, &path, "application/apply-patch+yaml", body).await?;
            }
            Kind::Update => {
                let body = json!({"metadata": {"labels": {"updated": "true"}}}).to_string();
                send(client, Method::PATCH, &one, "application/merge-patch+json", body).await?;
            }
            Kind::Delete => {
                let body = r#"{"gracePeriodSeconds": 0}"#;
                send(client, Method::DELETE, &one, json, body).await?;
            }
            Kind::LifeCycle => life_cycle(client, OBJECTS + number).await?,
        }
        Ok(())
    }
}

/// Sends the requests of a controller, the scheduler and a kubelet for one Pod.
async fn life_cycle(client: &Client, number: usize) -> Result<()> {
    let (json, one) = ("application/json", format!("{PODS}/pod-{number}"));
    let mut pod = pod(number);
    let node = pod["spec"]["nodeName"].take();
    send(client, Method::POST, PODS, json, pod.to_string()).await?;
    let binding = json!({"metadata": {"name": pod["metadata"]["name"]}, "target": {"name": node}});
    send(client, Method::POST, &format!("{one}/binding"), json, binding.to_string()).await?;
    let status = format!("{one}/status");
    let (patch, mut text) = (running(number).to_string().into(), Vec::new());
    receive(client, Method::PATCH, &status, STRATEGIC, patch, |part| text.extend(part)).await?;
    // kube-apiserver deletes a Pod without its grace period if its cache has not seen the binding. This read waits for it.
    let patched: serde_json::Value = serde_json::from_slice(&text)?;
    let version = patched["metadata"]["resourceVersion"].as_str().context("no resourceVersion")?;
    send(client, Method::GET, &format!("{one}?resourceVersion={version}"), "", "").await?;
    send(client, Method::DELETE, &one, json, "").await?;
    send(client, Method::PATCH, &status, STRATEGIC, r#"{"status": {"phase": "Succeeded"}}"#)
        .await?;
    send(client, Method::DELETE, &one, json, r#"{"gracePeriodSeconds": 0}"#).await
}

/// A Pod as Deployments create it.
pub(super) fn pod(number: usize) -> serde_json::Value {
    let probe = json!({"httpGet": {"path": "/healthz", "port": 8080}, "periodSeconds": 5});
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": format!("pod-{number}"),
            "labels": {"app": "bench", "group": format!("g{}", number % 100), "tier": "web"},
            "annotations": {"example.com/build": "4711"},
        },
        "spec": {
            "nodeName": format!("node-{}", number % 100),
            "containers": [{
                "name": "web", "image": "registry.example.com/web:1.2.3", "args": ["--port=8080"],
                "ports": [{"name": "http", "containerPort": 8080}],
                "env": [
                    {"name": "LEVEL", "value": "info"},
                    {"name": "NAME", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                ],
                "resources": {
                    "requests": {"cpu": "100m", "memory": "64Mi"},
                    "limits": {"memory": "128Mi"},
                },
                "livenessProbe": probe, "readinessProbe": probe,
                "volumeMounts": [{"name": "config", "mountPath": "/etc/web"}],
            }],
            "volumes": [{"name": "config", "configMap": {"name": "web"}}],
        },
    })
}

/// Status that a kubelet reports when the Pod's containers run.
pub(super) fn running(number: usize) -> serde_json::Value {
    let time = "2026-01-02T03:04:05Z";
    let conditions = ["PodScheduled", "Initialized", "ContainersReady", "Ready"]
        .map(|kind| json!({"type": kind, "status": "True", "lastTransitionTime": time}));
    let ip = format!("10.1.{}.{}", number / 250, number % 250 + 1);
    json!({"status": {
        "phase": "Running", "hostIP": "192.0.2.1", "podIP": ip, "podIPs": [{"ip": ip}],
        "startTime": time, "conditions": conditions,
        "containerStatuses": [{
            "name": "web", "image": "registry.example.com/web:1.2.3", "imageID": "sha256:1234",
            "ready": true, "started": true, "restartCount": 0,
            "containerID": format!("containerd://{number:064x}"),
            "state": {"running": {"startedAt": time}},
        }],
    }})
}
