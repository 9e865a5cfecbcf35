//! Polls the status of the masters.

use api::status::Status;
use client::{Client, Error};
use futures::{FutureExt, future::select_ok};
use serde_json::Value;
use std::time::Duration;

use crate::{failure::status_of, sink::Sink, user::User};

const PATH: &str = "/apis/status.trireme.dev/v1/cluster";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Interval after a refusal: the permission may be granted, or the master upgraded.
const REFUSED_INTERVAL: Duration = Duration::from_secs(30);
/// A master waits 3 s for a silent peer, and the client as long for a silent master.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Time by which the other masters may delay bad news.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(4);

pub(super) async fn poll(user: &User, sink: &Sink) -> Result<(), Status> {
    loop {
        let mut report = ask(&user.client).await;
        // A master that is cut off sees no quorum although the others have one.
        if report.as_ref().map_or_else(|error| !is_refusal(error), lacks_quorum) {
            report = of_majority(user).await.map_or(report, Ok);
        }
        let is_refused = report.as_ref().is_err_and(is_refusal);
        match report {
            Ok(report) => sink.send(&report).await,
            Err(error) => sink.retrying(&status_of(error)).await,
        }
        tokio::time::sleep(if is_refused { REFUSED_INTERVAL } else { POLL_INTERVAL }).await;
    }
}

fn is_refusal(error: &Error) -> bool {
    error.is_forbidden() || error.is_not_found()
}

fn lacks_quorum(report: &Value) -> bool {
    report["health"] == "no-quorum"
}

async fn ask(client: &Client) -> Result<Value, Error> {
    let request = client.request(http::Method::GET, PATH, None);
    tokio::time::timeout(TIMEOUT, request).await.unwrap_or(Err(Error::Timeout(TIMEOUT)))
}

/// The report of any of the user's servers that sees a quorum.
async fn of_majority(user: &User) -> Option<Value> {
    let config = user.config().await.ok().filter(|config| config.base.servers.len() > 1)?;
    let mut requests = Vec::new();
    for url in &config.base.servers {
        let client = config.client_at(url).ok()?;
        let request =
            async move { ask(&client).await.ok().filter(|one| !lacks_quorum(one)).ok_or(()) };
        requests.push(request.boxed());
    }
    Some(tokio::time::timeout(MAJORITY_TIMEOUT, select_ok(requests)).await.ok()?.ok()?.0)
}
