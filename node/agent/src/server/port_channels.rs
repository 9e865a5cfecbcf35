//! port-forward over WebSocket channels, for clients without SPDY. Upstream: `streaming/portforward/websocket.go`.
//!
//! The request names the ports. Each gets one connection and two channels, for data and for an error, whose first
//! message is the port's number.

use bytes::Bytes;
use futures::{SinkExt, StreamExt, future::join_all};
use runtime::Runtime;
use std::num::NonZeroU16;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;

use super::channels::QUEUE_LENGTH;
use super::websocket::{CLOSE_TIMEOUT, Socket, decode, encode, normal_close};

/// A channel's number is one byte.
const MAX_PORTS: usize = 128;
/// A channel's number is one ASCII character, from `0` on.
const MAX_BASE64_PORTS: usize = 40;
const READ_BYTES: usize = 16 << 10;

/// Parses the ports of a request.
pub(super) fn ports(query: &[(String, String)], base64: bool) -> Result<Vec<u16>, String> {
    let parse = |port: &str| {
        port.parse()
            .map(NonZeroU16::get)
            .map_err(|error| format!("unable to parse {port:?} as a port: {error}"))
    };
    let lists = query.iter().filter(|(name, _)| name == "port");
    let ports =
        lists.flat_map(|(_, list)| list.split(',')).map(parse).collect::<Result<Vec<_>, _>>()?;
    let limit = if base64 { MAX_BASE64_PORTS } else { MAX_PORTS };
    match ports.len() {
        0 => Err("query parameter \"port\" is required".to_owned()),
        count if count > limit => Err(format!("at most {limit} ports can be forwarded at once")),
        _ => Ok(ports),
    }
}

/// Forwards until all connections have ended or the client disconnects.
pub(super) async fn run(
    socket: Socket,
    ports: &[u16],
    base64: bool,
    sandbox: &str,
    runtime: &dyn Runtime,
) {
    let (mut sink, mut source) = socket.split();
    let (out, mut outgoing) = mpsc::channel(QUEUE_LENGTH);
    let (mut inputs, mut connections) = (Vec::new(), Vec::new());
    for (channel, &port) in (0..=u8::MAX).step_by(2).zip(ports) {
        for channel in [channel, channel + 1] {
            if sink.send(encode(channel, &port.to_le_bytes(), base64)).await.is_err() {
                return;
            }
        }
        let (input, incoming) = mpsc::channel(QUEUE_LENGTH);
        inputs.push(input);
        connections
            .push(Forwarded { port, channel, incoming, out: out.clone() }.run(sandbox, runtime));
    }
    drop(out);
    let mut reading = std::pin::pin!(async move {
        while let Some(Ok(message)) = source.next().await {
            if let Some((channel, bytes)) = decode(message, base64)
                && channel.is_multiple_of(2)
                && let Some(input) = inputs.get(usize::from(channel / 2))
            {
                // Fails after the end of this port's connection; the others go on.
                let _ = input.send(bytes).await;
            }
        }
    });
    let writing = async move {
        // Output after the client's close is dropped, while its input may still be on the way.
        while let Some((channel, bytes)) = outgoing.recv().await {
            let _ = sink.send(encode(channel, &bytes, base64)).await;
        }
        let _ = sink.send(normal_close()).await;
    };
    let mut forwarding = std::pin::pin!(futures::future::join(join_all(connections), writing));
    tokio::select! {
        () = &mut reading => { let _ = tokio::time::timeout(CLOSE_TIMEOUT, forwarding).await; }
        _ = &mut forwarding => { let _ = tokio::time::timeout(CLOSE_TIMEOUT, reading).await; }
    }
}

/// The connection to one port.
struct Forwarded {
    port: u16,
    /// Number of the data channel; the next one is for the error.
    channel: u8,
    incoming: mpsc::Receiver<Bytes>,
    out: mpsc::Sender<(u8, Vec<u8>)>,
}

impl Forwarded {
    async fn run(mut self, sandbox: &str, runtime: &dyn Runtime) {
        if let Err(error) = self.copy(sandbox, runtime).await {
            let text = format!("error forwarding port {} to pod: {error}", self.port);
            let _ = self.out.send((self.channel + 1, text.into_bytes())).await;
        }
    }

    /// Copies in both directions until the Pod closes the connection.
    async fn copy(&mut self, sandbox: &str, runtime: &dyn Runtime) -> Result<(), String> {
        let stream =
            runtime.port_forward(sandbox, self.port).await.map_err(|error| stdx::chain(&error))?;
        let (mut from, mut to) = tokio::io::split(stream);
        let upward = async {
            // A broken connection shows in the other direction, after the Pod's last bytes.
            while let Some(bytes) = self.incoming.recv().await {
                let _ = to.write_all(&bytes).await;
            }
            let _ = to.shutdown().await;
            std::future::pending().await
        };
        let downward = async {
            loop {
                let mut bytes = Vec::with_capacity(READ_BYTES);
                let count = from.read_buf(&mut bytes).await.map_err(|error| error.to_string())?;
                if count == 0 || self.out.send((self.channel, bytes)).await.is_err() {
                    return Ok(());
                }
            }
        };
        tokio::select! {
            ended = upward => ended,
            ended = downward => ended,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_must_be_valid_and_fit_the_channel_numbers() {
        let parse = |list: &str, base64| ports(&[("port".into(), list.into())], base64);
        assert_eq!(parse("80,443", true), Ok(vec![80, 443]));
        let many = ["80"; MAX_BASE64_PORTS + 1].join(",");
        for invalid in ["", "0", "65536", &many] {
            assert!(parse(invalid, true).is_err(), "{invalid}");
        }
        assert!(parse(&many, false).is_ok() && ports(&[], false).is_err());
    }
}
