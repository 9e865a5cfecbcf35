//! Connections to backends that wait for their next request.

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Request, Response, header};
use http_body_util::BodyExt;
use hyper::client::conn::http1::SendRequest;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::serve::Body;
use tokio_rustls::rustls::ClientConfig;

use super::agents::Agents;
use super::front_proxy::{FrontProxy, Identity};
use super::{Backend, Error, handshake};

/// Idle connections kept per backend.
const MAX_IDLE: usize = 16;
/// Age after which an idle connection, and what is known of its backend, is dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
/// Largest response that is read into memory.
pub(crate) const MAX_RESPONSE: usize = 6 << 20;

/// TLS settings and idle connections of all backends.
pub(crate) struct Pool {
    pub agents: Agents,
    pub front_proxy: FrontProxy,
    backends: Mutex<HashMap<Key, Connections>>,
}

/// A backend with the client certificate that it gets. A renewed certificate starts a new set of connections.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    backend: Backend,
    identity: Option<Arc<Identity>>,
}

impl Key {
    async fn new(front_proxy: &FrontProxy, backend: &Backend) -> Result<Self, Error> {
        let mut key = Self { backend: backend.clone(), identity: None };
        if backend.front_proxy {
            let missing = || Error::Tls("the front-proxy certificate is not issued yet".to_owned());
            key.identity = Some(front_proxy.identity().await.ok_or_else(missing)?);
        }
        Ok(key)
    }
}

struct Connections {
    /// Settings are built once: parsing authorities takes longer than a handshake.
    tls: Arc<ClientConfig>,
    made: Instant,
    idle: Vec<(SendRequest<Body>, Instant)>,
}

impl Pool {
    pub(crate) fn new(agents: Agents) -> Self {
        Self { agents, front_proxy: FrontProxy::default(), backends: Mutex::default() }
    }

    /// Sends a request with a body that can be repeated, and reads the whole response.
    pub(crate) async fn call(
        &self,

        backend: &Backend,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, Error> {
        let key = Key::new(&self.front_proxy, backend).await?;
        let (parts, body) = request.into_parts();
        let build = || {
            let mut request = Request::new(stdx::serve::full(body.clone()));
            *request.method_mut() = parts.method.clone();
            *request.uri_mut() = parts.uri.clone();
            *request.headers_mut() = parts.headers.clone();
            request
        };
        // An idle connection may have been closed by its backend: then a new one gets the request.
        while let Some(mut connection) = self.take(&key) {
            if let Ok(response) = connection.send_request(host(build(), backend)?).await {
                return self.read(&key, connection, response).await;
            }
        }
        let mut connection = self.connect(&key).await?;
        let response = connection.send_request(host(build(), backend)?).await?;
        self.read(&key, connection, response).await
    }

    /// Opens a connection of the caller's own.
    pub(crate) async fn open(&self, backend: &Backend) -> Result<SendRequest<Body>, Error> {
        self.connect(&Key::new(&self.front_proxy, backend).await?).await
    }

    async fn connect(&self, key: &Key) -> Result<SendRequest<Body>, Error> {
        let known = self.backends.lock().get(key).map(|known| known.tls.clone());
        let tls = match known {
            Some(tls) => tls,
            None => {
                let tls = key.backend.tls(key.identity.as_deref())?;
                let connections =
                    Connections { tls: tls.clone(), made: Instant::now(), idle: Vec::new() };
                self.backends.lock().insert(key.clone(), connections);
                tls
            }
        };
        handshake(key.backend.connect(&self.agents, tls).await?).await
    }

    /// Takes an idle connection.
    fn take(&self, key: &Key) -> Option<SendRequest<Body>> {
        let mut backends = self.backends.lock();
        backends.retain(|_, one| {
            one.idle
                .retain(|(sender, since)| !sender.is_closed() && since.elapsed() < IDLE_TIMEOUT);
            !one.idle.is_empty() || one.made.elapsed() < IDLE_TIMEOUT
        });
        let idle = &mut backends.get_mut(key)?.idle;
        let ready = idle.iter().position(|(sender, _)| sender.is_ready())?;
        Some(idle.swap_remove(ready).0)
    }

    async fn read(
        &self,
        key: &Key,
        connection: SendRequest<Body>,
        response: Response<hyper::body::Incoming>,
    ) -> Result<Response<Bytes>, Error> {
        let (parts, mut body) = response.into_parts();
        let mut whole = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame?.into_data() else { continue };
            if whole.len() + data.len() > MAX_RESPONSE {
                return Err(Error::TooLarge(MAX_RESPONSE));
            }
            whole.extend_from_slice(&data);
        }
        if let Some(known) = self.backends.lock().get_mut(key)
            && known.idle.len() < MAX_IDLE
        {
            known.idle.push((connection, Instant::now()));
        }
        Ok(Response::from_parts(parts, whole.freeze()))
    }
}

/// Adds the `Host` header.
fn host<B>(mut request: Request<B>, backend: &Backend) -> Result<Request<B>, Error> {
    let value = HeaderValue::try_from(super::url_host(&backend.server_name()));
    let value = value.map_err(|error| Error::Request(error.to_string()))?;
    request.headers_mut().insert(header::HOST, value);
    Ok(request)
}
