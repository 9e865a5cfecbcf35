//! Transport to the masters with a user's current credentials.

use crate::credentials::Credentials;
use async_trait::async_trait;
use bytes::Bytes;
use client::{Client, Error, Transport, remote::AtMostOnce};
use http::{Request, Response, StatusCode};
use parking_lot::Mutex;
use std::sync::Arc;
use stdx::{FailureLog, serve::Body};

/// Its first part is the manager of the fields that the dashboard writes.
pub(crate) const USER_AGENT: &str = concat!("trireme-dashboard/", env!("CARGO_PKG_VERSION"));

pub(crate) struct Upstream {
    credentials: Arc<dyn Credentials>,
    connected: Mutex<Option<(Arc<client::UserConfig>, Client)>>,
    failures: Mutex<FailureLog>,
}

impl Upstream {
    pub(crate) fn new(credentials: Arc<dyn Credentials>) -> Self {
        let failures = Mutex::new(FailureLog::new("dashboard request to the masters"));
        Self { credentials, connected: Mutex::default(), failures }
    }

    async fn client(&self) -> Result<Client, Error> {
        let config = self.credentials.current().await?;
        let mut connected = self.connected.lock();
        if let Some((known, client)) = &*connected
            && Arc::ptr_eq(known, &config)
        {
            return Ok(client.clone());
        }
        let client = config.client()?.with_user_agent(USER_AGENT);
        *connected = Some((config, client.clone()));
        Ok(client)
    }

    async fn attempt(&self, request: &Request<Bytes>) -> Result<Response<Body>, Error> {
        let client = self.client().await?;
        match client.call(request.clone()).await {
            Err(Error::Broken(_)) if is_review(request) => client.call(request.clone()).await,
            Err(error @ (Error::Broken(_) | Error::Timeout(_))) if is_write(request) => {
                let message = format!(
                    "{error}: the change may or may not have been made; check before you try again"
                );
                Err(Error::refused(504, "OutcomeUnknown", &message))
            }
            result => result,
        }
    }

    async fn authenticated(&self, request: &Request<Bytes>) -> Result<Response<Body>, Error> {
        for _ in 0..2 {
            let response = self.attempt(request).await?;
            if response.status() != StatusCode::UNAUTHORIZED || !self.credentials.rejected() {
                return Ok(response);
            }
        }
        // Not a 401: the browser's session is intact, and goes on once the kubeconfig is renewed.
        Err(Error::refused(
            502,
            "CredentialsRejected",
            "the cluster rejects the credentials of the kubeconfig (Unauthorized)",
        ))
    }
}

#[async_trait]
impl Transport for Upstream {
    async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Body>, Error> {
        // A second DELETE could hit the successor of a StatefulSet's Pod, and a second PATCH undo another's change.
        if is_write(&request) {
            request.extensions_mut().insert(AtMostOnce);
        }
        let result = self.authenticated(&request).await;
        self.failures.lock().record(&result);
        result
    }

    fn is_local(&self) -> bool {
        false
    }
}

fn is_write(request: &Request<Bytes>) -> bool {
    !request.method().is_safe() && !is_review(request)
}

/// Whether it is a POST that stores nothing.
fn is_review(request: &Request<Bytes>) -> bool {
    let groups = ["/apis/authorization.k8s.io/", "/apis/authentication.k8s.io/"];
    groups.iter().any(|group| request.uri().path().starts_with(group))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Stands in for a master that fails between a request and its response, the first time.
    async fn serve(listener: tokio::net::TcpListener, received: Arc<AtomicUsize>) {
        let service = hyper::service::service_fn(move |_| {
            let is_first = received.fetch_add(1, Ordering::SeqCst) == 0;
            std::future::ready(if is_first {
                Err("lost")
            } else {
                Ok(Response::new(String::new()))
            })
        });
        while let Ok((stream, _)) = listener.accept().await {
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            tokio::spawn(builder.serve_connection(TokioIo::new(stream), service.clone()));
        }
    }

    /// Returns the number of requests that arrived, and the reason of the error.
    async fn send(method: &str, path: &str) -> (usize, Option<String>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let servers = vec![format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()];
        let received = Arc::new(AtomicUsize::new(0));
        tokio::spawn(serve(listener, received.clone()));
        let config = client::Config { servers, ..Default::default() };
        let upstream = Upstream::new(Arc::new(Arc::new(client::UserConfig::from(config))));
        let result = upstream
            .send(Request::builder().method(method).uri(path).body(Bytes::new()).unwrap())
            .await;
        (received.load(Ordering::SeqCst), result.err().map(|error| error.reason().to_owned()))
    }

    #[tokio::test]
    async fn a_write_of_unknown_outcome_is_not_repeated() {
        for method in ["POST", "PUT", "PATCH", "DELETE"] {
            assert_eq!(send(method, "/a").await, (1, Some("OutcomeUnknown".into())), "{method}");
        }
    }

    #[tokio::test]
    async fn reads_and_reviews_are_repeated() {
        assert_eq!(send("GET", "/a").await, (2, None));
        assert_eq!(send("POST", "/apis/authorization.k8s.io/v1/a").await, (2, None));
    }
}
