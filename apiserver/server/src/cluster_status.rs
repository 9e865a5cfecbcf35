//! The state of the masters at [`PATH`], for users without access to the store. The program that embeds the server
//! collects it, since only that knows the other masters. The group is not in discovery.

use api::status::Status;
use futures::future::BoxFuture;
use http::Response;
use stdx::serve::{Body, full};

use crate::negotiate::Form;
use crate::request_info::{RequestInfo, Verb};
use crate::{respond, storage};

/// Authorized as a list of `cluster.status.trireme.dev`.
pub const PATH: &str = "/apis/status.trireme.dev/v1/cluster";

/// Returns the JSON of the response.
pub type Handler =
    Box<dyn Fn(storage::Shared) -> BoxFuture<'static, Result<String, Status>> + Send + Sync>;

pub(crate) async fn serve(
    handler: &Handler,
    storage: &storage::Shared,
    form: Form,
) -> Response<Body> {
    match handler(storage.clone()).await {
        Ok(json) => respond::respond(200, "application/json", full(json)),
        Err(status) => respond::failure(form, &status),
    }
}

pub(crate) fn is_status_request(info: &RequestInfo) -> bool {
    info.verb == Verb::List && info.path == PATH
}
