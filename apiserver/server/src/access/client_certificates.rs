//! Authentication by client certificate: common name, organizations, and a unique id.

use async_trait::async_trait;
use rustls_pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use stdx::tls::ClientVerifier;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::authenticator::{Authenticator, CREDENTIAL_ID, Credentials, Reviewed};
use crate::identity::UserInfo;

/// Kubernetes' object identifier of a user's unique id in the subject.
const UID: &str = "1.3.6.1.4.1.57683.2";

/// Authenticator for certificates of the client CA. The TLS handshake accepts any certificate.
pub(crate) struct ClientCertificates(ClientVerifier);

impl ClientCertificates {
    /// Authenticates with the certificates that the verifier accepts.
    pub(crate) fn new(verifier: ClientVerifier) -> Self {
        Self(verifier)
    }
}

#[async_trait]
impl Authenticator for ClientCertificates {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, String> {
        let Some(certificate) = credentials.certificates.first() else { return Ok(None) };
        self.0.verify(credentials.certificates).map_err(|error| error.to_string())?;
        Ok(user(certificate)?.and_then(|user| credentials.accept(user)))
    }
}

/// User of a verified certificate; `None` without a common name.
fn user(certificate: &CertificateDer<'static>) -> Result<Option<UserInfo>, String> {
    let parsed = X509Certificate::from_der(certificate);
    let (_, parsed) = parsed.map_err(|error| format!("x509: {error}"))?;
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
