//! The channels of an exec or attach session, independent of SPDY and WebSocket: input and terminal
//! sizes from the client, output and the final status to it.

use api::status::Status;
use bytes::{Bytes, BytesMut};
use runtime::{Exec, Session, Size};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

/// Reads that may wait for a slow client.
pub(super) const QUEUE_LENGTH: usize = 32;
const READ_BYTES: usize = 16 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OutputChannel {
    Stdout,
    Stderr,
    /// Carries the final status.
    Error,
}

pub(super) struct Channels {
    /// Closed at the end of input.
    pub stdin: mpsc::Receiver<Bytes>,
    /// Sizes of the client's terminal.
    pub resize: mpsc::Receiver<Size>,
    pub out: mpsc::Sender<(OutputChannel, Bytes)>,
}

/// `remotecommand.TerminalSize`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TerminalSize {
    width: u16,
    height: u16,
}

pub(super) fn parse_size(bytes: &[u8]) -> Option<Size> {
    let size: TerminalSize = serde_json::from_slice(bytes).ok()?;
    Some(Size { width: size.width, height: size.height })
}

/// Parses the options of an exec or attach.
pub(super) fn parse_query(query: &[(String, String)]) -> Exec {
    let flag = |name: &str| query.iter().any(|(k, v)| k == name && (v == "1" || v == "true"));
    let command = query.iter().filter(|(key, _)| key == "command");
    Exec {
        command: command.map(|(_, value)| value.clone()).collect(),
        stdin: flag("input"),
        stdout: flag("output"),
        // A terminal has one output.
        stderr: flag("error") && !flag("tty"),
        tty: flag("tty"),
        ..Exec::default()
    }
}

/// Runs a session to its end, and sends its status last.
pub(super) async fn run_session(session: Session, channels: Channels) {
    let Session { stdin, stdout, stderr, resize, exit } = session;
    let Channels { stdin: mut input, resize: mut sizes, out } = channels;
    let input_task = stdx::task::spawn("exec-input", async move {
        let Some(mut stdin) = stdin else { return };
        while let Some(bytes) = input.recv().await {
            if stdin.write_all(&bytes).await.is_err() || stdin.flush().await.is_err() {
                return;
            }
        }
        let _ = stdin.shutdown().await;
    });
    let resize_task = stdx::task::spawn("exec-resize", async move {
        while let Some(size) = sizes.recv().await {
            if resize.send(size).await.is_err() {
                return;
            }
        }
    });
    let output = async {
        tokio::join!(
            copy_output(stdout, OutputChannel::Stdout, &out),
            copy_output(stderr, OutputChannel::Stderr, &out)
        );
        exit.await
    };
    let ended = tokio::select! {
        ended = output => Some(ended),
        // The client has disconnected. Dropping the session ends the process.
        () = out.closed() => None,
    };
    input_task.abort();
    resize_task.abort();
    let status = match ended {
        None => return,
        Some(Ok(Ok(code))) => exit_status(code),
        Some(Ok(Err(error))) => start_error_status(&error),
        Some(Err(_)) => internal_error_status("the runtime has lost the exit code"),
    };
    let _ = out.send((OutputChannel::Error, status)).await;
}

async fn copy_output(
    from: Option<Box<dyn AsyncRead + Send + Unpin>>,
    to: OutputChannel,
    out: &mpsc::Sender<(OutputChannel, Bytes)>,
) {
    let Some(mut from) = from else { return };
    let mut buffer = BytesMut::with_capacity(READ_BYTES);
    loop {
        buffer.reserve(READ_BYTES);
        match from.read_buf(&mut buffer).await {
            Ok(0) | Err(_) => return,
            Ok(_) => {
                if out.send((to, buffer.split().freeze())).await.is_err() {
                    return;
                }
            }
        }
    }
}

/// Status of a process that has exited.
fn exit_status(code: i32) -> Bytes {
    if code == 0 {
        return Bytes::from_static(br#"{"metadata":{},"status":"Success"}"#);
    }
    let message = format!("command terminated with non-zero exit code: exit status {code}");
    let status = serde_json::json!({
        "metadata": {},
        "status": "Failure",
        "message": message,
        "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
    });
    status.to_string().into()
}

/// Status of a process that was not started.
pub(super) fn start_error_status(error: &runtime::Error) -> Bytes {
    internal_error_status(&format!("error executing command in container: {}", stdx::chain(error)))
}

pub(super) fn internal_error_status(text: &str) -> Bytes {
    let mut status = Status::internal(text).to_value();
    status["message"] = format!("Internal error occurred: {text}").into();
    status.to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_has_the_exit_code_as_a_cause() {
        let status: serde_json::Value = serde_json::from_slice(&exit_status(7)).expect("JSON");
        assert_eq!(status["reason"], "NonZeroExitCode");
        assert_eq!(status["details"]["causes"][0]["message"], "7");
        let status: serde_json::Value = serde_json::from_slice(&exit_status(0)).expect("JSON");
        assert_eq!(status["status"], "Success");
    }

    #[test]
    fn the_query_has_the_command_and_its_streams() {
        let pairs =
            [("command", "sh"), ("command", "-c"), ("input", "1"), ("tty", "true"), ("error", "1")];
        let query: Vec<_> = pairs.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        let exec = parse_query(&query);
        assert_eq!(exec.command, ["sh", "-c"]);
        assert!(exec.stdin && exec.tty && !exec.stdout && !exec.stderr);
    }
}
