//! Keys of an issuer, found through its discovery document.
//!
//! Both are fetched when a token needs them: the first time, and when no known key verifies it, because issuers rotate
//! their keys, some under the same id. An issuer that is unreachable when the server starts is asked again with the next
//! token.

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::{Request, StatusCode, header};
use http_body_util::Full;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{DecodingKey, Header};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use stdx::FailureLog;
use tokio::time::Instant;
use url::Url;

use super::configuration::Issuer;
use crate::backend::https::Https;
use crate::fields;

/// Path of the discovery document below the issuer's URL.
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// Timeout of a request to the issuer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two requests for unknown keys: tokens of attackers can name any.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Limit on the redirects of one request, as in Go.
const MAX_REDIRECTS: usize = 10;

/// Keys of one issuer.
pub struct Keys {
    https: Https,
    issuer: String,
    discovery_url: String,
    current: ArcSwap<Vec<Jwk>>,
    fetching: tokio::sync::Mutex<Fetching>,
}

/// State of the requests, of which there is one at a time.
struct Fetching {
    failures: FailureLog,
    /// URL of the keys, from the discovery document.
    keys_url: Option<String>,
    /// End of the last request, and its error.
    last: Option<(Instant, Result<(), String>)>,
}

impl Keys {
    pub fn new(issuer: &Issuer) -> Result<Self, stdx::tls::Error> {
        let ca = issuer.certificate_authority.as_bytes();
        let tls = match ca.is_empty() {
            true => stdx::tls::client_of_system(&[], None, &[])?,
            false => stdx::tls::client_from_pem(ca, None, &[])?,
        };
        let discovery_url = match issuer.discovery_url.as_str() {
            "" => format!("{}{DISCOVERY_PATH}", issuer.url.trim_end_matches('/')),
            given => given.to_owned(),
        };
        Ok(Self {
            https: Https::new(tls),
            issuer: issuer.url.clone(),
            discovery_url,
            current: ArcSwap::default(),
            fetching: tokio::sync::Mutex::new(Fetching {
                failures: FailureLog::new(format!(
                    "fetching the keys of OIDC issuer {}",
                    issuer.url
                )),
                keys_url: None,
                last: None,
            }),
        })
    }

    /// Returns the first result of `check` among the keys that may have signed a token with this header.
    pub async fn verify<T>(
        &self,
        header: &Header,
        check: impl Fn(&DecodingKey) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let check =
            |key: &DecodingKey| (key.family() == header.alg.family()).then(|| check(key))?;
        self.verify_by_id(header.kid.as_deref(), check).await
    }

    /// Like [`Self::verify`], also for algorithms that [`Header`] lacks. `check` gets keys of all kinds.
    pub(super) async fn verify_by_id<T>(
        &self,
        id: Option<&str>,
        check: impl Fn(&DecodingKey) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let known = self.current.load_full();
        if let Some(verified) = candidates(&known, id).iter().find_map(&check) {
            return Ok(Some(verified));
        }
        self.refresh().await?;
        let current = self.current.load_full();
        Ok(if current == known { None } else { candidates(&current, id).iter().find_map(&check) })
    }

    /// Fetches the keys, unless another request just has.
    async fn refresh(&self) -> Result<(), String> {
        let mut fetching = self.fetching.lock().await;
        if let Some((at, result)) = &fetching.last
            && at.elapsed() < REFRESH_INTERVAL
        {
            return result.clone();
        }
        let fetched = self.fetch(&mut fetching.keys_url).await;
        match &fetched {
            Ok(_) => fetching.failures.succeeded(),
            Err(error) => fetching.failures.failed(error),
        }
        let result = fetched.map(|keys| self.current.store(Arc::new(keys)));
        fetching.last = Some((Instant::now(), result.clone()));
        result
    }

    async fn fetch(&self, keys_url: &mut Option<String>) -> Result<Vec<Jwk>, String> {
        let url = match keys_url {
            Some(url) => url.clone(),
            None => self.discover().await?,
        };
        let set = self.get(&url).await?;
        *keys_url = Some(url);
        // Keys of other kinds, such as those for encryption, are skipped.
        let keys = fields::list(&set, "/keys").iter();
        let keys = keys.filter(|key| !matches!(fields::text(key, "/use"), "enc"));
        Ok(keys.filter_map(|key| serde_json::from_value(key.clone()).ok()).collect())
    }

    /// Reads the discovery document and returns the URL of the keys.
    async fn discover(&self) -> Result<String, String> {
        let document = self.get(&self.discovery_url).await?;
        let found = fields::text(&document, "/issuer");
        if found != self.issuer {
            return Err(format!(
                "oidc: issuer did not match the issuer returned by provider, expected {:?} got {found:?}",
                self.issuer
            ));
        }
        match fields::text(&document, "/jwks_uri") {
            "" => Err("provider did not return JWKS URL".to_owned()),
            url => Ok(url.to_owned()),
        }
    }

    async fn get(&self, url: &str) -> Result<Value, String> {
        let failed = |error: &dyn std::fmt::Display| format!("Get {url:?}: {error}");
        let mut url = Url::parse(url).map_err(|error| failed(&error))?;
        let deadline = Instant::now() + TIMEOUT;
        for _ in 0..MAX_REDIRECTS {
            let request = Request::get(url.as_str()).header(header::ACCEPT, "application/json");
            let request = request.body(Full::new(Bytes::new())).map_err(|error| failed(&error))?;
            let response = self
                .https
                .send(request, deadline - Instant::now())
                .await
                .map_err(|error| failed(&error))?;
            if response.status() == StatusCode::OK {
                return serde_json::from_slice(response.body()).map_err(|error| failed(&error));
            }
            let location = response
                .headers()
                .get(header::LOCATION)
                .filter(|_| response.status().is_redirection());
            let next = location.and_then(|location| url.join(location.to_str().ok()?).ok());
            let next = next.ok_or_else(|| failed(&response.status()))?;
            // Keys that travel in plain text can be replaced.
            if url.scheme() == "https" && next.scheme() != "https" {
                return Err(failed(&format!("redirect to {next} leaves HTTPS")));
            }
            url = next;
        }
        Err(failed(&format!("stopped after {MAX_REDIRECTS} redirects")))
    }
}

/// Keys with the id that a token's header names; all if it names none.
fn candidates(keys: &[Jwk], id: Option<&str>) -> Vec<DecodingKey> {
    let has_id = |key: &&Jwk| id.is_none() || key.common.key_id.as_deref() == id;
    keys.iter().filter(has_id).filter_map(|key| DecodingKey::from_jwk(key).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jsonwebtoken::{Algorithm, EncodingKey, Validation};
    use parking_lot::Mutex;
    use serde_json::json;

    /// An issuer on loopback whose `jwks_uri` redirects to `location`, and the key that it serves at `/keys`.
    async fn issuer(location: &'static str) -> (Keys, Arc<Mutex<Option<Jwk>>>, tempfile::TempDir) {
        let (authority, folder) =
            (stdx::pki::Authority::create("issuer").unwrap(), tempfile::tempdir().unwrap());
        let tls = crate::tests::https::server_tls(&authority, folder.path()).load().unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (url, key) = (format!("https://{address}"), Arc::<Mutex<Option<Jwk>>>::default());
        let issuer = Issuer {
            url: url.clone(),
            certificate_authority: authority.cert_pem().into(),
            ..Issuer::default()
        };
        let served = key.clone();
        let answer = move |_, request: Request<_>| {
            let (status, body) = match request.uri().path() {
                DISCOVERY_PATH => (200, json!({"issuer": url, "jwks_uri": format!("{url}/moved")})),
                "/keys" => (200, json!({"keys": [*served.lock()]})),
                _ => (302, Value::Null),
            };
            let response = http::Response::builder()
                .status(status)
                .header("location", location.replace("ADDRESS", &address));
            std::future::ready(response.body(stdx::serve::full(body.to_string())).unwrap())
        };
        tokio::spawn(stdx::serve::listen(
            "issuer",
            listener,
            Some(tls),
            stdx::Shutdown::new(),
            answer,
        ));
        (Keys::new(&issuer).unwrap(), key, folder)
    }

    #[tokio::test]
    async fn a_new_key_under_the_old_id_is_fetched_through_a_redirect() {
        let (keys, served, _folder) = issuer("keys").await;
        let header = Header { kid: Some("same".into()), ..Header::new(Algorithm::ES256) };
        let rotate = || {
            let key =
                EncodingKey::from_ec_pem(stdx::pki::signing_key().unwrap().0.as_bytes()).unwrap();
            let public = Jwk::from_encoding_key(&key, header.alg).unwrap();
            served.lock().insert(public).common.key_id.clone_from(&header.kid);
            jsonwebtoken::encode(&header, &json!({"exp": u32::MAX}), &key).unwrap()
        };
        let accepts = async |token: &str| {
            let check = |key: &DecodingKey| {
                jsonwebtoken::decode::<Value>(token, key, &Validation::new(header.alg)).ok()
            };
            keys.verify(&header, check).await.unwrap().is_some()
        };
        let old = rotate();
        assert!(accepts(&old).await);
        let new = rotate();
        stdx::wait::until("the new key is known", || accepts(&new)).await;
        assert!(!accepts(&old).await);
    }

    #[tokio::test]
    async fn redirects_in_a_circle_or_to_plain_text_fail() {
        for (location, cause) in
            [("/moved", "10 redirects"), ("http://ADDRESS/keys", "leaves HTTPS")]
        {
            let (keys, _, _folder) = issuer(location).await;
            let error = keys.refresh().await.unwrap_err();
            assert!(error.ends_with(cause), "{error}");
        }
    }
}
