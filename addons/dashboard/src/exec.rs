//! The terminal: a WebSocket of the page, relayed to `pods/exec` of a master.
//!
//! A command starts at most once: the request goes to one master, the first that is ready. The session ends with that
//! master.

use crate::failure::{status_of, unavailable};
use crate::user::User;
use crate::websocket::{HEARTBEAT_INTERVAL, Socket};
use api::status::Status;
use bytes::Bytes;
use client::{UserConfig, remote::Connection};
use futures::stream::{SplitSink, SplitStream};
use futures::{FutureExt, SinkExt, StreamExt};
use http::{HeaderValue, Uri, header};
use std::time::Duration;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::{Error, Message, client::IntoClientRequest};
use url::{Position, Url};

pub(crate) const PROTOCOL: &str = "v5.channel.k8s.io";
/// Channel of the final `Status`.
const ERROR_CHANNEL: u8 = 3;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Time without a frame after which a side counts as lost, although it is pinged.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn relay(page: Socket, user: User, target: Uri) {
    let (mut to_page, mut from_page) = page.split();
    let connected = timeout(CONNECT_TIMEOUT, Box::pin(connect(&user, &target))).await;
    match connected.unwrap_or_else(|_| Err(unavailable("no master responds"))) {
        Ok(master) => {
            let (mut to_master, mut from_master) = master.split();
            tokio::select! {
                () = copy(&mut from_master, &mut to_page) => {}
                () = copy(&mut from_page, &mut to_master) => {}
            }
            _ = timeout(HEARTBEAT_INTERVAL, to_master.close()).await;
        }
        // Browsers hide the response to a failed handshake.
        Err(status) => {
            let frame = [&[ERROR_CHANNEL], status.to_value().to_string().as_bytes()].concat();
            _ = to_page.send(Message::binary(frame)).await;
        }
    }
    // Unread input would reset the connection before the page has the last output.
    let closing = async {
        _ = to_page.close().await;
        while let Some(Ok(_)) = from_page.next().await {}
    };
    _ = timeout(HEARTBEAT_INTERVAL, closing).await;
}

/// Copies data until `from` ends. If `to` fails, the other direction still reads its last messages and then ends.
async fn copy(from: &mut SplitStream<Socket>, to: &mut SplitSink<Socket, Message>) {
    let mut pings = tokio::time::interval(HEARTBEAT_INTERVAL);
    pings.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut silence = Duration::ZERO;
    while silence <= SILENCE_TIMEOUT {
        let message = tokio::select! {
            _ = pings.tick() => {
                silence += HEARTBEAT_INTERVAL;
                Message::Ping(Bytes::new())
            }
            message = from.next() => {
                silence = Duration::ZERO;
                match message {
                    Some(Ok(data @ (Message::Binary(_) | Message::Text(_)))) => data,
                    Some(Ok(Message::Close(_)) | Err(_)) | None => return,
                    Some(Ok(_)) => continue,
                }
            }
        };
        _ = to.send(message).await;
    }
}

async fn connect(user: &User, target: &Uri) -> Result<Socket, Status> {
    let config = user.config().await?;
    let attempts: Vec<_> =
        config.base.servers.iter().map(|url| if_ready(&config, url).boxed()).collect();
    let (server, connection) = futures::future::select_ok(attempts).await.map_err(status_of)?.0;
    let base = server[Position::BeforeHost..Position::AfterPath].trim_end_matches('/');
    let mut request = format!("ws://{base}{target}").into_client_request().map_err(refusal)?;
    let headers = request.headers_mut();
    headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(PROTOCOL));
    headers.insert(header::USER_AGENT, HeaderValue::from_static(crate::upstream::USER_AGENT));
    if let Some(value) = config.authorization().map_err(status_of)? {
        headers.insert(header::AUTHORIZATION, value);
    }
    Ok(tokio_tungstenite::client_async(request, connection).await.map_err(refusal)?.0)
}

async fn if_ready(
    config: &UserConfig,
    server: &Url,
) -> Result<(Url, Box<dyn Connection>), client::Error> {
    if config.base.servers.len() > 1 {
        match config.client_at(server)?.text("/readyz").await {
            Err(error) if error.retryable() => return Err(error),
            _ => {}
        }
    }
    Ok((server.clone(), config.connect(server).await?))
}

fn refusal(error: Error) -> Status {
    let Error::Http(response) = error else {
        return unavailable(&format!("the connection to the master broke: {error}"));
    };
    let body = String::from_utf8_lossy(response.body().as_deref().unwrap_or_default());
    let status = serde_json::from_str(&body).ok().as_ref().and_then(Status::from_value);
    let code = response.status();
    status.unwrap_or_else(|| Status::new(code.as_u16(), "", format!("{code} {body}").trim()))
}
