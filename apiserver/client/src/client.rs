//! API client: typed and untyped verbs over any [`Transport`].

use crate::{
    Config, DeleteOptions, Error, FENCE, Json, Kind, List, ListOptions, Patch, Resource, SESSION,
    Tls, Transport, kubeconfig, options::encode, remote::Remote, transport::USER,
};
use api::status::Status;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, header};
use http_body_util::BodyExt;
use serde_json::Value;
use std::{path::Path, sync::Arc};
use stdx::serve::Body;

const JSON: &str = "application/json";
/// Attempts of a GET whose response broke off in the middle.
const GET_ATTEMPTS: usize = 3;

/// API client. Clones share connections.
#[derive(Clone)]
pub struct Client {
    transport: Arc<dyn Transport>,
    headers: Arc<Headers>,
}

/// Headers that a client adds to its requests.
#[derive(Clone)]
struct Headers {
    user_agent: HeaderValue,
    /// `Impersonate-User`.
    acting_as: Option<HeaderValue>,
    /// Headers of writes only.
    writes: HeaderMap,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("local", &self.is_local())
            .field("user_agent", &self.headers.user_agent)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Connects over HTTPS to any of the servers. Must be called inside a tokio runtime.
    pub fn remote(config: Config) -> Result<Self, Error> {
        let user_agent = config.user_agent.clone();
        Ok(Self::over(Arc::new(Remote::new(config)?), &user_agent))
    }

    /// Calls the API server of the same process.
    pub fn local(transport: Arc<dyn Transport>, user_agent: &str) -> Self {
        Self::over(transport, user_agent)
    }

    /// Uses the current context of a kubeconfig. All clusters with the same authority are masters
    /// of one cluster. Renewed credentials in the file apply from the next request on.
    pub fn from_kubeconfig(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let tls = Tls::Kubeconfig(path.to_owned());
        Self::remote(Config { tls, ..kubeconfig::load(path)? })
    }

    /// Sends requests through any transport.
    pub fn over(transport: Arc<dyn Transport>, user_agent: &str) -> Self {
        let user_agent = agent(user_agent);
        let headers = Headers { user_agent, acting_as: None, writes: HeaderMap::new() };
        Self { transport, headers: Arc::new(headers) }
    }

    /// Returns a client with another user agent.
    pub fn with_user_agent(&self, user_agent: &str) -> Self {
        let headers = Headers { user_agent: agent(user_agent), ..(*self.headers).clone() };
        Self { transport: self.transport.clone(), headers: Arc::new(headers) }
    }

    /// Returns a client that impersonates another user, which needs the permission to do so. For a
    /// ServiceAccount the server adds its groups.
    pub fn acting_as(&self, user: &str) -> Self {
        let mut headers = (*self.headers).clone();
        if let Ok(user) = HeaderValue::from_str(user) {
            headers.acting_as = Some(user);
        }
        Self { transport: self.transport.clone(), headers: Arc::new(headers) }
    }

    /// Returns a client with fenced writes: they fail with a conflict once the term
    /// `<namespace>/<name>;<holder>;<transitions>` is over.
    pub fn fenced(&self, fence: String) -> Self {
        self.with_write_header(FENCE, &fence)
    }

    /// Returns a client whose Lease writes bind the Lease to the session of this process.
    pub(crate) fn in_session(&self) -> Self {
        self.with_write_header(SESSION, "true")
    }

    fn with_write_header(&self, name: &'static str, value: &str) -> Self {
        let mut headers = (*self.headers).clone();
        if let Ok(value) = HeaderValue::from_str(value) {
            headers.writes.insert(HeaderName::from_static(name), value);
        }
        Self { transport: self.transport.clone(), headers: Arc::new(headers) }
    }

    /// Whether the API server runs in this process.
    pub fn is_local(&self) -> bool {
        self.transport.is_local()
    }

    /// Sends a request to any path. An empty response becomes `Value::Null`.
    pub async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, Error> {
        let bytes = body.map(encode).transpose()?;
        self.send(method, path, JSON, bytes).await
    }

    /// Sends a request to any path and decodes the response.
    pub async fn request_as<T: Json>(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, Error> {
        let bytes = body.map(encode).transpose()?;
        self.send(method, path, JSON, bytes).await
    }

    /// Patches the object at any path.
    pub async fn patch_path(&self, path: &str, patch: &Patch) -> Result<Value, Error> {
        self.patch_as(path, patch).await
    }

    /// Gets text, such as a log or `/metrics`.
    pub async fn text(&self, path: &str) -> Result<String, Error> {
        let bytes = self.bytes(Method::GET, path, JSON, None).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    pub async fn get<K: Kind>(&self, namespace: &str, name: &str) -> Result<K, Error> {
        self.send(Method::GET, &K::resource().object(namespace, name), JSON, None).await
    }

    /// Gets an object; `None` if it does not exist.
    pub async fn find<K: Kind>(&self, namespace: &str, name: &str) -> Result<Option<K>, Error> {
        match self.get(namespace, name).await {
            Ok(object) => Ok(Some(object)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Lists the objects of a namespace; `""` for all namespaces.
    pub async fn list<K: Kind>(
        &self,
        namespace: &str,
        options: &ListOptions,
    ) -> Result<List<K>, Error> {
        self.list_of(&K::resource(), namespace, options).await
    }

    /// Lists the objects of any resource, decoded as any type.
    pub async fn list_of<T: Json>(
        &self,
        resource: &Resource,
        namespace: &str,
        options: &ListOptions,
    ) -> Result<List<T>, Error> {
        let path = with_query(resource.collection(namespace), &options.query());
        let bytes = self.bytes(Method::GET, &path, JSON, None).await?;
        T::list_from_json(&bytes).map_err(|source| Error::Decode { path, source })
    }

    /// Creates an object in the namespace of its metadata.
    pub async fn create<K: Kind>(&self, object: &K) -> Result<K, Error> {
        let namespace = object.metadata().namespace.as_deref().unwrap_or_default();
        let path = K::resource().collection(namespace);
        self.send(Method::POST, &path, JSON, Some(encode(object)?)).await
    }

    pub async fn update<K: Kind>(&self, object: &K) -> Result<K, Error> {
        self.send(Method::PUT, &path_of(object), JSON, Some(encode(object)?)).await
    }

    pub async fn update_status<K: Kind>(&self, object: &K) -> Result<K, Error> {
        let path = path_of(object) + "/status";
        self.send(Method::PUT, &path, JSON, Some(encode(object)?)).await
    }

    pub async fn patch<K: Kind>(
        &self,
        namespace: &str,
        name: &str,
        patch: Patch,
    ) -> Result<K, Error> {
        self.patch_as(&K::resource().object(namespace, name), &patch).await
    }

    pub async fn patch_status<K: Kind>(
        &self,
        namespace: &str,
        name: &str,
        patch: Patch,
    ) -> Result<K, Error> {
        self.patch_as(&(K::resource().object(namespace, name) + "/status"), &patch).await
    }

    async fn patch_as<T: Json>(&self, path: &str, patch: &Patch) -> Result<T, Error> {
        let (media_type, query, body) = patch.parts();
        let path = with_query(path.to_owned(), &query);
        self.send(Method::PATCH, &path, media_type, Some(encode(body)?)).await
    }

    pub async fn delete<K: Kind>(
        &self,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
    ) -> Result<(), Error> {
        self.delete_of(&K::resource(), namespace, name, options).await
    }

    /// Deletes an object of any resource.
    pub async fn delete_of(
        &self,
        resource: &Resource,
        namespace: &str,
        name: &str,
        options: &DeleteOptions,
    ) -> Result<(), Error> {
        let body = options.body().as_ref().map(encode).transpose()?;
        self.bytes(Method::DELETE, &resource.object(namespace, name), JSON, body).await?;
        Ok(())
    }

    /// Deletes all objects of a namespace that the list options select.
    pub async fn delete_collection(
        &self,
        resource: &Resource,
        namespace: &str,
        list: &ListOptions,
        options: &DeleteOptions,
    ) -> Result<(), Error> {
        let path = with_query(resource.collection(namespace), &list.query());
        let body = options.body().as_ref().map(encode).transpose()?;
        self.bytes(Method::DELETE, &path, JSON, body).await?;
        Ok(())
    }

    async fn send<T: Json>(
        &self,
        method: Method,
        path: &str,
        media_type: &'static str,
        body: Option<Bytes>,
    ) -> Result<T, Error> {
        let bytes = self.bytes(method, path, media_type, body).await?;
        let bytes = if bytes.is_empty() { Bytes::from_static(b"null") } else { bytes };
        T::from_json(&bytes).map_err(|source| Error::Decode { path: path.to_owned(), source })
    }

    /// Sends a request and reads the whole response.
    async fn bytes(
        &self,
        method: Method,
        path: &str,
        media_type: &'static str,
        body: Option<Bytes>,
    ) -> Result<Bytes, Error> {
        let mut left = if method == Method::GET { GET_ATTEMPTS } else { 1 };
        loop {
            left -= 1;
            let mut request = Request::new(body.clone().unwrap_or_default());
            *request.method_mut() = method.clone();
            *request.uri_mut() = path.parse().map_err(|_| Error::Config(bad_path(path)))?;
            let headers = request.headers_mut();
            if body.is_some() {
                headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
            }
            let response = self.call(request).await?;
            match read_response(response).await {
                Err(Error::Broken(_)) if left > 0 => {}
                result => return result,
            }
        }
    }

    /// Sends a request with this client's headers and returns the response unread, for streams.
    /// Error statuses are responses here, too.
    pub async fn call(&self, mut request: Request<Bytes>) -> Result<Response<Body>, Error> {
        let write = !matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
        let headers = request.headers_mut();
        headers.insert(header::USER_AGENT, self.headers.user_agent.clone());
        if !headers.contains_key(header::ACCEPT) {
            headers.insert(header::ACCEPT, HeaderValue::from_static(JSON));
        }
        if let Some(user) = &self.headers.acting_as {
            headers.insert(USER, user.clone());
        }
        if write {
            for (name, value) in &self.headers.writes {
                headers.insert(name, value.clone());
            }
        }
        if !self.is_local() {
            // Counted for each master that is tried.
            return self.transport.send(request).await;
        }
        let (method, start) = (request.method().clone(), std::time::Instant::now());
        let response = self.transport.send(request).await;
        let status = response.as_ref().ok().map(Response::status);
        crate::metrics::request("in-process", &method, status, start.elapsed());
        response
    }
}

/// Reads a whole response; an error status becomes an [`Error`].
pub async fn read_response(response: Response<Body>) -> Result<Bytes, Error> {
    let code = response.status();
    let bytes = match response.into_body().collect().await {
        Ok(collected) => collected.to_bytes(),
        Err(_) if !code.is_success() => Bytes::new(),
        Err(error) => return Err(Error::Broken(error)),
    };
    if code.is_success() { Ok(bytes) } else { Err(status_error(code.as_u16(), &bytes)) }
}

/// Converts an error response whose body is a `Status` or any other text.
pub(crate) fn status_error(code: u16, bytes: &[u8]) -> Error {
    let value = serde_json::from_slice::<Value>(bytes).unwrap_or_default();
    if let Some(status) = Status::from_value(&value).filter(|status| status.code != 0) {
        return Error::Status(Box::new(status));
    }
    let text = String::from_utf8_lossy(bytes);
    let text = if text.trim().is_empty() {
        format!("the server responded with HTTP status {code}")
    } else {
        text.trim().to_owned()
    };
    let reason = match code {
        400 => "BadRequest",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "NotFound",
        405 => "MethodNotAllowed",
        409 => "Conflict",
        410 => "Expired",
        422 => "Invalid",
        429 => "TooManyRequests",
        500 => "InternalError",
        503 => "ServiceUnavailable",
        504 => "Timeout",
        _ => "",
    };
    Error::refused(code, reason, &text)
}

fn path_of<K: Kind>(object: &K) -> String {
    let metadata = object.metadata();
    let namespace = metadata.namespace.as_deref().unwrap_or_default();
    K::resource().object(namespace, metadata.name.as_deref().unwrap_or_default())
}

/// Appends a query to a path.
pub(crate) fn with_query(mut path: String, query: &str) -> String {
    if !query.is_empty() {
        path.push(if path.contains('?') { '&' } else { '?' });
        path.push_str(query);
    }
    path
}

fn bad_path(path: &str) -> String {
    format!("invalid request path {path:?}")
}

/// User agent header; `trireme` if the text is empty or can't be sent.
fn agent(text: &str) -> HeaderValue {
    let text = if text.is_empty() { "trireme" } else { text };
    HeaderValue::from_str(text).unwrap_or_else(|_| HeaderValue::from_static("trireme"))
}
