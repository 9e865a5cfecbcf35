//! Errors of controllers.

/// Error of a reconciliation, or of the controllers as a whole.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the API server failed.
    #[error("{action}")]
    Request {
        /// The attempted action.
        action: &'static str,
        #[source]
        source: client::Error,
    },
    /// Inconsistent state in the cluster; a retry may help.
    #[error("{0}")]
    State(String),
    /// Invalid setting.
    #[error("controllers: {0}")]
    Config(String),
}

impl Error {
    /// Whether another writer was faster or the object no longer exists: a retry is all that is
    /// needed.
    pub fn is_expected(&self) -> bool {
        match self {
            Self::Request { source, .. } => source.is_conflict() || source.is_not_found(),
            Self::State(_) | Self::Config(_) => false,
        }
    }
}

/// Adds the attempted action to the error of a request.
pub trait Context<T> {
    fn context(self, action: &'static str) -> Result<T, Error>;
    /// As [`Self::context`]; returns `None` if the object doesn't exist.
    fn ignore_not_found(self, action: &'static str) -> Result<Option<T>, Error>;
}

impl<T> Context<T> for Result<T, client::Error> {
    fn context(self, action: &'static str) -> Result<T, Error> {
        self.map_err(|source| Error::Request { action, source })
    }

    fn ignore_not_found(self, action: &'static str) -> Result<Option<T>, Error> {
        match self {
            Ok(done) => Ok(Some(done)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(source) => Err(Error::Request { action, source }),
        }
    }
}
