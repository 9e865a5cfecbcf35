//! Passes requests on to aggregated API servers, with the user's identity in headers.

use api::status::Status;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::Duration;
use stdx::serve::Body;

use super::{Registry, Service};
use crate::config::Config;
use crate::forward::{Passed, pass};
use crate::identity::UserInfo;
use crate::request::Authenticated;

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Prefix of the identity headers; a client's own are removed.
const PREFIX: &str = "x-remote-";
/// Characters of the keys of extra attributes that headers can't hold.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Passes a request on.
pub(crate) async fn serve(
    registry: &Registry,
    config: &Config,
    service: &Service,
    request: Authenticated,
) -> Result<Response<Body>, Status> {
    let unavailable = |error: &dyn std::fmt::Display| {
        tracing::debug!(service = service.name, %error, "aggregated API server unavailable");
        Status::new(503, "ServiceUnavailable", &format!("error trying to reach service: {error}"))
    };
    let to = registry.backends.open(&service.backend).await;
    let to = to.map_err(|error| unavailable(&error))?;
    let Authenticated { mut parts, body, user, .. } = request;
    identify(&mut parts.headers, &user);
    let target = parts.uri.path_and_query().map_or("/", |target| target.as_str()).to_owned();
    let host = service.backend.authority();
    let response = pass(to, Passed { parts, body, target, host }).await?;
    let redirects =
        response.status().is_redirection() && response.headers().contains_key(header::LOCATION);
    if redirects && config.reject_aggregated_redirects {
        let text = "the backend attempted to redirect this request, which is not permitted";
        return Err(Status::new(502, "", text));
    }
    Ok(response)
}

/// Replaces the identity headers by those of the authenticated user.
pub(crate) fn identify(headers: &mut HeaderMap, user: &UserInfo) {
    let given: Vec<HeaderName> =
        headers.keys().filter(|name| name.as_str().starts_with(PREFIX)).cloned().collect();
    for name in given {
        headers.remove(name);
    }
    let mut add = |name: &str, value: &str| {
        let name = HeaderName::try_from(format!("{PREFIX}{name}"));
        if let (Ok(name), Ok(value)) = (name, HeaderValue::from_str(value)) {
            headers.append(name, value);
        }
    };
    add("user", &user.name);
    if !user.uid.is_empty() {
        add("uid", &user.uid);
    }
    user.groups.iter().for_each(|group| add("group", group));
    for (key, values) in &user.extra {
        let name = format!("extra-{}", utf8_percent_encode(key, ENCODED)).to_lowercase();
        values.iter().for_each(|value| add(&name, value));
    }
}

/// Reads a document of an aggregated server, unless it still has the given ETag.
pub(super) async fn fetch(
    registry: &Registry,
    service: &Service,
    path: &str,
    etag: &str,
) -> Result<Response<Bytes>, String> {
    let mut request = Request::get(path)
        .header(header::ACCEPT, "application/json")
        .body(Bytes::new())
        .map_err(|error| error.to_string())?;
    if let Ok(etag) = HeaderValue::from_str(etag)
        && !etag.is_empty()
    {
        request.headers_mut().insert(header::IF_NONE_MATCH, etag);
    }
    let user = UserInfo::new("system:kube-aggregator", &[crate::identity::MASTERS]);
    identify(request.headers_mut(), &user);
    let called = registry.backends.call(&service.backend, request);
    match tokio::time::timeout(FETCH_TIMEOUT, called).await {
        Ok(response) => response.map_err(|error| error.to_string()),
        Err(_) => Err("context deadline exceeded".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_can_not_name_itself() {
        let mut headers = HeaderMap::new();
        headers.insert("x-remote-user", HeaderValue::from_static("admin"));
        headers.insert("x-remote-group", HeaderValue::from_static("system:masters"));
        let mut user = UserInfo::new("alice", &["dev", "ops"]);
        user.extra.insert("example.com/x".to_owned(), vec!["1".to_owned()]);
        identify(&mut headers, &user);
        let all = |name: &str| {
            let values = headers.get_all(name).iter().map(|value| value.to_str().expect("text"));
            values.map(str::to_owned).collect::<Vec<String>>()
        };
        assert_eq!(all("x-remote-user"), ["alice"]);
        assert_eq!(all("x-remote-group"), ["dev", "ops"]);
        assert_eq!(all("x-remote-extra-example.com%2fx"), ["1"]);
    }
}
