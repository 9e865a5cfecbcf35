//! Errors of a drill, and requests that are repeated until they succeed.

use crate::target::TargetError;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Time during which a request that a drill can't do without is repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(200);

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Invalid, unsafe or not permitted; a retry would not help.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Failed(String),
    /// A watch can't continue at its revision.
    #[error("the revision of the watch has been compacted")]
    Expired,
}

impl Error {
    pub(crate) fn failed(error: &(dyn std::error::Error + 'static)) -> Self {
        Self::Failed(stdx::chain(error))
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Self {
        match error.code() {
            410 => Self::Expired,
            400 | 401 | 403 | 422 => Self::Refused(error.to_string()),
            _ => Self::failed(&error),
        }
    }
}

impl From<tonic::Status> for Error {
    fn from(status: tonic::Status) -> Self {
        use tonic::Code::{InvalidArgument, PermissionDenied, Unauthenticated};
        match (status.code(), std::error::Error::source(&status)) {
            (InvalidArgument | PermissionDenied | Unauthenticated, _) => {
                Self::Refused(status.message().to_owned())
            }
            (_, Some(source)) => Self::failed(source),
            (_, None) => Self::Failed(status.message().to_owned()),
        }
    }
}

impl From<TargetError> for Error {
    fn from(error: TargetError) -> Self {
        match error {
            TargetError::Refused(text) => Self::Refused(text),
            TargetError::Failed(text) => Self::Failed(text),
        }
    }
}

/// Awaits a request with a timeout.
pub(crate) async fn within<T, E: Into<Error>>(
    limit: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T> {
    match timeout(limit, request).await {
        Ok(result) => result.map_err(Into::into),
        Err(_) => Err(Error::Failed(format!("no response within {limit:?}"))),
    }
}

/// Repeats an idempotent request; the error begins with `doing`.
pub(crate) async fn retry<T, E: Into<Error>, F: Future<Output = Result<T, E>>>(
    doing: &str,
    mut request: impl FnMut() -> F,
) -> Result<T> {
    let end = Instant::now() + RETRY_TIMEOUT;
    loop {
        match within(ATTEMPT_TIMEOUT, request()).await {
            Ok(value) => return Ok(value),
            Err(Error::Refused(text)) => return Err(Error::Refused(format!("{doing}: {text}"))),
            Err(error) if Instant::now() > end => {
                return Err(Error::Failed(format!("{doing}: {error}")));
            }
            Err(_) => {}
        }
        sleep(RETRY_DELAY).await;
    }
}
