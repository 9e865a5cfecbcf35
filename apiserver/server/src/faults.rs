//! The API group through which `trireme drill` injects faults. Its requests are authenticated, authorized and audited
//! like all others; the program that embeds the server implements them, since faults act on its machines.

use api::status::Status;
use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::Value;

use crate::error::no_such_resource;
use crate::request_info::RequestInfo;
use crate::{audit, storage};

pub const GROUP: &str = "drill.trireme.dev";

/// An authorized request for a resource of the [`GROUP`].
pub struct Request {
    pub verb: String,
    pub resource: String,
    /// Empty for the collection.
    pub name: String,
    pub user: String,
    pub body: Bytes,
    pub storage: storage::Shared,
}

/// Implementation of the [`GROUP`].
pub type Handler = Box<dyn Fn(Request) -> BoxFuture<'static, Result<Value, Status>> + Send + Sync>;

/// Returns the JSON of the response.
pub(crate) async fn serve(
    handler: &Handler,
    storage: storage::Shared,
    info: RequestInfo,
    user: String,
    body: Result<Bytes, Status>,
) -> Result<String, Status> {
    // A Role with wildcards authorizes any path with its namespace.
    let path = format!("/apis/{GROUP}/v1/{}/{}", info.resource, info.name);
    if info.path != path.trim_end_matches('/') {
        return Err(no_such_resource());
    }
    if info.query.get("dryRun").is_some() {
        return Err(Status::bad_request("dryRun is not supported; see: trireme drill --plan"));
    }
    let (verb, body) = (info.verb_name().to_owned(), body?);
    audit::request_body(&body);
    let request = Request { verb, resource: info.resource, name: info.name, user, body, storage };
    let json = handler(request).await?.to_string();
    audit::response(json.as_bytes());
    Ok(json)
}
