//! Delegated authentication and authorization.

use crate::resources::{GROUP, Query};
use api::{fields, status::Status};
use client::Client;
use http::{HeaderMap, Method, header};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::PathBuf};
use stdx::serve::PeerInfo;

pub(crate) struct Access {
    pub(crate) client: Client,
    /// Entries of the ConfigMap `extension-apiserver-authentication`.
    pub(crate) dir: PathBuf,
}

impl Access {
    /// The user that an API server names in headers, or that of a bearer token, as `UserInfo`.
    pub(crate) async fn authenticate(
        &self,
        peer: &PeerInfo,
        headers: &HeaderMap,
    ) -> Result<Value, Status> {
        let unauthorized = || Status::new(401, "Unauthorized", "Unauthorized");
        if self.is_front_proxy(peer) == Some(true) {
            return forwarded_user(headers).ok_or_else(unauthorized);
        }
        let token = headers.get(header::AUTHORIZATION);
        let token = token.and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let spec = json!({"token": token.ok_or_else(unauthorized)?});
        let mut status = self.review("authentication.k8s.io/v1/tokenreviews", spec).await?;
        (status["authenticated"] == true).then(|| status["user"].take()).ok_or_else(unauthorized)
    }

    /// Whether the certificate, which the handshake has verified, has an allowed name.
    fn is_front_proxy(&self, peer: &PeerInfo) -> Option<bool> {
        let (_, leaf) = x509_parser::parse_x509_certificate(peer.certs.first()?).ok()?;
        let name = leaf.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        let allowed = std::fs::read(self.dir.join("requestheader-allowed-names")).ok()?;
        let allowed: Vec<String> = serde_json::from_slice(&allowed).ok()?;
        Some(allowed.is_empty() || allowed.iter().any(|one| Some(one.as_str()) == name))
    }

    pub(crate) async fn authorize(&self, user: Value, query: &Query) -> Result<(), Status> {
        let verb = if query.name.is_some() { "get" } else { "list" };
        let name =
            query.name.as_deref().or(query.fields.exact("metadata.name")).unwrap_or_default();
        let plural = query.kind.plural();
        let spec = json!({"user": user["username"], "uid": user["uid"], "groups": user["groups"],
            "extra": user["extra"], "resourceAttributes": {"verb": verb, "group": GROUP,
                "version": query.version, "resource": plural, "namespace": query.namespace,
                "name": name}});
        let status = self.review("authorization.k8s.io/v1/subjectaccessreviews", spec).await?;
        if status["allowed"] == true {
            return Ok(());
        }
        let user = fields::text(&user, "username");
        let why = format!("User {user:?} cannot {verb} resource {plural:?} in API group {GROUP:?}");
        Err(Status::forbidden(GROUP, plural, name, &why))
    }

    async fn review(&self, resource: &str, spec: Value) -> Result<Value, Status> {
        let (path, body) = (format!("/apis/{resource}"), json!({"spec": spec}));
        match self.client.request(Method::POST, &path, Some(&body)).await {
            Ok(review) => Ok(review["status"].clone()),
            Err(error) => Err(Status::internal(&format!("{resource}: {}", stdx::chain(&error)))),
        }
    }
}

/// API servers always send these headers, whichever others they accept.
fn forwarded_user(headers: &HeaderMap) -> Option<Value> {
    let all = |name: &str| -> Vec<String> {
        let values = headers.get_all(name).iter();
        values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect()
    };
    let extra = headers.keys().filter_map(|name| {
        let key = name.as_str().strip_prefix("x-remote-extra-")?;
        Some((percent_encoding::percent_decode_str(key).decode_utf8_lossy(), all(name.as_str())))
    });
    let (name, extra) = (all("x-remote-user").pop()?, BTreeMap::from_iter(extra));
    Some(json!({"username": name, "uid": all("x-remote-uid").pop(), "extra": extra,
        "groups": all("x-remote-group")}))
}
