//! Errors of AWS, and their classes for retries.

use http::StatusCode;

use crate::provider;

/// Codes that the "standard" retry mode of AWS's SDKs treats as throttling, as far as our services send them.
const THROTTLING: &[&str] = &[
    "Throttling",
    "ThrottlingException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "TooManyRequestsException",
    "EC2ThrottledException",
    "PriorRequestNotComplete",
];
const TRANSIENT: &[&str] = &["RequestTimeout", "RequestTimeoutException", "IDPCommunicationError"];

pub(super) type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Error {
    /// A setting or an object that can't be used.
    #[error("{0}")]
    Invalid(String),
    /// A missing, incomplete or inconclusive response.
    #[error("{0}")]
    Failed(String),
    /// A change that AWS has not finished.
    #[error("{0}")]
    Pending(String),
    #[error("{action}: {code}: {message}")]
    Api { action: &'static str, status: StatusCode, code: String, message: String },
}

impl Error {
    pub(super) fn has_code(&self, codes: &[&str]) -> bool {
        matches!(self, Self::Api { code, .. } if codes.contains(&code.as_str()))
    }

    pub(super) fn is_throttling(&self) -> bool {
        self.has_code(THROTTLING)
            || matches!(self, Self::Api { status: StatusCode::TOO_MANY_REQUESTS, .. })
    }

    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Invalid(_) => false,
            Self::Failed(_) | Self::Pending(_) => true,
            Self::Api { status, .. } => {
                status.is_server_error() || self.is_throttling() || self.has_code(TRANSIENT)
            }
        }
    }
}

impl From<Error> for provider::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Invalid(text) => Self::Invalid(text),
            Error::Pending(reason) => {
                Self::Retry { reason, after: std::time::Duration::from_secs(5) }
            }
            other => Self::Failed(other.to_string()),
        }
    }
}

pub(super) fn invalid(text: impl Into<String>) -> Error {
    Error::Invalid(text.into())
}
