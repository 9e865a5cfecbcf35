//! Authentication: parses `WWW-Authenticate` challenges and creates `Authorization` headers.

use crate::RESPONSE_TIMEOUT;
use crate::connect::Connections;
use crate::hosts::Endpoint;
use crate::{Credential, Error, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION, USER_AGENT, WWW_AUTHENTICATE};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use serde::Deserialize;
use tokio::time::timeout;
use url::{Url, form_urlencoded};

/// Maximum size of a token server's response in bytes.
const MAX_TOKEN_RESPONSE_BYTES: usize = 1 << 20;
pub(crate) const MAX_REDIRECTS: usize = 10;
/// `User-Agent` of all requests.
pub(crate) const PRODUCT: &str = concat!("trireme/", env!("CARGO_PKG_VERSION"));
/// `client_id` in requests to token servers.
const CLIENT_ID: &str = "trireme";

/// Authentication scheme requested by a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Challenge {
    /// User name and password.
    Basic,
    /// A token from a separate token server.
    Bearer {
        /// URL of the token server.
        realm: String,
        /// Name of the registry at the token server.
        service: String,
        /// Required access rights.
        scope: String,
    },
}

impl Challenge {
    /// Selects a supported challenge. Tokens are preferred to passwords.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let values =
            headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let mut all: Vec<Self> = values.filter_map(Self::parse).collect();
        all.sort_by_key(|challenge| *challenge == Self::Basic);
        all.into_iter().next()
    }

    fn parse(text: &str) -> Option<Self> {
        let (scheme, rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let (mut realm, mut service, mut scope) = (String::new(), String::new(), String::new());
        let mut rest = rest;
        while let Some((name, after)) = rest.split_once('=') {
            let (value, after) = match after.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
                None => after.split_once(',').unwrap_or((after, "")),
            };
            match name.trim_matches([' ', ',']) {
                "realm" => realm = value.to_owned(),
                "service" => service = value.to_owned(),
                "scope" => scope = value.to_owned(),
                _ => {}
            }
            rest = after;
        }
        (!realm.is_empty()).then_some(Self::Bearer { realm, service, scope })
    }
}

/// `Authorization` header for a password or registry token; `None` without either.
pub(crate) fn authorization(credential: &Credential) -> Option<HeaderValue> {
    let text = match credential.registry_token.as_str() {
        "" if credential.username.is_empty() && credential.password.is_empty() => return None,
        "" => {
            let both = format!("{}:{}", credential.username, credential.password);
            format!("Basic {}", STANDARD.encode(both))
        }
        token => format!("Bearer {token}"),
    };
    let mut value = HeaderValue::from_str(&text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

#[derive(Deserialize)]
struct Token {
    #[serde(default)]
    token: String,
    #[serde(default)]
    access_token: String,
}

/// Creates the `Authorization` header for a challenge. Returns `None` without a suitable
/// credential.
pub(crate) async fn authorize(
    connections: &Connections,
    endpoint: &Endpoint,
    challenge: &Challenge,
    credential: Option<&Credential>,
    repository: &str,
) -> Result<Option<HeaderValue>> {
    let Challenge::Bearer { realm, service, scope } = challenge else {
        return Ok(credential.and_then(authorization));
    };
    if credential.is_some_and(|credential| !credential.registry_token.is_empty()) {
        return Ok(credential.and_then(authorization));
    }
    let default_scope = format!("repository:{repository}:pull");
    let scope = if scope.is_empty() { &default_scope } else { scope };
    let request = token_request(realm, service, scope, credential)?;
    let failed = |source| Error::Transport { method: "GET", url: realm.clone(), source };
    let response = timeout(
        RESPONSE_TIMEOUT + endpoint.dial_timeout,
        follow_redirects(connections, endpoint, request),
    );
    let response = response.await.map_err(|error| failed(error.into()))?.map_err(failed)?;
    let status = response.status();
    if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST)
    {
        return Err(Error::Denied(format!("failed to authorize: token server returned {status}")));
    }
    if !status.is_success() {
        return Err(Error::Status { method: "GET", url: realm.clone(), status });
    }
    let body = timeout(
        RESPONSE_TIMEOUT,
        Limited::new(response.into_body(), MAX_TOKEN_RESPONSE_BYTES).collect(),
    )
    .await;
    let body = body.map_err(|error| failed(error.into()))?.map_err(failed)?;
    let token: Token = serde_json::from_slice(&body.to_bytes())
        .map_err(|_| Error::Content(format!("{realm} returned an invalid token")))?;
    let token = if token.token.is_empty() { token.access_token } else { token.token };
    Ok(authorization(&Credential { registry_token: token, ..Credential::default() }))
}

/// Target of a redirect; `None` for other responses.
pub(crate) fn redirect(from: &Url, response: &Response<Incoming>) -> Option<Url> {
    let to = response.headers().get(LOCATION).filter(|_| response.status().is_redirection())?;
    from.join(to.to_str().ok()?).ok()
}

/// Sends a token request. Its credentials, in a header or the body, stay with their origin.
async fn follow_redirects(
    connections: &Connections,
    endpoint: &Endpoint,
    mut request: Request<Full<Bytes>>,
) -> Result<Response<Incoming>, Box<dyn std::error::Error + Send + Sync>> {
    for _ in 0..=MAX_REDIRECTS {
        let url: Url = request.uri().to_string().parse()?;
        let response = connections.send(endpoint, request.clone()).await?;
        let Some(next) = redirect(&url, &response) else { return Ok(response) };
        let is_foreign = next.origin() != url.origin();
        if is_foreign {
            request.headers_mut().remove(AUTHORIZATION);
        }
        if is_foreign || !matches!(response.status().as_u16(), 307 | 308) {
            *request.method_mut() = Method::GET;
            *request.body_mut() = Full::default();
        }
        *request.uri_mut() = next.as_str().parse()?;
    }
    Err(format!("stopped after {MAX_REDIRECTS} redirects").into())
}

/// Creates a token request: an OAuth2 request with a refresh token, else one with user name and
/// password, or an anonymous one.
fn token_request(
    realm: &str,
    service: &str,
    scope: &str,
    credential: Option<&Credential>,
) -> Result<Request<Full<Bytes>>> {
    let invalid_realm = || Error::Content(format!("invalid URL of a token server: {realm:?}"));
    let mut url: Url = realm.parse().map_err(|_| invalid_realm())?;
    let refresh = credential.map_or("", |credential| &credential.identity_token);
    let request = Request::builder().header(USER_AGENT, PRODUCT);
    let request = if refresh.is_empty() {
        if !service.is_empty() {
            url.query_pairs_mut().append_pair("service", service);
        }
        // Several scopes are separated by spaces in the challenge, but need a parameter each.
        for scope in scope.split(' ') {
            url.query_pairs_mut().append_pair("scope", scope);
        }
        let request = match credential.and_then(authorization) {
            Some(auth) => request.header(AUTHORIZATION, auth),
            None => request,
        };
        request.uri(url.as_str()).body(Full::default())
    } else {
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("grant_type", "refresh_token")
            .append_pair("service", service)
            .append_pair("client_id", CLIENT_ID)
            .append_pair("scope", scope)
            .append_pair("refresh_token", refresh)
            .finish();
        let request = request.method("POST").uri(url.as_str());
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        request.body(Full::from(form))
    };
    request.map_err(|_| invalid_realm())
}
