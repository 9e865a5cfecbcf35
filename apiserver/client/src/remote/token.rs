//! Bearer token: fixed, or from a file that is renewed.

use crate::Error;
use http::HeaderValue;
use parking_lot::Mutex;
use std::{path::PathBuf, time::Duration};
use tokio::time::Instant;

/// Time between reads of the token file.
const READ_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Token {
    fixed: Option<String>,
    file: Option<PathBuf>,
    read: Mutex<Option<(Instant, HeaderValue)>>,
}

impl Token {
    /// A fixed token takes precedence over a file.
    pub(super) fn new(fixed: Option<String>, file: Option<PathBuf>) -> Self {
        Self { fixed, file, read: Mutex::new(None) }
    }

    /// `Authorization` header.
    pub(super) fn header(&self) -> Result<Option<HeaderValue>, Error> {
        if let Some(text) = &self.fixed {
            return header(text).map(Some);
        }
        let Some(path) = &self.file else { return Ok(None) };
        let mut read = self.read.lock();
        if let Some((at, value)) = &*read
            && at.elapsed() < READ_INTERVAL
        {
            return Ok(Some(value.clone()));
        }
        match stdx::file::read_text(path) {
            Ok(text) => {
                let value = header(text.trim())?;
                *read = Some((Instant::now(), value.clone()));
                Ok(Some(value))
            }
            // The old token may still be valid.
            Err(source) => match &*read {
                Some((_, value)) => Ok(Some(value.clone())),
                None => Err(Error::File { path: path.display().to_string(), source }),
            },
        }
    }
}

fn header(text: &str) -> Result<HeaderValue, Error> {
    let mut value = HeaderValue::from_str(&format!("Bearer {text}")).map_err(|_| {
        Error::Config("the bearer token contains characters that HTTP forbids".into())
    })?;
    value.set_sensitive(true);
    Ok(value)
}
