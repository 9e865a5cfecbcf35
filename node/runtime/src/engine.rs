//! Parts that the drivers of container engines share. An *engine* is a daemon behind a socket that runs containers and
//! stores images, such as containerd or dockerd. Other programs may use it too, and it may be absent at any time.

pub mod cgroups;
pub mod images;
pub mod netns;
pub mod records;

use crate::{Error, Result};

/// Runs blocking work on a separate thread.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::Invalid(error.to_string()))?
}

/// Runs a program to its end. The error has its message.
pub async fn run(command: &mut tokio::process::Command) -> Result<()> {
    let doing = format!("run {}", command.as_std().get_program().display());
    let source = match command.kill_on_drop(true).output().await {
        Ok(output) if output.status.success() => return Ok(()),
        Ok(output) => std::io::Error::other(String::from_utf8_lossy(&output.stderr).trim()),
        Err(error) => error,
    };
    Err(Error::Io { doing, source })
}
