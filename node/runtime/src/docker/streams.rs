//! Requests whose response is the output of a process.
//!
//! Output of a terminal is sent as it is, other output in frames. bollard guesses the format from the first byte of each
//! read and buffers lines of any length, so a process could stall its stream or fill the agent's memory.

use super::api::{Engine, REQUEST_TIMEOUT};
use crate::log::Stream;
use crate::{Error, Result};
use std::io;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

/// Maximum length of the head of a response, and of an error message.
const MAX_HEAD_BYTES: u64 = 64 << 10;
const MAX_FRAME_BYTES: u32 = 2 << 20;

pub(super) type Output = BufReader<OwnedReadHalf>;

/// Sends a request and returns the connection behind the head of the response. Dropping the writer ends the input.
pub(super) async fn open(
    engine: &Engine,
    method: &str,
    path: &str,
    body: &str,
) -> Result<(Output, OwnedWriteHalf)> {
    // HTTP/1.0 has no chunks.
    let request = format!(
        "{method} /v1.{}{path} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        engine.api().await?.version,
        body.len()
    );
    let exchange = async {
        let (output, mut input) = UnixStream::connect(&engine.socket).await?.into_split();
        input.write_all(request.as_bytes()).await?;
        let (mut output, mut text) = (BufReader::new(output).take(MAX_HEAD_BYTES), String::new());
        while !text.ends_with("\r\n\r\n") {
            if output.read_line(&mut text).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
            }
        }
        if text.split(' ').nth(1) == Some("200") {
            return Ok(Ok((output.into_inner(), input)));
        }
        text.clear();
        output.read_to_string(&mut text).await?;
        let json: serde_json::Value = serde_json::from_str(&text).unwrap_or_default();
        Ok(Err(Error::Oci {
            operation: "stream",
            message: json["message"].as_str().unwrap_or(text.trim()).into(),
        }))
    };
    let response = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await;
    response
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(|error| engine.unavailable(error))?
}

/// Reads the next piece of output; `None` at its end.
pub(super) async fn next(output: &mut Output, tty: bool) -> io::Result<Option<(Stream, Vec<u8>)>> {
    if output.fill_buf().await?.is_empty() {
        return Ok(None);
    }
    if tty {
        let bytes = output.buffer().to_vec();
        output.consume(bytes.len());
        return Ok(Some((Stream::Stdout, bytes)));
    }
    let (stream, length) = (output.read_u32_le().await?, output.read_u32().await?);
    if length > MAX_FRAME_BYTES {
        return Err(io::Error::other(format!("frame of {length} bytes")));
    }
    let mut bytes = vec![0; length as usize];
    output.read_exact(&mut bytes).await?;
    match stream {
        1 => Ok(Some((Stream::Stdout, bytes))),
        2 => Ok(Some((Stream::Stderr, bytes))),
        _ => Err(io::Error::other(String::from_utf8_lossy(&bytes).into_owned())),
    }
}
