//! The front-proxy identity: the client certificate by which aggregated API servers recognize this one. They learn its
//! authority from a ConfigMap ([`authentication_trust`]).
//!
//! The authority lives in the store, where all replicas find it; each replica issues its own certificate from it.
//! `--proxy-client-cert-file` replaces both.

use api::fields;
use client::Client;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use stdx::Shutdown;
use stdx::pki::{Authority, CertSpec};
use tokio::sync::Notify;

use super::authentication_trust;
use crate::backend::Pool;
use crate::config::Config;
use crate::storage::{Compare, Error, Event, Item, Outcome, Shared, Txn, follow, keys};

/// Common name of the certificate, which is also the only one that aggregated servers accept.
const COMMON_NAME: &str = "front-proxy-client";
/// Key of the authority in the store.
const AUTHORITY: &str = "/trireme/front-proxy-ca";
/// Interval at which a new certificate is issued, far below its lifetime.
const ROTATION_INTERVAL: Duration = Duration::from_secs(30 * 24 * 3600);
/// Interval at which the ConfigMap is checked, in addition to its deletion.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the identity and what aggregated servers know of it up to date until shutdown.
pub(crate) async fn run(
    config: Arc<Config>,
    storage: Shared,
    backends: Arc<Pool>,
    client: Client,
    shutdown: Shutdown,
) {
    let deleted = Arc::new(Notify::new());
    let key =
        keys::object(&keys::folder("", "configmaps"), "kube-system", authentication_trust::NAME);
    let following =
        follow::follow(storage.clone(), key, Deletion(deleted.clone()), shutdown.clone());
    stdx::task::spawn("authentication-trust", following);
    let mut issued: Option<(Instant, String)> = None;
    let mut failures =
        stdx::FailureLog::new("renewal and publication of the front-proxy certificate");
    loop {
        let round = async {
            let authority = match issued.take() {
                Some(known) if known.0.elapsed() < ROTATION_INTERVAL => known,
                _ => (Instant::now(), renew(&config, &storage, &backends).await?),
            };
            let authority = &issued.insert(authority).1;
            let required = authentication_trust::required(&config, authority, COMMON_NAME)
                .map_err(|error| error.to_string())?;
            let published = authentication_trust::publish(&client, &required).await;
            match published {
                Ok(()) => Ok(CHECK_INTERVAL),
                // Usual at the start: the namespace is still missing, or another replica writes too.
                Err(error) if matches!(error.code(), 404 | 409) => Ok(RETRY_INTERVAL),
                Err(error) => Err(error.to_string()),
            }
        };
        let wait = match shutdown.guard(round).await {
            None => return,
            Some(Ok(wait)) => {
                failures.succeeded();
                wait
            }
            Some(Err(error)) => {
                failures.failed(error);
                RETRY_INTERVAL
            }
        };
        if shutdown.guard(tokio::time::timeout(wait, deleted.notified())).await.is_none() {
            return;
        }
    }
}

/// Notifies of the deletion of a key.
struct Deletion(Arc<Notify>);

impl follow::Follower for Deletion {
    fn replace(&self, _: Vec<Item>) {}

    fn change(&self, event: Event) {
        if event.value.is_none() {
            self.0.notify_one();
        }
    }
}

/// Issues a certificate and returns its authority as PEM, which is empty for a certificate of the configuration.
async fn renew(config: &Config, storage: &Shared, backends: &Pool) -> Result<String, String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let (identity, authority) = match (&config.proxy_client_cert, &config.proxy_client_key) {
        (Some(cert), Some(key)) => {
            let read = |path| std::fs::read(path).map_err(|error| error.to_string());
            ((read(cert)?, read(key)?), String::new())
        }
        _ => {
            let authority = authority(storage).await.map_err(|error| text(&error))?;
            let spec = CertSpec { cn: COMMON_NAME.to_owned(), client: true, ..CertSpec::default() };
            let issued = authority.issue(&spec).map_err(|error| text(&error))?;
            let identity = (issued.cert_pem.into_bytes(), issued.key_pem.into_bytes());
            (identity, authority.cert_pem().to_owned())
        }
    };
    backends.front_proxy.set(identity);
    Ok(authority)
}

/// The authority of all replicas; the first replica creates it.
async fn authority(storage: &Shared) -> Result<Authority, Error> {
    let unusable = |error: stdx::pki::Error| Error::Other(stdx::chain(&error));
    loop {
        if let Some(item) = storage.get_latest(&AUTHORITY.into()).await?.item {
            let stored: Value = serde_json::from_slice(&item.value).unwrap_or_default();
            let (cert, key) = (fields::text(&stored, "/cert"), fields::text(&stored, "/key"));
            return Authority::from_pem(cert, key).map_err(unusable);
        }
        let made = Authority::create("front-proxy-ca").map_err(unusable)?;
        let value = json!({"cert": made.cert_pem(), "key": made.key_pem()}).to_string();
        let txn = Txn {
            compares: vec![Compare::absent(AUTHORITY.into())],
            puts: vec![(AUTHORITY.into(), value.into(), 0)],
            deletes: Vec::new(),
        };
        if let Outcome::Committed(_) = storage.txn(txn).await? {
            return Ok(made);
        }
    }
}
