//! Access to one repository through its registry, mirrors and other nodes.

use crate::auth::{self, Challenge, MAX_REDIRECTS, PRODUCT};
use crate::connect::Connections;
use crate::{Credential, Endpoint, Error, Keyring, RESPONSE_TIMEOUT, Reference, Result, digest};
use bytes::Bytes;
use http::header::{ACCEPT, AUTHORIZATION, RANGE, USER_AGENT};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::fmt::{self, Display, Formatter};
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::sync::mpsc;
use tokio::time::timeout;
use url::Url;

/// Maximum size of a manifest in bytes. Registries reject larger ones.
const MAX_MANIFEST_BYTES: usize = 8 << 20;
/// Maximum number of attempts with all endpoints that make no progress before a download fails.
const MAX_ATTEMPTS_WITHOUT_PROGRESS: u32 = 4;
/// Delay before the second attempt. It doubles for each further one.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Supported media types of manifests.
const MANIFEST_MEDIA_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
                         application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, \
                         application/vnd.docker.distribution.manifest.v2+json, */*";

/// A manifest or an index of manifests.
#[derive(Clone, Debug)]
pub struct Manifest {
    /// Verified digest.
    pub digest: String,
    pub bytes: Bytes,
}

/// A repository and the servers that provide it.
pub struct Repository {
    /// The requested image.
    pub reference: Reference,
    /// Registry and mirrors, in the order in which they are tried.
    pub endpoints: Vec<Endpoint>,
    /// Other nodes, which are tried for blobs before the registry.
    pub peers: Vec<Endpoint>,
    /// Whether other nodes may resolve a tag while the registry is unavailable. Otherwise only the
    /// registry decides who may access an image.
    pub peers_resolve: bool,
    /// Credential for the registry.
    pub credential: Option<Credential>,
    /// Credentials for mirrors.
    pub mirrors: Keyring,
    pub connections: Connections,
    /// Accepted `Authorization` headers by URL of the endpoint.
    pub authorized: Mutex<HashMap<Url, HeaderValue>>,
    /// Endpoints that could not be reached. They are tried last.
    pub unreachable: Mutex<HashSet<Url>>,
}

/// A request that can be repeated with other endpoints.
struct Call<'a> {
    method: &'static str,
    object: Object<'a>,
    /// First requested byte.
    from: u64,
}

/// An object of a repository, as in the URLs of the OCI distribution API.
#[derive(Clone, Copy)]
enum Object<'a> {
    /// By tag or digest.
    Manifest(&'a str),
    /// By digest.
    Blob(&'a str),
}

impl Display for Object<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Manifest(target) => write!(f, "manifests/{target}"),
            Self::Blob(digest) => write!(f, "blobs/{digest}"),
        }
    }
}

impl Repository {
    /// Asks the registry for the digest of the image. This also checks that the credential grants
    /// access to it.
    pub async fn resolve(&self) -> Result<String> {
        let object = Object::Manifest(self.reference.target());
        let call = Call { method: "HEAD", object, from: 0 };
        let mut failure = None;
        for endpoint in self.endpoints.iter().filter(|endpoint| endpoint.resolves) {
            let found = match self.call(endpoint, &call).await {
                Ok(response) => digest_header(&response),
                Err(Error::Status { status: StatusCode::METHOD_NOT_ALLOWED, .. }) => None,
                Err(error) => {
                    self.record_failure(endpoint, &error);
                    failure = Some(select_error(failure, error));
                    continue;
                }
            };
            let digest = self.reference.digest.clone().or(found);
            match digest {
                Some(digest) => return Ok(digest),
                // Old registries do not return a digest.
                None => match self.fetch_manifest(endpoint, self.reference.target()).await {
                    Ok(manifest) => return Ok(manifest.digest),
                    Err(error) => failure = Some(select_error(failure, error)),
                },
            }
        }
        let none = || Error::Config("no configured host resolves tags of this registry".into());
        let failure = failure.unwrap_or_else(none);
        for peer in self.peers.iter().filter(|_| self.peers_resolve && failure.is_outage()) {
            match self.call(peer, &call).await {
                Ok(response) => {
                    if let Some(digest) = digest_header(&response) {
                        // No node can replace the digest that a Pod has named.
                        return Ok(self.reference.digest.clone().unwrap_or(digest));
                    }
                }
                Err(error) => self.record_failure(peer, &error),
            }
        }
        Err(failure)
    }

    /// Fetches a manifest by digest.
    pub async fn manifest(&self, digest: &str) -> Result<Manifest> {
        let mut failure = None;
        let (reached, unreachable) = self.endpoints_by_reachability();
        for endpoint in reached.into_iter().chain(&self.peers).chain(unreachable) {
            match self.fetch_manifest(endpoint, digest).await {
                Ok(manifest) => return Ok(manifest),
                Err(error) => {
                    self.record_failure(endpoint, &error);
                    failure = self.select_error(failure, endpoint, error);
                }
            }
        }
        Err(failure.unwrap_or_else(|| Error::NotFound(self.reference.to_string())))
    }

    /// Endpoints that were reachable so far, and the others.
    fn endpoints_by_reachability(&self) -> (Vec<&Endpoint>, Vec<&Endpoint>) {
        let unreachable = self.unreachable.lock();
        self.endpoints.iter().partition(|endpoint| !unreachable.contains(&endpoint.url))
    }

    /// Other nodes, except unreachable ones.
    fn reachable_peers(&self) -> Vec<&Endpoint> {
        let unreachable = self.unreachable.lock();
        self.peers.iter().filter(|peer| !unreachable.contains(&peer.url)).collect()
    }

    async fn fetch_manifest(&self, endpoint: &Endpoint, target: &str) -> Result<Manifest> {
        let call = Call { method: "GET", object: Object::Manifest(target), from: 0 };
        let response = self.call(endpoint, &call).await?;
        let url = endpoint.url.to_string();
        let body = timeout(
            RESPONSE_TIMEOUT,
            Limited::new(response.into_body(), MAX_MANIFEST_BYTES).collect(),
        );
        let failed = |source| Error::Transport { method: "GET", url: url.clone(), source };
        let body = body.await.map_err(|error| failed(error.into()))?.map_err(failed)?;
        let bytes = body.to_bytes();
        let found = digest(&bytes);
        if target.starts_with("sha256:") && found != target {
            return Err(Error::Content(format!("{url}: manifest {target} has digest {found}")));
        }
        Ok(Manifest { digest: found, bytes })
    }

    /// Downloads a blob from byte `from` on and sends it to `out`. An interrupted download
    /// continues with the same or the next server. The receiver has to verify the digest.
    pub async fn download(
        &self,
        blob: &str,
        size: u64,
        from: u64,
        out: &mpsc::Sender<Bytes>,
    ) -> Result<()> {
        let mut at = from;
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut attempts_without_progress = 0;
        loop {
            let mut failure = None;
            let before = at;
            let (reached, unreachable) = self.endpoints_by_reachability();
            for endpoint in self.reachable_peers().into_iter().chain(reached).chain(unreachable) {
                while at < size {
                    let start = at;
                    let call = Call { method: "GET", object: Object::Blob(blob), from: at };
                    let Err(error) = self.stream(endpoint, &call, size, &mut at, out).await else {
                        continue;
                    };
                    if out.is_closed() {
                        return Err(error);
                    }
                    self.record_failure(endpoint, &error);
                    if at == start {
                        failure = self.select_error(failure, endpoint, error);
                        break;
                    }
                }
                if at >= size {
                    return Ok(());
                }
            }
            let failure = failure.unwrap_or_else(|| Error::NotFound(blob.to_owned()));
            if at > before {
                attempts_without_progress = 0;
                backoff.reset();
            }
            attempts_without_progress += 1;
            if !failure.is_outage() || attempts_without_progress == MAX_ATTEMPTS_WITHOUT_PROGRESS {
                return Err(failure);
            }
            backoff.sleep().await;
        }
    }

    /// Streams the response of one server until its end.
    async fn stream(
        &self,
        endpoint: &Endpoint,
        call: &Call<'_>,
        size: u64,
        at: &mut u64,
        out: &mpsc::Sender<Bytes>,
    ) -> Result<()> {
        let response = self.call(endpoint, call).await?;
        // The response starts at the first byte if the server does not support ranges.
        let mut skip = if response.status() == StatusCode::PARTIAL_CONTENT { 0 } else { call.from };
        let url = endpoint.url.to_string();
        let failed = |source| Error::Transport { method: "GET", url: url.clone(), source };
        let mut body = response.into_body();
        loop {
            let frame = timeout(RESPONSE_TIMEOUT, body.frame())
                .await
                .map_err(|error| failed(error.into()))?;
            let Some(frame) = frame else { break };
            let Ok(mut data) = frame.map_err(|error| failed(error.into()))?.into_data() else {
                continue;
            };
            let skipped = skip.min(data.len() as u64);
            skip -= skipped;
            let data = data.split_off(usize::try_from(skipped).unwrap_or(data.len()));
            *at += data.len() as u64;
            if *at > size {
                return Err(Error::Content(format!(
                    "{url}: {} is longer than {size} bytes",
                    call.object
                )));
            }
            if !data.is_empty() && out.send(data).await.is_err() {
                return Err(Error::Content("the download was cancelled".into()));
            }
        }
        if *at < size { Err(failed("unexpected EOF".into())) } else { Ok(()) }
    }

    /// Sends a request, again if the last host is busy. Downloads of blobs have their own retries.
    async fn call(&self, endpoint: &Endpoint, call: &Call<'_>) -> Result<Response<Incoming>> {
        let is_last = self.endpoints.last().is_some_and(|last| last.url == endpoint.url);
        if is_last && matches!(call.object, Object::Manifest(_)) {
            let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
            for _ in 1..MAX_ATTEMPTS_WITHOUT_PROGRESS {
                match self.call_once(endpoint, call).await {
                    Err(error @ Error::Status { .. }) if error.is_outage() => {}
                    result => return result,
                }
                backoff.sleep().await;
            }
        }
        self.call_once(endpoint, call).await
    }

    /// Sends a request, handling authentication and redirects.
    async fn call_once(&self, endpoint: &Endpoint, call: &Call<'_>) -> Result<Response<Incoming>> {
        let mut url = endpoint.url.clone();
        url.set_path(&format!(
            "{}/{}/{}",
            endpoint.url.path(),
            self.reference.repository,
            call.object
        ));
        if endpoint.mirror {
            url.query_pairs_mut().append_pair("ns", &self.reference.registry);
        }
        // Each origin gets only the answer to its own challenge.
        let known = self.authorized.lock().get(&endpoint.url).cloned();
        let mut auth: HashMap<_, _> = known.map(|one| (url.origin(), one)).into_iter().collect();
        let (mut challengers, mut redirects) = (HashSet::new(), 0);
        loop {
            let url_without_query = || {
                let mut url = url.clone();
                // Queries of redirects contain signatures.
                url.set_query(None);
                url.to_string()
            };
            let failed =
                |source| Error::Transport { method: call.method, url: url_without_query(), source };
            let request = request(endpoint, call, &url, auth.get(&url.origin()))?;
            let response = timeout(
                RESPONSE_TIMEOUT + endpoint.dial_timeout,
                self.connections.send(endpoint, request),
            );
            let response = response.await.map_err(|error| failed(error.into()))?.map_err(failed)?;
            let status = response.status();
            if status.is_success() {
                if let Some(auth) = auth.remove(&endpoint.url.origin()) {
                    self.authorized.lock().insert(endpoint.url.clone(), auth);
                }
                return Ok(response);
            }
            if let Some(next) = auth::redirect(&url, &response) {
                redirects += 1;
                if redirects > MAX_REDIRECTS {
                    return Err(failed("stopped after 10 redirects".into()));
                }
                url = next;
                continue;
            }
            if status == StatusCode::UNAUTHORIZED
                && challengers.insert(url.origin())
                && let Some(challenge) = Challenge::of(response.headers())
                && let Some(answer) = self.authorize(endpoint, &url, &challenge).await?
            {
                auth.insert(url.origin(), answer);
                continue;
            }
            return Err(self.status_error(call, status, url_without_query()));
        }
    }

    /// Creates the `Authorization` header for a challenge of an endpoint, or of its redirect to `url`.
    async fn authorize(
        &self,
        endpoint: &Endpoint,
        url: &Url,
        challenge: &Challenge,
    ) -> Result<Option<HeaderValue>> {
        let repository = &self.reference.repository;
        let credential = if url.origin() != endpoint.url.origin() {
            // A registry could otherwise read another one with the credentials of the node.
            None
        } else if endpoint.mirror {
            // Mirrors do not get the credential of the registry.
            let name = format!("{}/{repository}", endpoint.url.authority());
            self.mirrors.find(&name).into_iter().next()
        } else {
            self.credential.clone()
        };
        auth::authorize(&self.connections, endpoint, challenge, credential.as_ref(), repository)
            .await
    }

    fn status_error(&self, call: &Call<'_>, status: StatusCode, url: String) -> Error {
        match status {
            StatusCode::NOT_FOUND => Error::NotFound(match call.object {
                Object::Blob(digest) => format!("blob {digest}"),
                Object::Manifest(_) => self.reference.to_string(),
            }),
            StatusCode::UNAUTHORIZED => {
                Error::Denied("insufficient_scope: authorization failed".into())
            }
            StatusCode::FORBIDDEN => Error::Denied(format!("{} {url}: {status}", call.method)),
            _ => Error::Status { method: call.method, url, status },
        }
    }

    /// Selects the error to be reported. Errors of other nodes are ignored, because they do not say
    /// anything about the registry.
    fn select_error(
        &self,
        first: Option<Error>,
        endpoint: &Endpoint,
        second: Error,
    ) -> Option<Error> {
        let is_peer = self.peers.iter().any(|peer| peer.url == endpoint.url);
        if is_peer { first } else { Some(select_error(first, second)) }
    }

    fn record_failure(&self, endpoint: &Endpoint, error: &Error) {
        if matches!(error, Error::Transport { .. }) {
            self.unreachable.lock().insert(endpoint.url.clone());
        }
        let (image, host) = (self.reference.to_string(), endpoint.url.as_str());
        tracing::info!(
            image,
            host,
            error = stdx::chain(error),
            "request to a registry host failed"
        );
    }
}

/// Selects the error to be reported. An error response is more useful than an unreachable host.
fn select_error(first: Option<Error>, second: Error) -> Error {
    match first {
        Some(first) if !first.is_outage() || second.is_outage() => first,
        _ => second,
    }
}

fn digest_header(response: &Response<Incoming>) -> Option<String> {
    let digest = response.headers().get("docker-content-digest")?.to_str().ok()?;
    crate::reference::is_digest(digest).then(|| digest.to_owned())
}

fn request(
    endpoint: &Endpoint,
    call: &Call<'_>,
    url: &Url,
    auth: Option<&HeaderValue>,
) -> Result<Request<Full<Bytes>>> {
    let mut request =
        Request::builder().method(call.method).uri(url.as_str()).header(USER_AGENT, PRODUCT);
    if matches!(call.object, Object::Manifest(_)) {
        request = request.header(ACCEPT, MANIFEST_MEDIA_TYPES);
    }
    if call.from > 0 {
        request = request.header(RANGE, format!("bytes={}-", call.from));
    }
    if url.origin() == endpoint.url.origin() {
        for (name, value) in &endpoint.headers {
            request = request.header(name, value);
        }
    }
    if let Some(auth) = auth {
        request = request.header(AUTHORIZATION, auth.clone());
    }
    request.body(Full::default()).map_err(|error| Error::Config(format!("{url}: {error}")))
}
