//! Reading of request bodies, with limits.

use api::status::Status;
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use std::time::Duration;
use stdx::serve::Body;

/// Maximum size of a request body.
const MAX_BODY_BYTES: usize = 3 << 20;
/// Maximum number of bytes of a refused body that are read and discarded.
const MAX_DISCARDED_BYTES: usize = 16 << 20;
/// Timeout for discarding a refused body.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads a body; 413 above the limit.
pub(crate) async fn read(mut body: Body) -> Result<Bytes, Status> {
    let mut whole = BytesMut::new();
    let mut total = 0;
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| Status::bad_request(&error.to_string()))?;
        let Ok(data) = frame.into_data() else { continue };
        total += data.len();
        if total > MAX_DISCARDED_BYTES {
            break;
        }
        if total <= MAX_BODY_BYTES {
            whole.extend_from_slice(&data);
        }
    }
    if total > MAX_BODY_BYTES {
        let text = format!("Request entity too large: limit is {MAX_BODY_BYTES}");
        return Err(Status::new(413, "RequestEntityTooLarge", &text));
    }
    Ok(whole.freeze())
}

/// Discards a body, because a connection with an unread body can't be reused.
pub(super) async fn drain(mut body: Body) {
    let reading = async {
        let mut total = 0;
        while let Some(Ok(frame)) = body.frame().await {
            total += frame.data_ref().map_or(0, Bytes::len);
            if total > MAX_DISCARDED_BYTES {
                break;
            }
        }
    };
    if tokio::time::timeout(DISCARD_TIMEOUT, reading).await.is_err() {
        tracing::debug!("the body of a refused request did not come");
    }
}
