//! Authentication by client certificate: common name, organizations, and a unique id.
//!
//! Certificates that are [bound to a Node](node_certificates) are valid only while it exists.

use api::node_certificates;
use async_trait::async_trait;
use rustls_pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use std::sync::LazyLock;
use std::time::Duration;
use stdx::metrics::{Histogram, histogram};
use stdx::tls::ClientVerifier;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::authenticator::AuthenticationError::Invalid;
use super::authenticator::{
    AuthenticationError, Authenticator, CREDENTIAL_ID, Credentials, Reviewed,
};
use crate::document;
use crate::identity::UserInfo;
use crate::storage::{self, keys};

/// Kubernetes' object identifier of a user's unique id in the subject.
const UID: &str = "1.3.6.1.4.1.57683.2";
/// Reads of a missing Node: the service proxy starts while the agent registers it.
const NODE_ATTEMPTS: usize = 20;
const NODE_RETRY_DELAY: Duration = Duration::from_millis(50);

static EXPIRATION: LazyLock<Histogram> = LazyLock::new(|| {
    let hours =
        [0.0, 0.5, 1.0, 2.0, 6.0, 12.0, 24.0, 48.0, 96.0, 168.0, 720.0, 2160.0, 4320.0, 8640.0];
    let help = "Remaining lifetime of the certificates that authenticate requests.";
    histogram(
        "apiserver_client_certificate_expiration_seconds",
        help,
        &hours.map(|hours| hours * 3600.0),
    )
});

/// Authenticator for certificates of the client CA. The TLS handshake accepts any certificate.
pub(crate) struct ClientCertificates {
    verifier: ClientVerifier,
    storage: storage::Shared,
}

impl ClientCertificates {
    /// Authenticates with the certificates that the verifier accepts.
    pub(crate) fn new(verifier: ClientVerifier, storage: storage::Shared) -> Self {
        Self { verifier, storage }
    }

    /// Rejects a certificate whose Node was deleted, or replaced if there is a uid.
    async fn check_node(&self, name: &str, uid: Option<&str>) -> Result<(), AuthenticationError> {
        let key = keys::object(&keys::folder("", "nodes"), "", name);
        let is_bound = |node: &storage::Item| {
            let real = || document::text_at(&node.value, "metadata.uid");
            uid.is_none_or(|uid| real().is_ok_and(|real| real == uid))
        };
        for attempt in 1..=NODE_ATTEMPTS {
            let got = match attempt {
                NODE_ATTEMPTS => self.storage.get_latest(&key).await,
                _ => self.storage.get_local(&key).await,
            };
            if got?.item.as_ref().is_some_and(is_bound) {
                return Ok(());
            }
            tokio::time::sleep(NODE_RETRY_DELAY).await;
        }
        Err(Invalid(format!("the certificate was revoked by the deletion of node {name:?}")))
    }
}

#[async_trait]
impl Authenticator for ClientCertificates {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        let Some(certificate) = credentials.certificates.first() else { return Ok(None) };
        self.verifier.verify(credentials.certificates).map_err(|error| error.to_string())?;
        let Some(user) = user(certificate)? else { return Ok(None) };
        if let Some((node, uid)) = node_certificates::recovered_node(&user.name) {
            Box::pin(self.check_node(node, Some(uid))).await?;
        } else if user.name == node_certificates::SERVICE_PROXY
            && let Some(node) = named_node(certificate)
        {
            Box::pin(self.check_node(&node, None)).await?;
        }
        Ok(credentials.accept(user))
    }
}

/// Node in the subject alternative names.
fn named_node(certificate: &CertificateDer<'static>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let names = parsed.subject_alternative_name().ok()??;
    names.value.general_names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => uri.strip_prefix(node_certificates::NODE_URI).map(str::to_owned),
        _ => None,
    })
}

/// User of a verified certificate; `None` without a common name.
fn user(certificate: &CertificateDer<'static>) -> Result<Option<UserInfo>, String> {
    let parsed = X509Certificate::from_der(certificate);
    let (_, parsed) = parsed.map_err(|error| format!("x509: {error}"))?;
    EXPIRATION.observe(
        (parsed.validity().not_after.timestamp() - jiff::Timestamp::now().as_second()) as f64,
    );
    let subject = parsed.subject();
    let name = subject.iter_common_name().last().and_then(|name| name.as_str().ok());
    let Some(name) = name.filter(|name| !name.is_empty()) else { return Ok(None) };
    let groups = subject.iter_organization().filter_map(|group| group.as_str().ok());
    let uids: Vec<&str> = subject
        .iter_attributes()
        .filter(|attribute| attribute.attr_type().to_id_string() == UID)
        .map(|attribute| attribute.as_str().map_err(|_| "unable to parse UID into a string"))
        .collect::<Result<_, _>>()?;
    let uid = match uids[..] {
        [] => "",
        [""] => return Err("UID cannot be an empty string".to_owned()),
        [uid] => uid,
        _ => return Err(format!("expected 1 UID, but found multiple: [{}]", uids.join(" "))),
    };
    let print = hex::encode(Sha256::digest(certificate));
    let mut user = UserInfo {
        name: name.to_owned(),
        uid: uid.to_owned(),
        groups: groups.map(str::to_owned).collect(),
        ..UserInfo::default()
    };
    user.extra.insert(CREDENTIAL_ID.to_owned(), vec![format!("X509SHA256={print}")]);
    Ok(Some(user))
}
