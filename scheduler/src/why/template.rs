//! The Pod that a workload would create, as admission changes or refuses it.

use crate::framework::{Finding, Fix};
use api::{fields, quantity::Quantity};
use client::{Client, Error, Json};
use http::Method;
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

/// JSON pointer to the Pod template of a kind; empty for a Pod.
pub fn template_path(kind: &str) -> Option<&'static str> {
    match kind {
        "Pod" => Some(""),
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" | "Job" => Some("/spec/template"),
        "CronJob" => Some("/spec/jobTemplate/spec/template"),
        _ => None,
    }
}

/// Number of Pods that a workload should have now.
pub(super) fn wanted_pods(object: &Value) -> usize {
    let number = |path| fields::integer(object, path);
    let left = number("/spec/completions")
        .map_or(i64::MAX, |all| all.saturating_sub(number("/status/succeeded").unwrap_or(0)));
    let wanted = ["/spec/replicas", "/spec/parallelism", "/status/desiredNumberScheduled"]
        .into_iter()
        .find_map(number);
    wanted.unwrap_or(1).min(left).try_into().unwrap_or(0)
}

pub(super) fn pod_of(object: &Value, namespace: &str) -> Value {
    let template = template_path(fields::text(object, "/kind"))
        .and_then(|path| object.pointer(path))
        .unwrap_or(&Value::Null);
    let given = &template["metadata"];
    let metadata = json!({"generateName": "why-", "namespace": namespace,
        "labels": given["labels"], "annotations": given["annotations"]});
    let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata});
    pod["spec"] = template["spec"].clone();
    // These claims don't exist yet, but their mounts must be valid.
    for claim in fields::list(object, "/spec/volumeClaimTemplates") {
        let name = &claim["metadata"]["name"];
        if fields::list(&pod, "/spec/volumes").iter().all(|one| one["name"] != *name) {
            fields::push(&mut pod, "/spec/volumes", json!({"name": name, "emptyDir": {}}));
        }
    }
    pod
}

pub(super) enum Admission {
    /// The Pod with its defaults, priority and overhead.
    Accepted(Box<Pod>),
    Refused(Finding),
    /// The user may not create Pods, even as a dry run.
    NotAsked,
}

pub(super) fn decode(pod: &Value) -> Result<Pod, Error> {
    Pod::from_json(pod.to_string().as_bytes())
        .map_err(|error| Error::Config(format!("invalid Pod: {error}")))
}

pub(super) async fn admit(
    client: &Client,
    pod: &Value,
    namespace: &str,
) -> Result<Admission, Error> {
    let path = format!("/api/v1/namespaces/{namespace}/pods?dryRun=All&fieldValidation=Strict");
    let error = match client.request(Method::POST, &path, Some(pod)).await {
        Ok(pod) => return Ok(Admission::Accepted(Box::new(decode(&pod)?))),
        Err(error) => error,
    };
    let Some(status) = error.status() else { return Err(error) };
    if error.is_forbidden() {
        let attributes = json!({"namespace": namespace, "verb": "create", "resource": "pods"});
        let review = json!({"apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview", "spec": {"resourceAttributes": attributes}});
        let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
        if client.request(Method::POST, path, Some(&review)).await?["status"]["allowed"] != true {
            return Ok(Admission::NotAsked);
        }
    }
    Ok(Admission::Refused(refusal(&status.message)))
}

pub(super) fn refusal(message: &str) -> Finding {
    let message = message.split_once(" is forbidden: ").map_or(message, |(_, cause)| cause);
    let fix = raise_quota(message).or_else(|| state_resources(message));
    let source = if fix.is_some() { "ResourceQuota" } else { "Admission" };
    Finding { source, message: message.to_owned(), fix }
}

/// The API has the amounts of an exceeded quota only in its message.
fn raise_quota(message: &str) -> Option<Fix> {
    let (quota, rest) = message.strip_prefix("exceeded quota: ")?.split_once(", requested: ")?;
    let (requested, used) = rest.split_once(", limited: ")?.0.split_once(", used: ")?;
    let sums = requested.split(',').zip(used.split(',')).map(|(requested, used)| {
        let ((name, requested), (_, used)) = (requested.split_once('=')?, used.split_once('=')?);
        Some(format!("{name}={}", requested.parse::<Quantity>().ok()?.plus(used.parse().ok()?)))
    });
    let sums = sums.collect::<Option<Vec<_>>>()?.join(",");
    Some(Fix::advice(format!("for one more Pod, raise ResourceQuota {quota} to {sums}")))
}

/// A quota on a resource requires all containers to state it.
fn state_resources(message: &str) -> Option<Fix> {
    let (_, missing) = message.strip_prefix("failed quota: ")?.split_once(": must specify ")?;
    Some(Fix::advice(format!("set {}", missing.replace(" for: ", " in the container "))))
}
