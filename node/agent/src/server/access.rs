//! Authentication and authorization of the server's clients, as in the kubelet.
//!
//! Clients present a certificate of the cluster's CA or a bearer token, which a TokenReview
//! authenticates. A SubjectAccessReview then decides whether the user may access the subresource of
//! this Node that belongs to the path, such as `nodes/metrics`. Results of reviews are cached; errors
//! are not. The API server and administrators need no review.

use client::reviews::{self, Reviewer, User};
use http::{Method, Response};
use serde_json::json;
use stdx::serve::{Body, PeerInfo};

use super::request::{Request, plain};
use crate::config::ServerAccess;

const ADMIN_GROUP: &str = "system:masters";
/// Common name of the API server's client certificate. It has authorized the user's request.
const API_SERVER_USER: &str = "kube-apiserver-kubelet-client";
const NODES_GROUP: &str = "system:nodes";
const NODE_USER_PREFIX: &str = "system:node:";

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

pub(crate) struct Access {
    node_name: String,
    reviewer: Reviewer,
}

impl Access {
    pub(crate) fn new(client: client::Client, node_name: &str, config: ServerAccess) -> Self {
        let ServerAccess {
            anonymous_auth,
            token_cache_ttl,
            authorized_cache_ttl,
            unauthorized_cache_ttl,
        } = config;
        let config = reviews::Config {
            anonymous_auth,
            token_cache_ttl,
            authorized_cache_ttl,
            unauthorized_cache_ttl,
        };
        Self { node_name: node_name.to_owned(), reviewer: Reviewer::new(client, config) }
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
            None => self
                .reviewer
                .user(&request.headers)
                .await
                .ok_or_else(|| plain(401, "Unauthorized"))?,
        };
        self.authorize(&user, verb(&request.method), subresources(&request.path)).await?;
        Ok(Peer::Other)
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
            let access = json!({"resourceAttributes": {"verb": verb, "version": "v1", "resource": "nodes",
                "subresource": subresource, "name": self.node_name}});
            match self.reviewer.is_allowed(user, access).await {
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
        Some(reviews::certified(self.names.first()?, &self.groups))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_trait::async_trait;
    use bytes::Bytes;
    use client::Transport;
    use http::header;
    use serde_json::Value;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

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
