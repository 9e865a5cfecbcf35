//! `GET /gateway/why`: the answer of `trireme why POD`.
//!
//! It needs a copy of the cluster's nodes and Pods, read with the user's rights and dropped with the response.

use api::status::Status;
use http::Method;
use scheduler::why::Explainer;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::{call::Call, failure::status_of, user::User};

/// Nodes in a response.
const MAX_NODES: usize = 10;
/// Size of a cluster that is copied without a question. The addon, which users share, copies no larger one.
const MAX_PODS: i64 = 5000;

/// One copy at a time.
static COPIES: Semaphore = Semaphore::const_new(1);

#[derive(Deserialize)]
struct Query {
    namespace: String,
    name: String,
    /// Lifts [`MAX_PODS`].
    #[serde(default)]
    large: bool,
}

pub(crate) async fn get(user: User, call: Call, is_addon: bool) -> Result<Value, Status> {
    let Query { namespace, name, large } = call.query()?;
    for part in [&namespace, &name] {
        if !api::meta::dns1123_subdomain(part).is_empty() {
            return Err(Status::bad_request(&format!("{part:?} is not a valid name")));
        }
    }
    let path = format!("/api/v1/namespaces/{namespace}/pods/{name}");
    let pod = user.client.request(Method::GET, &path, None).await.map_err(status_of)?;
    let first =
        user.client.request(Method::GET, "/api/v1/pods?limit=1", None).await.map_err(status_of)?;
    let pods = api::fields::integer(&first, "/metadata/remainingItemCount").unwrap_or(0) + 1;
    if pods > MAX_PODS && (is_addon || !large) {
        let message =
            format!("it reads all {pods} Pods; run: trireme why pod/{name} -n {namespace}");
        return Err(Status::new(413, if is_addon { "TooLarge" } else { "LargeCluster" }, &message));
    }
    let _copy = COPIES.acquire().await;
    let explainer = Box::pin(Explainer::new(user.client.clone(), None)).await.map_err(status_of)?;
    let mut report = Box::pin(explainer.existing(&pod)).await.map_err(status_of)?;
    let mut explanation = report.pods.pop().unwrap_or_default();
    explanation.notes.append(&mut report.notes);
    let total = explanation.nodes.len();
    let fitting = explanation.nodes.iter().filter(|node| node.findings.is_empty()).count();
    explanation.nodes.truncate(MAX_NODES);
    Ok(json!({"explanation": explanation, "totalNodes": total, "fittingNodes": fitting}))
}
