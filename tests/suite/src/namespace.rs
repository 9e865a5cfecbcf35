//! A test's namespace: creates objects in it and waits for their status.

use anyhow::{Context, Result};
use client::Client;
use harness::{Cluster, Kubectl, WAIT_TIMEOUT};
use http::Method;
use serde_json::{Value, json};
use std::time::Instant;

use crate::wait::{pause, until_some};

/// Image that every node of a test cluster has.
pub const DEMO_IMAGE: &str = "trireme.local/demo:1";

/// A namespace and clients for it.
pub struct Namespace {
    /// API client.
    pub client: Client,
    /// kubectl with this namespace as its default.
    pub kubectl: Kubectl,
    /// Name of the namespace.
    pub name: String,
}

impl Namespace {
    /// Creates a namespace and waits for its default ServiceAccount, without which Pods are rejected.
    pub async fn create(cluster: &Cluster, name: &str) -> Result<Self> {
        let namespace = Self::existing(cluster, name)?;
        let body = json!({"metadata": {"name": name}});
        namespace.client.request(Method::POST, "/api/v1/namespaces", Some(&body)).await?;
        let account = namespace.path("v1/serviceaccounts") + "/default";
        until_some("the namespace has its default ServiceAccount", || async {
            namespace.client.request(Method::GET, &account, None).await.ok()
        })
        .await;
        Ok(namespace)
    }

    /// Clients for a namespace that exists already.
    pub fn existing(cluster: &Cluster, name: &str) -> Result<Self> {
        let kubectl = Kubectl { namespace: Some(name.to_owned()), ..cluster.kubectl() };
        // With two addresses of one master, the client would switch between them when that master is busy.
        let client = if cluster.masters().len() == 1 {
            cluster.client_of_front()?
        } else {
            cluster.client()?
        };
        Ok(Self { client, kubectl, name: name.to_owned() })
    }

    /// Path of a collection; `resource` is group, version and resource, such as `v1/pods` or `apps/v1/statefulsets`.
    pub fn path(&self, resource: &str) -> String {
        let (group, plural) = resource.rsplit_once('/').unwrap_or(("v1", resource));
        let root = if group == "v1" { "/api" } else { "/apis" };
        format!("{root}/{group}/namespaces/{}/{plural}", self.name)
    }

    /// Creates an object.
    pub async fn post(&self, resource: &str, body: Value) -> Result<Value> {
        let created = self.client.request(Method::POST, &self.path(resource), Some(&body)).await;
        created.with_context(|| format!("creating {resource} {body}"))
    }

    /// Creates a Pod with the label `app=NAME`. Containers default to the name `c` and the demo image, and the grace
    /// period to zero.
    pub async fn pod(&self, name: &str, mut spec: Value) -> Result<Value> {
        for list in ["containers", "initContainers"] {
            for container in spec[list].as_array_mut().into_iter().flatten() {
                let fields = container.as_object_mut().context("a container is an object")?;
                fields.entry("image").or_insert_with(|| DEMO_IMAGE.into());
                fields.entry("name").or_insert_with(|| "c".into());
            }
        }
        let fields = spec.as_object_mut().context("a spec is an object")?;
        fields.entry("terminationGracePeriodSeconds").or_insert_with(|| 0.into());
        let meta = json!({"name": name, "labels": {"app": name}});
        self.post("v1/pods", json!({"metadata": meta, "spec": spec})).await
    }

    /// Creates a Pod with one container that runs a shell script.
    pub async fn run(&self, name: &str, script: &str) -> Result<Value> {
        self.pod(name, json!({"containers": [shell(script)]})).await
    }

    /// Reads a Pod.
    pub async fn get_pod(&self, name: &str) -> Result<Value> {
        let path = format!("{}/{name}", self.path("v1/pods"));
        Ok(self.client.request(Method::GET, &path, None).await?)
    }

    /// Waits until a Pod meets a condition and returns it; panics with the Pod's last status.
    pub async fn until(&self, pod: &str, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let started = Instant::now();
        loop {
            let found = self.get_pod(pod).await.unwrap_or_default();
            if condition(&found) {
                return found;
            }
            let namespace = &self.name;
            let in_time = started.elapsed() < WAIT_TIMEOUT;
            assert!(
                in_time,
                "timed out waiting until {namespace}/{pod} {name}: {}",
                found["status"]
            );
            pause(started).await;
        }
    }

    /// Waits until a Pod is Ready.
    pub async fn until_ready(&self, pod: &str) -> Value {
        self.until(pod, "is ready", is_ready).await
    }

    /// Waits until a Pod's containers have terminated for good; returns the phase, `Succeeded` or `Failed`, and the Pod.
    pub async fn until_finished(&self, pod: &str) -> (String, Value) {
        let finished =
            |pod: &Value| ["Succeeded", "Failed"].iter().any(|end| pod["status"]["phase"] == *end);
        let pod = self.until(pod, "has finished", finished).await;
        (pod["status"]["phase"].as_str().unwrap_or_default().to_owned(), pod)
    }

    /// Waits until a container waits for this reason.
    pub async fn until_waiting(&self, pod: &str, container: &str, reason: &str) -> Value {
        let name = format!("waits because of {reason}");
        self.until(pod, &name, |pod| waiting_reason(pod, container) == reason).await
    }

    /// Waits until a Pod has an event with this reason whose message contains `text`; returns the message.
    pub async fn until_event(&self, pod: &str, reason: &str, text: &str) -> String {
        let path = format!("{}?fieldSelector=involvedObject.name={pod}", self.path("v1/events"));
        until_some(&format!("{pod} has an event {reason} with {text:?}"), || async {
            let events = self.client.request(Method::GET, &path, None).await.ok()?;
            let mut items = events["items"].as_array()?.iter();
            let found = items.find(|event| {
                let message = event["message"].as_str().unwrap_or_default();
                event["reason"] == reason && message.contains(text)
            })?;
            found["message"].as_str().map(str::to_owned)
        })
        .await
    }

    /// Output of `kubectl logs POD ARGS…`.
    pub async fn logs(&self, pod: &str, args: &[&str]) -> Result<String> {
        self.kubectl.stdout(&[&["logs", pod], args].concat()).await
    }

    /// Runs a shell script in a Pod and returns its stdout.
    pub async fn exec(&self, pod: &str, script: &str) -> Result<String> {
        self.kubectl.stdout(&["exec", pod, "--", "sh", "-c", script]).await
    }

    /// Deletes an object. It may be gone: the client repeats a `DELETE` whose response was lost.
    pub async fn delete(&self, resource: &str, name: &str) -> Result<()> {
        let path = format!("{}/{name}", self.path(resource));
        match self.client.request(Method::DELETE, &path, None).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Container `c` of the demo image that runs a shell script.
pub fn shell(script: &str) -> Value {
    json!({"name": "c", "image": DEMO_IMAGE, "command": ["sh", "-c", script]})
}

/// Adds fields to an object, or replaces them.
pub fn with(mut object: Value, fields: Value) -> Value {
    for (key, value) in fields.as_object().into_iter().flatten() {
        object[key] = value.clone();
    }
    object
}

/// Whether the condition Ready of a Pod or Node is true.
pub fn is_ready(object: &Value) -> bool {
    let conditions = object["status"]["conditions"].as_array();
    conditions.into_iter().flatten().any(|c| c["type"] == "Ready" && c["status"] == "True")
}

/// Status of a container or init container.
pub fn container_status<'a>(pod: &'a Value, container: &str) -> &'a Value {
    let lists = ["containerStatuses", "initContainerStatuses"];
    let all = lists.iter().filter_map(|list| pod["status"][*list].as_array()).flatten();
    all.into_iter().find(|one| one["name"] == container).unwrap_or(&Value::Null)
}

/// Reason for which a container waits, such as `CrashLoopBackOff`; empty if it doesn't.
pub fn waiting_reason<'a>(pod: &'a Value, container: &str) -> &'a str {
    container_status(pod, container)["state"]["waiting"]["reason"].as_str().unwrap_or_default()
}
