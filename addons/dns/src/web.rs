//! HTTP endpoints `/health`, `/ready` and `/metrics`, each at the address configured for its
//! plugin.

use arc_swap::ArcSwap;
use http::{Response, StatusCode, header};
use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use stdx::Shutdown;
use stdx::serve::{self, Security, full};
use tokio::net::TcpListener;

/// Returns the plugins that are not ready; empty if all are.
pub(crate) type NotReady = Arc<dyn Fn() -> String + Send + Sync>;

/// Paths of one address. They are replaced when the Corefile changes.
pub(crate) type Paths = Arc<ArcSwap<BTreeSet<&'static str>>>;

/// Serves paths until the shutdown.
pub(crate) fn serve(listener: TcpListener, paths: Paths, not_ready: NotReady, shutdown: Shutdown) {
    let answer = move |_, request: http::Request<_>| {
        let path = request.uri().path();
        let (code, text) = match paths.load().get(path) {
            Some(&"/metrics") => (StatusCode::OK, stdx::metrics::encode()),
            Some(&"/ready") => match not_ready() {
                not_ready if not_ready.is_empty() => (StatusCode::OK, "OK".to_owned()),
                not_ready => (StatusCode::SERVICE_UNAVAILABLE, not_ready),
            },
            Some(_) => (StatusCode::OK, "OK".to_owned()),
            None => (StatusCode::NOT_FOUND, "404 page not found\n".to_owned()),
        };
        let media = if path == "/metrics" {
            stdx::metrics::MEDIA_TYPE
        } else {
            "text/plain; charset=utf-8"
        };
        let response = Response::builder().status(code).header(header::CONTENT_TYPE, media);
        ready(response.body(full(text)).expect("a fixed status and header"))
    };
    stdx::task::spawn("dns-web", serve::listen("dns", listener, Security::Plain, shutdown, answer));
}
