//! Topic `logs`: a container's log, which continues at another master without gaps or repeats.

mod cursor;
mod lines;

use crate::api_path;
use crate::failure::{is_transient, status_of};
use crate::sink::Sink;
use crate::user::User;
use api::status::Status;
use bytes::Bytes;
use client::Error;
use cursor::Cursor;
use http_body_util::BodyExt;
use lines::{Line, Splitter};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::time::Instant;

const RETRY_DELAYS: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// A response that stays open for this long follows a running container.
const FOLLOWING_AFTER: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Parameters {
    namespace: String,
    pod: String,
    container: Option<String>,
    #[serde(default)]
    previous: bool,
    tail_lines: Option<u64>,
    /// Time of the last line that the page has.
    after: Option<String>,
}

#[derive(Serialize)]
struct Data {
    lines: Vec<Line>,
}

pub(crate) async fn run(user: User, parameters: Parameters, sink: Sink) -> Result<(), Status> {
    let after = parameters.after.as_deref().filter(|time| !time.is_empty()).map(str::parse);
    let after =
        after.transpose().map_err(|error| Status::bad_request(&format!("after: {error}")))?;
    let mut cursor = Cursor::after(after);
    let mut backoff = RETRY_DELAYS;
    // A master or proxy that stops may end a response in good order. The log has ended if the next one ends at once.
    let mut has_ended = false;
    loop {
        let path = parameters.path(cursor.resume())?;
        let start = Instant::now();
        let result = follow(&user, path, &mut cursor, &sink).await;
        if start.elapsed() >= FOLLOWING_AFTER {
            has_ended = false;
            backoff.reset();
        }
        match result {
            Ok(()) if has_ended || parameters.previous => return Ok(()),
            Ok(()) => has_ended = true,
            Err(Error::Broken(_)) if start.elapsed() >= FOLLOWING_AFTER => {}
            Err(error) => match status_of(error) {
                status if is_transient(&status) => sink.retrying(&status).await,
                status if has_ended && matches!(status.code, 400 | 404) => return Ok(()),
                status => return Err(status),
            },
        }
        backoff.sleep().await;
    }
}

/// Passes on the new lines of one response.
async fn follow(user: &User, path: String, cursor: &mut Cursor, sink: &Sink) -> Result<(), Error> {
    let request = http::Request::get(path).body(Bytes::new());
    let request = request.map_err(|error| Error::refused(400, "BadRequest", &error.to_string()))?;
    let response = user.client.call(request).await?;
    if !response.status().is_success() {
        return client::read_response(response).await.map(drop);
    }
    sink.send(&Data { lines: Vec::new() }).await;
    let (mut body, mut splitter) = (response.into_body(), Splitter::default());
    loop {
        let frame = body.frame().await.transpose().map_err(Error::Broken)?;
        let mut lines = match &frame {
            Some(frame) => frame.data_ref().map(|data| splitter.push(data)).unwrap_or_default(),
            None => splitter.take().into_iter().collect(),
        };
        lines.retain(|line| cursor.is_new(line));
        if !lines.is_empty() {
            sink.send(&Data { lines }).await;
        }
        if frame.is_none() {
            return Ok(());
        }
    }
}

impl Parameters {
    fn path(&self, since: Option<jiff::Timestamp>) -> Result<String, Status> {
        let path = format!("/api/v1/namespaces/{}/pods/{}/log", self.namespace, self.pod);
        if api_path::check(&path)?.as_deref() != Some("log") {
            return Err(Status::bad_request("invalid name of a namespace or Pod"));
        }
        let container =
            utf8_percent_encode(self.container.as_deref().unwrap_or(""), NON_ALPHANUMERIC);
        let which = if self.previous { "previous" } else { "follow" };
        let start = match (since, self.tail_lines) {
            (Some(time), _) => format!("&sinceTime={time:.0}"),
            (None, Some(count)) => format!("&tailLines={count}"),
            (None, None) => String::new(),
        };
        Ok(format!("{path}?container={container}&timestamps=true&{which}=true{start}"))
    }
}
