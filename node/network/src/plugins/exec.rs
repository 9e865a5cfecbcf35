//! One call of a plugin (CNI specification, section 2), limited in time and output.

use super::list::List;
use crate::Error;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::Value;
use std::{io, process::Stdio, time::Duration};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

/// Limit of a result. Standard error is cut at this length.
const MAX_OUTPUT_BYTES: u64 = 1 << 20;
/// Limit of a plugin's text in events and conditions.
const MAX_MESSAGE_CHARS: usize = 800;

/// A command for the plugins of a list.
pub(super) struct Call<'a> {
    pub(super) list: &'a List,
    pub(super) command: &'static str,
    pub(super) variables: Vec<(&'static str, String)>,
    pub(super) timeout: Duration,
}

/// A plugin that is killed when its call is abandoned, together with the plugins that it has called.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        // A child has its id until it is reaped, so no other group can have that.
        if let Some(id) = self.0.id().and_then(|id| i32::try_from(id).ok()) {
            let _ = killpg(Pid::from_raw(id), Signal::SIGKILL);
        }
    }
}

impl Call<'_> {
    /// Calls the plugin that `input` names. Only `ADD` has a result.
    pub(super) async fn run(&self, input: &Value) -> Result<Value, Error> {
        let result = tokio::time::timeout(self.timeout, self.execute(input)).await;
        let result = result.unwrap_or_else(|_| {
            Err(io::Error::other(format!("timed out after {:?}", self.timeout)))
        });
        result.map_err(|error| Error::Plugin {
            plugin: input["type"].as_str().unwrap_or_default().to_owned(),
            command: self.command,
            message: error.to_string().chars().take(MAX_MESSAGE_CHARS).collect(),
        })
    }

    async fn execute(&self, input: &Value) -> io::Result<Value> {
        let child = Command::new(self.list.program(input).map_err(io::Error::other)?)
            .env("CNI_COMMAND", self.command)
            .env("CNI_PATH", std::env::join_paths(&self.list.bin_dirs).map_err(io::Error::other)?)
            .envs(self.variables.clone())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let mut plugin = Running(child);
        let (stdin, input) = (plugin.0.stdin.take(), input.to_string());
        let write = async move {
            if let Some(mut stdin) = stdin {
                // The output of a plugin that exits early says more than a broken pipe.
                let _ = stdin.write_all(input.as_bytes()).await;
            }
        };
        let ((), stdout, stderr) =
            tokio::join!(write, read(plugin.0.stdout.take()), read(plugin.0.stderr.take()));
        let (status, stdout, stderr) = (plugin.0.wait().await?, stdout?, stderr?);
        let output: Value = serde_json::from_str(&stdout).unwrap_or_default();
        let message = match (status.success(), output["msg"].as_str(), output["details"].as_str()) {
            (true, ..) if self.command != "ADD" || output.is_object() => return Ok(output),
            (true, ..) => format!("the result is not a JSON object of at most 1 MiB: {stdout:?}"),
            (false, Some(message), Some(details)) => format!("{message}; {details}"),
            (false, Some(message), None) => message.to_owned(),
            (false, None, _) => format!("{status}: {}", (stderr + &stdout).trim()),
        };
        Err(io::Error::other(message))
    }
}

/// Reads a stream to its end and returns its beginning.
async fn read(stream: Option<impl AsyncRead + Unpin>) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Some(mut stream) = stream {
        (&mut stream).take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes).await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
