//! Requests certificates from the API server with a CertificateSigningRequest.

use anyhow::{Context, Result};
use base64::{Engine, engine::general_purpose::STANDARD};
use client::Client;
use http::Method;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use stdx::pki::{CertSpec, Issued};
use tokio::time::Instant;

/// Path of the CertificateSigningRequests.
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// Time to wait for a certificate: the request may need manual approval.
const APPROVAL_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// Range of the polling interval, which grows exponentially.
const POLL_INTERVALS: std::ops::Range<Duration> = Duration::from_millis(10)..Duration::from_secs(2);

/// Purpose of a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    /// Client certificate of the agent.
    Agent,
    /// Serving certificate of the agent.
    Server,
    /// Another client certificate: for the service proxy, or for recovery.
    User,
}

impl Purpose {
    fn signer(self) -> &'static str {
        match self {
            Self::Agent => "kubernetes.io/kube-apiserver-client-kubelet",
            Self::Server => "kubernetes.io/kubelet-serving",
            Self::User => "kubernetes.io/kube-apiserver-client",
        }
    }

    fn usages(self) -> [&'static str; 2] {
        match self {
            Self::Agent | Self::User => ["digital signature", "client auth"],
            Self::Server => ["digital signature", "server auth"],
        }
    }
}

/// A rejection that a retry can't change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Rejected {
    /// The API server rejected the credentials.
    #[error(
        "the API server does not accept the credentials of {0}: a bootstrap token may have expired; create a \
         new one with trireme token create"
    )]
    Credentials(String),
    /// The request was denied, or the signer failed it.
    #[error("certificate request {name} was denied: {reason}")]
    Request {
        /// Name of the CertificateSigningRequest.
        name: String,
        /// Message of the condition.
        reason: String,
    },
}

/// The request was neither approved nor denied in time, or not signed.
#[derive(Debug, thiserror::Error)]
#[error(
    "certificate request {0} is still pending; see kubectl get csr, and kubectl certificate approve {0}"
)]
pub(super) struct Pending(String);

/// Requests a certificate with the credentials of a kubeconfig.
pub(super) async fn issue(kubeconfig: &Path, purpose: Purpose, spec: &CertSpec) -> Result<Issued> {
    let shown = kubeconfig.display().to_string();
    let client =
        Client::from_kubeconfig(kubeconfig).with_context(|| format!("kubeconfig {shown}"))?;
    let client = client.with_user_agent("trireme-node");
    let (request, key_pem) = stdx::csr::create(spec)?;
    let body = json!({"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": {"generateName": "csr-"},
        "spec": {"request": STANDARD.encode(request), "signerName": purpose.signer(),
            "usages": purpose.usages()}});
    let created = client.request(Method::POST, REQUESTS, Some(&body)).await;
    let created = match created {
        Err(error) if error.code() == 401 => return Err(Rejected::Credentials(shown).into()),
        created => created.context("creating a certificate request")?,
    };
    let name = created["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let cert_pem = wait(&client, &name).await?;
    Ok(Issued { cert_pem, key_pem })
}

/// Waits for the certificate of a request.
async fn wait(client: &Client, name: &str) -> Result<String> {
    let (end, mut pause) = (Instant::now() + APPROVAL_TIMEOUT, POLL_INTERVALS.start);
    loop {
        let path = format!("{REQUESTS}/{name}");
        let request = client.request(Method::GET, &path, None).await;
        if let Some(certificate) = response(&request.context("reading the certificate request")?)? {
            return Ok(certificate);
        }
        if Instant::now() >= end {
            return Err(Pending(name.to_owned()).into());
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 3 / 2).min(POLL_INTERVALS.end);
    }
}

/// The certificate of a request, if already issued; fails if the request was denied.
fn response(request: &Value) -> Result<Option<String>> {
    let status = &request["status"];
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    if let Some(condition) =
        conditions.find(|one| one["type"] == "Denied" || one["type"] == "Failed")
    {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let name = text(&request["metadata"]["name"]);
        return Err(Rejected::Request { name, reason: text(&condition["message"]) }.into());
    }
    let Some(certificate) = status["certificate"].as_str() else { return Ok(None) };
    let pem = STANDARD.decode(certificate).context("the certificate is not valid base64")?;
    Ok(Some(String::from_utf8(pem).context("the certificate is not valid PEM")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issued_request_has_a_certificate_and_a_denied_one_fails() {
        let request = |status: Value| json!({"metadata": {"name": "csr-1"}, "status": status});
        assert_eq!(response(&request(json!({}))).expect("no refusal"), None);
        let issued = request(json!({"certificate": STANDARD.encode("PEM"),
            "conditions": [{"type": "Approved"}]}));
        assert_eq!(response(&issued).expect("no refusal").as_deref(), Some("PEM"));
        let denied = json!({"conditions": [{"type": "Denied", "message": "not here"}]});
        let error = response(&request(denied)).expect_err("a refusal");
        assert_eq!(error.to_string(), "certificate request csr-1 was denied: not here");
    }
}
