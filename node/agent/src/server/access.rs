//! Authentication and authorization of the server's clients, as in the kubelet.
//!
//! Clients present a certificate of the cluster's CA or a bearer token, which a TokenReview
//! authenticates. A SubjectAccessReview then decides whether the user may access the subresource of
//! this Node that belongs to the path, such as `nodes/metrics`. Results of reviews are cached; errors
//! are not. The API server and administrators need no review.

use http::{HeaderMap, Method, Response, header};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::time::Duration;
use stdx::serve::{Body, PeerInfo};
use tokio::time::Instant;

use super::request::{Request, plain};
use crate::config::ServerAccess;

const ADMIN_GROUP: &str = "system:masters";
/// Common name of the API server's client certificate. It has authorized the user's request.
const API_SERVER_USER: &str = "kube-apiserver-kubelet-client";
const NODES_GROUP: &str = "system:nodes";
const NODE_USER_PREFIX: &str = "system:node:";
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of cached results of each kind.
const CACHE_CAPACITY: usize = 4096;

/// Subresources of nodes by the first segment of the path. Access to one of them suffices.
const SUBRESOURCES: &[(&str, &[&str])] = &[
    ("allocatedPods", &["pods", "proxy"]),
    ("checkpoint", &["checkpoint"]),
    ("configz", &["configz", "proxy"]),
    ("flagz", &["configz"]),
    ("healthz", &["healthz", "proxy"]),
    ("logs", &["log"]),
    ("metrics", &["metrics"]),
    ("pods", &["pods", "proxy"]),
    ("runningpods", &["pods", "proxy"]),
    ("stats", &["stats"]),
    ("statusz", &["statusz"]),
];

fn subresources(path: &[String]) -> &'static [&'static str] {
    let first = path.first().map(String::as_str).unwrap_or_default();
    let known = SUBRESOURCES.iter().find(|(segment, _)| *segment == first);
    known.map_or(&["proxy"], |(_, subresources)| subresources)
}

fn verb(method: &Method) -> &'static str {
    match *method {
        Method::POST => "create",
        Method::GET => "get",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    }
}

/// Sender of a request.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Peer {
    /// The API server or an administrator.
    Trusted,
    /// Name of another node.
    Node(String),
    Other,
}

/// `username`, `uid`, `groups` and `extra`, as in a TokenReview.
type User = Value;

pub(crate) struct Access {
    client: client::Client,
    node_name: String,
    config: ServerAccess,
    /// Users by token; `None` for tokens that are not valid.
    users: Cache<Option<User>>,
    decisions: Cache<bool>,
}

impl Access {
    pub(crate) fn new(client: client::Client, node_name: &str, config: ServerAccess) -> Self {
        let node_name = node_name.to_owned();
        Self { client, node_name, config, users: Cache::default(), decisions: Cache::default() }
    }

    /// Returns the sender if it may send this request, else the response.
    pub(super) async fn check(
        &self,
        peer: &PeerInfo,
        request: &Request,
    ) -> Result<Peer, Response<Body>> {
        let subject = subject(peer);
        if subject.is_trusted() {
            return Ok(Peer::Trusted);
        }
        if let Some(node) = subject.node().filter(|_| request.path[0] == "images") {
            return Ok(Peer::Node(node.to_owned()));
        }
        let user = match subject.user() {
            Some(user) => user,
            None => self.user(&request.headers).await.ok_or_else(|| plain(401, "Unauthorized"))?,
        };
        self.authorize(&user, verb(&request.method), subresources(&request.path)).await?;
        Ok(Peer::Other)
    }

    /// User without a certificate; `None` if authentication fails.
    async fn user(&self, headers: &HeaderMap) -> Option<User> {
        if let Some(token) = bearer_token(headers) {
            return match self.review_token(token).await {
                Ok(user) => user,
                Err(error) => {
                    let error = stdx::chain(&error);
                    tracing::warn!(error, "token not authenticated");
                    None
                }
            };
        }
        self.config
            .anonymous_auth
            .then(|| json!({"username": "system:anonymous", "groups": ["system:unauthenticated"]}))
    }

    async fn review_token(&self, token: &str) -> Result<Option<User>, client::Error> {
        if let Some(known) = self.users.get(token) {
            return Ok(known);
        }
        let path = "/apis/authentication.k8s.io/v1/tokenreviews";
        let spec = json!({"token": token});
        let status = self.review(path, "authentication.k8s.io/v1", "TokenReview", spec).await?;
        let user = (status["authenticated"] == true).then(|| status["user"].clone());
        self.users.insert(token, user.clone(), self.config.token_cache_ttl);
        Ok(user)
    }

    /// Returns the response to a request that is not allowed.
    async fn authorize(
        &self,
        user: &User,
        verb: &str,
        subresources: &[&str],
    ) -> Result<(), Response<Body>> {
        let name = user["username"].as_str().unwrap_or_default();
        for subresource in subresources {
            match self.is_allowed(user, verb, subresource).await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) => {
                    let error = stdx::chain(&error);
                    tracing::warn!(user = name, verb, subresource, error, "access not reviewed");
                    return Err(plain(
                        500,
                        &format!(
                            "Authorization error (user={name}, verb={verb}, resource=nodes, \
                             subresource={subresource})"
                        ),
                    ));
                }
            }
        }
        let subresources = subresources.join(" ");
        Err(plain(
            403,
            &format!(
                "Forbidden (user={name}, verb={verb}, resource=nodes, \
                 subresource(s)=[{subresources}])\n"
            ),
        ))
    }

    async fn is_allowed(
        &self,
        user: &User,
        verb: &str,
        subresource: &str,
    ) -> Result<bool, client::Error> {
        let spec = json!({
            "user": user["username"], "uid": user["uid"], "groups": user["groups"],
            "extra": user["extra"],
            "resourceAttributes": {"verb": verb, "version": "v1", "resource": "nodes",
                "subresource": subresource, "name": self.node_name},
        });
        let key = spec.to_string();
        if let Some(known) = self.decisions.get(&key) {
            return Ok(known);
        }
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        let kind = "SubjectAccessReview";
        let status = self.review(path, "authorization.k8s.io/v1", kind, spec).await?;
        let is_allowed = status["allowed"] == true;
        let ttl = match is_allowed {
            true => self.config.authorized_cache_ttl,
            false => self.config.unauthorized_cache_ttl,
        };
        self.decisions.insert(&key, is_allowed, ttl);
        Ok(is_allowed)
    }

    /// Creates a review and returns its status.
    async fn review(
        &self,
        path: &str,
        version: &str,
        kind: &str,
        spec: Value,
    ) -> Result<Value, client::Error> {
        let body = json!({"apiVersion": version, "kind": kind, "spec": spec});
        let review = self.client.request(Method::POST, path, Some(&body));
        let review = tokio::time::timeout(REVIEW_TIMEOUT, review).await;
        let mut review = review.map_err(|_| client::Error::Timeout(REVIEW_TIMEOUT))??;
        Ok(review["status"].take())
    }
}

/// Token of the header `Authorization: Bearer TOKEN`.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let token = token.trim();
    (scheme.eq_ignore_ascii_case("bearer") && !token.is_empty()).then_some(token)
}

/// Subject of a client's certificate.
#[derive(Default)]
struct Subject {
    names: Vec<String>,
    groups: Vec<String>,
}

fn subject(peer: &PeerInfo) -> Subject {
    let Some(leaf) = peer.certs.first() else { return Subject::default() };
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(leaf) else {
        return Subject::default();
    };
    let subject = certificate.subject();
    let groups = subject.iter_organization().filter_map(|group| group.as_str().ok());
    let names = subject.iter_common_name().filter_map(|name| name.as_str().ok());
    Subject {
        names: names.map(str::to_owned).collect(),
        groups: groups.map(str::to_owned).collect(),
    }
}

impl Subject {
    /// Whether the client is the API server or an administrator.
    fn is_trusted(&self) -> bool {
        self.groups.iter().any(|group| group == ADMIN_GROUP)
            || self.names.iter().any(|name| name == API_SERVER_USER)
    }

    /// Name of the node, if the client is one.
    fn node(&self) -> Option<&str> {
        let is_node = self.groups.iter().any(|group| group == NODES_GROUP);
        self.names.iter().filter(|_| is_node).find_map(|name| name.strip_prefix(NODE_USER_PREFIX))
    }

    /// The user of the certificate; `None` without one.
    fn user(&self) -> Option<User> {
        let name = self.names.first()?;
        let groups = self.groups.iter().map(String::as_str).chain(["system:authenticated"]);
        Some(json!({"username": name, "groups": groups.collect::<Vec<&str>>()}))
    }
}

/// Results of reviews with their expiry times, by a hash of the key: tokens are not kept.
struct Cache<V>(quick_cache::sync::Cache<[u8; 32], (Instant, V)>);

impl<V: Clone> Default for Cache<V> {
    fn default() -> Self {
        Self(quick_cache::sync::Cache::new(CACHE_CAPACITY))
    }
}

impl<V: Clone> Cache<V> {
    fn get(&self, key: &str) -> Option<V> {
        let (expires_at, value) = self.0.get(&<[u8; 32]>::from(Sha256::digest(key)))?;
        (expires_at > Instant::now()).then_some(value)
    }

    fn insert(&self, key: &str, value: V, ttl: Duration) {
        self.0.insert(Sha256::digest(key).into(), (Instant::now() + ttl, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_trait::async_trait;
    use bytes::Bytes;
    use client::Transport;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn paths_belong_to_subresources_of_the_node() {
        let of = |path: &str| {
            let path: Vec<String> = path.split('/').map(str::to_owned).collect();
            subresources(&path).join(" ")
        };
        assert_eq!(of("metrics/resource"), "metrics");
        assert_eq!(of("stats/summary"), "stats");
        assert_eq!(of("healthz/ping"), "healthz proxy");
        assert_eq!(of("pods"), "pods proxy");
        assert_eq!(of("exec/ns/pod/container"), "proxy");
        assert_eq!(of("metricsx"), "proxy");
    }

    #[tokio::test(start_paused = true)]
    async fn results_expire_and_their_number_is_limited() {
        let cache: Cache<bool> = Cache::default();
        cache.insert("a", true, Duration::from_secs(1));
        assert_eq!(cache.get("a"), Some(true));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(cache.get("a"), None);
        for key in 0..=CACHE_CAPACITY {
            cache.insert(&key.to_string(), false, Duration::from_secs(1));
        }
        assert!(cache.0.len() <= CACHE_CAPACITY);
    }

    /// Reviews the token `good` as user `bob`, and allows it to `get` `nodes/metrics`. Counts the reviews.
    #[derive(Default)]
    struct Reviews(AtomicUsize);

    #[async_trait]
    impl Transport for Reviews {
        async fn send(
            &self,
            request: http::Request<Bytes>,
        ) -> Result<Response<Body>, client::Error> {
            self.0.fetch_add(1, Ordering::Relaxed);
            let review: Value = serde_json::from_slice(request.body()).unwrap();
            let spec = &review["spec"];
            let status = if review["kind"] == "TokenReview" {
                json!({"authenticated": spec["token"] == "good",
                    "user": {"username": "bob", "groups": ["system:authenticated"]}})
            } else {
                let attributes = &spec["resourceAttributes"];
                let expected = json!({"verb": "get", "version": "v1", "resource": "nodes",
                    "subresource": "metrics", "name": "n1"});
                json!({"allowed": spec["user"] == "bob" && *attributes == expected})
            };
            Ok(Response::new(stdx::serve::full(json!({"status": status}).to_string())))
        }

        fn is_local(&self) -> bool {
            true
        }
    }

    /// Status of the response to `GET` of a path, or the sender if the request is allowed.
    async fn get(access: &Access, path: &str, token: Option<&str>) -> Result<Peer, u16> {
        let mut request = http::Request::get(path);
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = Request::new(request.body(()).unwrap());
        let checked = access.check(&PeerInfo::default(), &request).await;
        checked.map_err(|response| response.status().as_u16())
    }

    #[tokio::test(start_paused = true)]
    async fn tokens_are_reviewed_once_per_interval() {
        let reviews = Arc::new(Reviews::default());
        let client = client::Client::local(reviews.clone(), "test");
        let access = Access::new(client, "n1", ServerAccess::default());
        let count = || reviews.0.swap(0, Ordering::Relaxed);
        assert_eq!(get(&access, "/metrics/resource", Some("good")).await, Ok(Peer::Other));
        assert_eq!(count(), 2, "a TokenReview and a SubjectAccessReview");
        assert_eq!(get(&access, "/metrics/cadvisor", Some("good")).await, Ok(Peer::Other));
        assert_eq!(count(), 0, "cached");
        assert_eq!(get(&access, "/stats/summary", Some("good")).await, Err(403));
        assert_eq!(get(&access, "/metrics", Some("bad")).await, Err(401));
        assert_eq!(get(&access, "/metrics", None).await, Err(401));
        count();
        tokio::time::advance(Duration::from_secs(121)).await;
        assert_eq!(get(&access, "/metrics/resource", Some("good")).await, Ok(Peer::Other));
        assert_eq!(count(), 1, "the SubjectAccessReview is cached for longer");
    }

    #[tokio::test]
    async fn anonymous_users_are_authorized_if_they_are_enabled() {
        let client = client::Client::local(Arc::new(Reviews::default()), "test");
        let config = ServerAccess { anonymous_auth: true, ..ServerAccess::default() };
        let access = Access::new(client, "n1", config);
        assert_eq!(get(&access, "/metrics", None).await, Err(403));
        assert_eq!(get(&access, "/metrics", Some("bad")).await, Err(401));
    }
}
