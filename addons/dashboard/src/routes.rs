//! The path of every request: origin, login, handler, and the restrictions on the response.

use crate::call::Call;
use crate::failure::not_found;
use crate::gateway::Gateway;
use crate::response::{self, Response};
use crate::websocket::{self, Handshake};
use crate::{calls, exec, origin, passthrough, stream};
use api::status::Status;
use http::{Request, header, request::Parts};
use hyper::body::Incoming;
use serde_json::json;
use std::sync::Arc;

/// Above the API server's limit of 3 MiB.
const MAX_BODY_BYTES: usize = 4 << 20;
const MAX_LOGIN_BYTES: usize = 32 << 10;

#[derive(serde::Deserialize)]
struct Login {
    token: String,
}

pub(crate) async fn respond(gateway: Arc<Gateway>, request: Request<Incoming>) -> Response {
    let (head, body) = request.into_parts();
    let result = Box::pin(route(gateway, head, body)).await;
    let mut response =
        result.unwrap_or_else(|status| response::json(status.code, &status.to_value()));
    response::restrict(&mut response);
    response
}

async fn route(gateway: Arc<Gateway>, head: Parts, body: Incoming) -> Result<Response, Status> {
    origin::check(&head, gateway.is_local())?;
    if websocket::is_requested(&head) {
        return upgrade(gateway, head).await;
    }
    let secret = head.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let secret = secret.and_then(|value| value.strip_prefix("Bearer ")).unwrap_or_default();
    let value = match (head.method.as_str(), head.uri.path()) {
        ("GET", "/gateway/info") => {
            json!({"mode": if gateway.is_local() { "local" } else { "addon" }})
        }
        ("POST", "/gateway/session") => {
            let login: Login = Call::read(&head, body, MAX_LOGIN_BYTES).await?.json()?;
            json!({"secret": gateway.log_in(&login.token).await?})
        }
        ("DELETE", "/gateway/session") => {
            gateway.log_out(secret);
            json!({})
        }
        (_, path) if path.starts_with("/gateway/") || path.starts_with("/k8s/") => {
            let user = gateway.session(secret).await?.user;
            let call = Call::read(&head, body, MAX_BODY_BYTES).await?;
            if path.starts_with("/k8s/") {
                return passthrough::forward(&user, call, &head.headers).await;
            }
            Box::pin(calls::answer(&gateway, user, call)).await?
        }
        ("GET" | "HEAD", _) => return gateway.assets.serve(&head),
        (method, path) => return Err(not_found(&format!("{method} {path}"))),
    };
    Ok(response::json(200, &value))
}

async fn upgrade(gateway: Arc<Gateway>, mut head: Parts) -> Result<Response, Status> {
    let session = gateway.session(&websocket::secret(&head)).await?;
    let handshake = Handshake::new(&mut head, &gateway.sockets, session.ended)?;
    let user = session.user;
    if head.uri.path() == "/gateway/stream" {
        return handshake
            .accept(stream::PROTOCOL, |socket| Box::pin(stream::serve(socket, gateway, user)));
    }
    let (target, subresource) = passthrough::target(&head.uri)?;
    if subresource.as_deref() != Some("exec") {
        return Err(not_found(&format!("WebSocket at {}", head.uri.path())));
    }
    handshake.accept(exec::PROTOCOL, |socket| Box::pin(exec::relay(socket, user, target)))
}
