//! Commands in containers, for probes and hooks.

use runtime::{Exec, Runtime, session};
use std::time::Duration;
use tokio::io::AsyncReadExt;

const MAX_OUTPUT_BYTES: usize = 10 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecError {
    #[error("command timed out: \"{0}\" timed out after {1}s")]
    TimedOut(String, u64),
    #[error("{0}")]
    NotRun(String),
}

/// Runs a command to its end; returns its exit code and output.
pub(crate) async fn run(
    runtime: &dyn Runtime,
    id: &str,
    command: Vec<String>,
    timeout: Duration,
) -> Result<(i32, String), ExecError> {
    let command_text = command.join(" ");
    let exec =
        Exec { command, stdout: true, stderr: true, timeout: Some(timeout), ..Exec::default() };
    let session_end = async {
        let session = runtime.exec(id, exec).await.map_err(|error| stdx::chain(&error))?;
        let (stdout, stderr) = tokio::join!(read(session.stdout), read(session.stderr));
        let code = match session.exit.await {
            Ok(code) => code.map_err(|error| stdx::chain(&error))?,
            Err(_) => return Err("the runtime has lost the command's exit code".to_owned()),
        };
        Ok((code, format!("{stdout}{stderr}")))
    };
    match tokio::time::timeout(timeout, session_end).await {
        Ok(result) => result.map_err(ExecError::NotRun),
        Err(_) => Err(ExecError::TimedOut(command_text, timeout.as_secs())),
    }
}

/// Reads a stream to its end; returns its first `MAX_OUTPUT_BYTES`.
async fn read(stream: Option<session::Reader>) -> String {
    let Some(mut stream) = stream else { return String::new() };
    let mut kept = Vec::new();
    let mut buffer = vec![0; 4 << 10];
    while let Ok(count) = stream.read(&mut buffer).await {
        if count == 0 {
            break;
        }
        let left = MAX_OUTPUT_BYTES.saturating_sub(kept.len());
        kept.extend_from_slice(&buffer[..count.min(left)]);
    }
    String::from_utf8_lossy(&kept).into_owned()
}
