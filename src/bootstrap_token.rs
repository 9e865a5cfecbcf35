//! Generates bootstrap tokens and stores them as Secrets.

use anyhow::{Context, Result, bail};
use api::bootstrap_token::{AUTHENTICATION, Record, SIGNING, Token};
use client::Client;
use http::Method;
use jiff::{SignedDuration, Timestamp};
use std::time::Duration;

/// Group of joining nodes, which is bound to the roles for TLS bootstrapping.
pub(crate) const NODE_GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";

/// Path of the Secrets.
pub(crate) const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";

/// Alphabet of token IDs and secrets.
const ALPHABET: &[u8] = b"abcdefghijklmnopqrstuvwxyz0123456789";

/// Generates a random token.
pub(crate) fn generate() -> Token {
    let part = |length: usize| -> String {
        (0..length).map(|_| char::from(ALPHABET[rand::random_range(0..ALPHABET.len())])).collect()
    };
    Token { id: part(6), secret: part(16) }
}

/// Record of a token with all usages. A zero `ttl` never expires.
pub(crate) fn record(token: Token, ttl: Duration, groups: &[String]) -> Record {
    let ttl = SignedDuration::try_from(ttl).ok().filter(|ttl| !ttl.is_zero());
    Record {
        token,
        description: String::new(),
        expiration: ttl.and_then(|ttl| Timestamp::now().checked_add(ttl).ok()),
        usages: vec![SIGNING.to_owned(), AUTHENTICATION.to_owned()],
        extra_groups: groups.to_vec(),
    }
}

/// Creates the Secret of a token.
pub(crate) async fn create(client: &Client, record: &Record) -> Result<()> {
    let secret = record.to_secret()?;
    match client.request(Method::POST, SECRETS, Some(&secret)).await {
        Err(error) if error.is_already_exists() => {
            bail!("a token with ID {:?} already exists", record.token.id)
        }
        created => created.map(drop).context("creating the token"),
    }
}
