//! Errors as the page gets them: a Kubernetes `Status`.

use api::status::Status;
use client::Error;

pub(crate) fn status_of(error: Error) -> Status {
    match error {
        Error::Status(status) => *status,
        Error::Decode { .. } | Error::Encode(_) => Status::internal(&stdx::chain(&error)),
        _ => unavailable(&stdx::chain(&error)),
    }
}

pub(crate) fn unavailable(message: &str) -> Status {
    Status::new(503, "ServiceUnavailable", message)
}

/// The page ends its session on this status.
pub(crate) fn unauthorized(message: &str) -> Status {
    Status::new(401, "Unauthorized", message)
}

pub(crate) fn not_found(path: &str) -> Status {
    Status::new(404, "NotFound", &format!("the dashboard has no {path}"))
}

/// Whether the same read may succeed later.
pub(crate) fn is_transient(status: &Status) -> bool {
    status.code == 429 || status.code >= 500
}
