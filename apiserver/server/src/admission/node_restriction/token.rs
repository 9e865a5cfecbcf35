//! Rules for a node agent's token requests: only tokens bound to its own Pods, and only for audiences in their specs
//! or granted by an authorizer.

use api::status::Status;
use serde_json::Value;
use std::sync::Arc;

use super::is_granted;
use crate::admission::Review;
use crate::fields;

/// Checks a token request. The outer error is a failed lookup, the inner one the reason for a rejection.
pub(super) async fn check(
    review: &Review<'_>,
    node: &str,
    object: Option<&Value>,
) -> Result<Result<(), String>, Status> {
    let refuse = |why: &str| Ok(Err(why.to_owned()));
    let Some(request) = object else { return Ok(Ok(())) };
    let bound = |path: &str| fields::text(request, &format!("/spec/boundObjectRef/{path}"));
    if (bound("kind"), bound("apiVersion")) != ("Pod", "v1") || bound("name").is_empty() {
        return refuse("node requested token not bound to a pod");
    }
    if bound("uid").is_empty() {
        return refuse("node requested token with a pod binding without a uid");
    }
    let namespace = review.namespace();
    let pod = existing(review, "", "pod", namespace, bound("name")).await?;
    if fields::text(&pod, "/metadata/uid") != bound("uid") {
        return Ok(Err(format!(
            "the UID in the bound object reference ({}) does not match the UID in record. The object \
             might have been deleted and then recreated",
            bound("uid")
        )));
    }
    if fields::text(&pod, "/spec/nodeName") != node {
        return refuse("node requested token bound to a pod scheduled on a different node");
    }
    // The default audience needs a reason like any other: a Pod may have opted out of its token.
    let audience = match fields::texts(request, "/spec/audiences")[..] {
        [] => "",
        [audience] => audience,
        _ => return refuse("node may only request 0 or 1 audiences"),
    };
    let (verb, account) = ("request-serviceaccounts-token-audience", &review.info.name);
    if projects_token(&pod, audience) {
        return Ok(Ok(()));
    }
    let mut missing = None;
    for volume in fields::list(&pod, "/spec/volumes") {
        match has_driver_for(review, &pod, volume, audience).await {
            Ok(true) => return Ok(Ok(())),
            Ok(false) => {}
            Err(status) if status.code == 404 => missing = missing.or(Some(status.message)),
            Err(status) => return Err(status),
        }
    }
    if let Some(why) = missing {
        return refuse(&format!("error validating audience {audience:?}: {why}"));
    }
    if is_granted(review, verb, audience, account).await {
        return Ok(Ok(()));
    }
    let user = &review.user.name;
    refuse(&format!("{user} is not authorized to request tokens for audience {audience:?}"))
}

/// Whether the Pod has a projected token for the audience.
fn projects_token(pod: &Value, audience: &str) -> bool {
    let volumes = fields::list(pod, "/spec/volumes").iter();
    let sources = volumes.flat_map(|volume| fields::list(volume, "/projected/sources"));
    let mut tokens = sources.filter_map(|source| source.get("serviceAccountToken"));
    tokens.any(|token| fields::text(token, "/audience") == audience)
}

/// Whether the CSI driver of a volume of the Pod wants tokens for the audience.
async fn has_driver_for(
    review: &Review<'_>,
    pod: &Value,
    volume: &Value,
    audience: &str,
) -> Result<bool, Status> {
    let mut driver = fields::text(volume, "/csi/driver").to_owned();
    let claim = match fields::has(volume, "/ephemeral") {
        true => format!("{}-{}", api::meta::name(pod), fields::text(volume, "/name")),
        false => fields::text(volume, "/persistentVolumeClaim/claimName").to_owned(),
    };
    if !claim.is_empty() {
        let claim =
            existing(review, "", "persistentvolumeclaim", review.namespace(), &claim).await?;
        let bound =
            existing(review, "", "persistentvolume", "", fields::text(&claim, "/spec/volumeName"))
                .await?;
        fields::text(&bound, "/spec/csi/driver").clone_into(&mut driver);
    }
    if driver.is_empty() {
        return Ok(false);
    }
    let driver = existing(review, "storage.k8s.io", "csidriver", "", &driver).await?;
    let mut requests = fields::list(&driver, "/spec/tokenRequests").iter();
    Ok(requests.any(|request| fields::text(request, "/audience") == audience))
}

/// Reads an object; 404 with the singular name of its resource, as from upstream's listers.
async fn existing(
    review: &Review<'_>,
    group: &str,
    singular: &str,
    namespace: &str,
    name: &str,
) -> Result<Arc<Value>, Status> {
    let found = review.lister.object(group, &format!("{singular}s"), namespace, name).await?;
    found.ok_or_else(|| Status::not_found(group, singular, name))
}
