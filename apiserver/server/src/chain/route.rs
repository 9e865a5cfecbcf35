//! Paths and methods that a kind has: 404 for an unknown path comes before 405 for an unknown method.

use api::status::Status;
use http::Method;

use crate::error::no_such_resource;
use crate::kind::Kind;
use crate::request_info::{RequestInfo, Subresource, Verb};
use crate::rest::not_allowed;

/// Checks that the verb exists for scope, subresource and method of the path.
pub(super) fn check(method: &Method, info: &RequestInfo, kind: &Kind) -> Result<(), Status> {
    let resource = &kind.resource;
    // Lists and watches take a name from their field selector.
    let is_named = !info.name.is_empty()
        && !matches!(info.verb, Verb::List | Verb::Watch | Verb::DeleteCollection);
    let lacks_namespace = resource.namespaced && info.namespace.is_empty();
    if info.verb == Verb::Proxy
        || (lacks_namespace && is_named)
        || (!resource.namespaced && info.is_inside_namespace())
    {
        return Err(no_such_resource());
    }
    if !info.subresource.is_none() {
        return check_subresource(method, info, kind);
    }
    if is_named && !resource.allows("get") && !resource.allows("list") {
        return Err(no_such_resource());
    }
    let fits_path = match info.verb {
        Verb::Other => return Err(not_supported(kind, info.verb)),
        Verb::Create | Verb::DeleteCollection => !is_named && !lacks_namespace,
        Verb::Update | Verb::Patch if !is_named && !kind.is_built_in() => {
            return Err(Status::bad_request("name must be provided"));
        }
        Verb::Update | Verb::Patch => is_named,
        Verb::Watch => *method == Method::GET,
        _ => *method != Method::HEAD || !kind.is_built_in(),
    };
    // Creation is rejected later, with the name of the object.
    let is_terminating = kind.custom.as_ref().is_some_and(|custom| custom.terminating);
    if fits_path && (resource.allows(info.verb.as_str()) || is_terminating) {
        Ok(())
    } else {
        Err(not_allowed())
    }
}

fn check_subresource(method: &Method, info: &RequestInfo, kind: &Kind) -> Result<(), Status> {
    let (resource, is_built_in) = (&kind.resource, kind.is_built_in());
    let is_proxied = info.subresource == Subresource::Proxy;
    let is_gang = info.subresource == Subresource::Binding && info.rest == "gang";
    // Upstream's handler of custom resources ignores the rest of the path.
    if info.verb == Verb::Watch || (!info.rest.is_empty() && is_built_in && !is_proxied && !is_gang)
    {
        return Err(no_such_resource());
    }
    let subresource =
        kind.subresource(info.subresource.as_str()).ok_or_else(|| match is_built_in {
            true => no_such_resource(),
            false => Status::not_found(resource.group, resource.plural, &info.name),
        })?;
    let is_served = match is_proxied {
        true => info.verb != Verb::Other || *method == Method::OPTIONS,
        false => {
            subresource.verbs.contains(&info.verb.as_str())
                && (*method != Method::HEAD || !is_built_in)
        }
    };
    if is_served { Ok(()) } else { Err(not_supported(kind, info.verb)) }
}

/// 405, which names the verb for a custom resource.
fn not_supported(kind: &Kind, verb: Verb) -> Status {
    if kind.is_built_in() {
        return not_allowed();
    }
    let resource = &kind.resource;
    let name = format!("{}.{}", resource.plural, resource.group);
    let message = format!("{} is not supported on resources of kind {name:?}", verb.as_str());
    Status::new(405, "MethodNotAllowed", &message).about(resource.group, resource.plural, "")
}
