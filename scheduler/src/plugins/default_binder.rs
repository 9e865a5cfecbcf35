//! Binds a Pod through its `binding` subresource.

use crate::{
    framework::{Handle, Plugin},
    pod_info::PodInfo,
};
use futures::future::BoxFuture;
use serde_json::{Value, json};

pub(crate) struct DefaultBinder;

impl Plugin for DefaultBinder {
    fn bind<'a>(
        &self,
        handle: &'a Handle,
        pod: &'a PodInfo,
        node: &'a str,
    ) -> Option<BoxFuture<'a, Result<(), client::Error>>> {
        let path = format!("/api/v1/namespaces/{}/pods/{}/binding", pod.namespace, pod.name);
        let body = binding(pod, node);
        Some(Box::pin(async move {
            handle.client.request(http::Method::POST, &path, Some(&body)).await.map(drop)
        }))
    }
}

pub(crate) fn binding(pod: &PodInfo, node: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"name": pod.name, "namespace": pod.namespace, "uid": pod.uid},
        "target": {"apiVersion": "v1", "kind": "Node", "name": node},
    })
}
