//! The request that binds a gang in one store transaction.

use super::placement::Member;
use crate::plugins::default_binder;
use client::Client;
use k8s_openapi::api::scheduling::v1beta1::PodGroup;
use serde_json::json;

/// Pods that the API server binds at once.
pub(crate) const MAX_PODS: usize = 1000;

pub(crate) enum Error {
    /// The Pods can only be bound one by one, for this reason.
    Unsupported(String),
    Rejected(String),
}

pub(crate) async fn bind(
    client: &Client,
    group: &PodGroup,
    members: &[Member],
) -> Result<(), Error> {
    let Some(Member { info: first, .. }) = members.first() else { return Ok(()) };
    let path = format!("/api/v1/namespaces/{}/pods/{}/binding/gang", first.namespace, first.name);
    let min_count = group.spec.scheduling_policy.gang.as_ref().map(|gang| gang.min_count);
    let mut body = json!({"podGroup": {"name": group.metadata.name, "uid": group.metadata.uid, "minCount": min_count}});
    body["items"] =
        members.iter().map(|one| default_binder::binding(&one.info, &one.node)).collect();
    let sent = client.request(http::Method::POST, &path, Some(&body)).await;
    sent.map(drop).map_err(|error| match error.code() {
        404 => Error::Unsupported("the API server can't bind several Pods at once".into()),
        413 => Error::Unsupported(stdx::chain(&error)),
        _ => Error::Rejected(format!("Binding rejected: {}", stdx::chain(&error))),
    })
}
