//! A request of the page, with its body.

use api::status::Status;
use bytes::Bytes;
use http::{Method, Uri, request::Parts};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use std::time::Duration;

const BODY_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Call {
    pub method: Method,
    pub uri: Uri,
    pub body: Bytes,
}

impl Call {
    pub(crate) async fn read(
        head: &Parts,
        body: Incoming,
        max_bytes: usize,
    ) -> Result<Self, Status> {
        match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, max_bytes).collect()).await {
            Ok(Ok(body)) => Ok(Self {
                method: head.method.clone(),
                uri: head.uri.clone(),
                body: body.to_bytes(),
            }),
            Ok(Err(error)) if error.is::<LengthLimitError>() => {
                let message = format!("Request entity too large: limit is {max_bytes}");
                Err(Status::new(413, "RequestEntityTooLarge", &message))
            }
            Ok(Err(error)) => Err(Status::bad_request(&format!("reading the body: {error}"))),
            Err(_) => Err(Status::bad_request("reading the body: timed out")),
        }
    }

    pub(crate) fn query<T: DeserializeOwned>(&self) -> Result<T, Status> {
        serde_urlencoded::from_str(self.uri.query().unwrap_or_default())
            .map_err(|error| Status::bad_request(&format!("invalid query: {error}")))
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, Status> {
        serde_json::from_slice(&self.body)
            .map_err(|error| Status::bad_request(&format!("invalid body: {error}")))
    }
}
