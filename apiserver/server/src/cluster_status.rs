//! The state of the masters at [`PATH`], for users without access to the store. The program that embeds the server
//! collects it, since only that knows the other masters. The group is not in discovery.

use api::status::Status;
use futures::future::BoxFuture;

use crate::request_info::{RequestInfo, Verb};
use crate::storage;

/// Authorized as a list of `cluster.status.trireme.dev`.
pub const PATH: &str = "/apis/status.trireme.dev/v1/cluster";

/// Returns the JSON of the response.
pub type Handler =
    Box<dyn Fn(storage::Shared) -> BoxFuture<'static, Result<String, Status>> + Send + Sync>;

pub(crate) fn is_status_request(info: &RequestInfo) -> bool {
    info.verb == Verb::List && info.path == PATH
}
