//! `/k8s/API-PATH`: requests of the page to the API server.
//!
//! Headers pass by name only. So the page can't impersonate, and a response can't redirect, set a cookie, or be a page
//! or script of this origin.

use crate::api_path;
use crate::call::Call;
use crate::failure::{not_found, status_of};
use crate::response::{self, Response, set};
use crate::user::User;
use api::status::Status;
use http::{HeaderMap, HeaderName, Request, Uri, header};
use http_body_util::BodyExt;
use hyper::body::Body;

/// Lengths of responses that are compressed; longer ones are streamed.
const COMPRESSED_BYTES: std::ops::Range<u64> = 1 << 10..1 << 20;

/// Returns the API server's path with the query, and the subresource.
pub(crate) fn target(uri: &Uri) -> Result<(Uri, Option<String>), Status> {
    let rest = uri.path_and_query().and_then(|all| all.as_str().strip_prefix("/k8s"));
    let target = rest.filter(|rest| rest.starts_with('/')).and_then(|rest| rest.parse().ok());
    let target: Uri = target.ok_or_else(|| not_found(uri.path()))?;
    let subresource = api_path::check(target.path())?;
    Ok((target, subresource))
}

pub(crate) async fn forward(
    user: &User,
    call: Call,
    headers: &HeaderMap,
) -> Result<Response, Status> {
    let is_read = call.method == http::Method::GET;
    let mut request = Request::new(call.body);
    *request.method_mut() = call.method;
    *request.uri_mut() = target(&call.uri)?.0;
    *request.headers_mut() = only(headers, [header::ACCEPT, header::CONTENT_TYPE]);
    let (head, body) = user.client.call(request).await.map_err(status_of)?.into_parts();

    let is_short = body.size_hint().exact().is_some_and(|bytes| COMPRESSED_BYTES.contains(&bytes));
    let mut response = Response::new(body);
    *response.status_mut() = head.status;
    *response.headers_mut() = only(&head.headers, [header::WARNING, header::RETRY_AFTER]);
    let media_type = head.headers.get(header::CONTENT_TYPE);
    let is_json =
        media_type.is_some_and(|name| name.as_bytes().starts_with(response::JSON.as_bytes()));
    set(&mut response, header::CONTENT_TYPE, if is_json { response::JSON } else { response::TEXT });
    if is_read && is_short && response::accepts_gzip(headers) {
        let whole = std::mem::take(response.body_mut()).collect().await;
        let whole = whole.map_err(client::Error::Broken).map_err(status_of)?.to_bytes();
        *response.body_mut() = stdx::serve::full(response::gzip(&whole));
        set(&mut response, header::CONTENT_ENCODING, "gzip");
    }
    Ok(response)
}

fn only(headers: &HeaderMap, names: [HeaderName; 2]) -> HeaderMap {
    let named = headers.iter().filter(|(name, _)| names.contains(name));
    named.map(|(name, value)| (name.clone(), value.clone())).collect()
}
