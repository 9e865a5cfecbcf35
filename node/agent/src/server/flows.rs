//! `/flows`: the connections of this node. A request keeps the collection running for a while.

use http::Response;
use std::sync::Weak;
use stdx::serve::Body;

use super::request::{json, plain};

pub(super) async fn serve(collector: &Weak<flows::Collector>) -> Response<Body> {
    let Some(collector) = collector.upgrade() else {
        return plain(404, "this node collects no flows");
    };
    let report = collector.report().await;
    match report.and_then(|one| serde_json::to_string(&*one).map_err(|error| error.to_string())) {
        Ok(text) => json(text),
        Err(cause) => plain(500, &cause),
    }
}
