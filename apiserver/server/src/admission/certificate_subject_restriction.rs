//! Rejects requests for client certificates of the group `system:masters`.

use api::status::Status;
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::{AttributeTypeAndValue, FromDer};

use super::{Plugin, Review};
use crate::fields;

/// Signer of client certificates that this server accepts.
const SIGNER: &str = "kubernetes.io/kube-apiserver-client";
const MASTERS: &str = "system:masters";

pub(super) struct CertificateSubjectRestriction;

#[async_trait]
impl Plugin for CertificateSubjectRestriction {
    fn handles(&self, review: &Review<'_>) -> bool {
        review.creates("certificates.k8s.io", "certificatesigningrequests")
    }

    async fn validate(&self, review: &Review<'_>, object: Option<&Value>) -> Result<(), Status> {
        let Some(request) = object else { return Ok(()) };
        if fields::text(request, "/spec/signerName") != SIGNER {
            return Ok(());
        }
        let Some(subject) = Subject::of(request) else {
            return Err(review.forbidden(Some(request), "unable to parse CSR"));
        };
        if subject.organizations.iter().any(|group| group == MASTERS) {
            let why = format!("use of {SIGNER} signer with {MASTERS} group is not allowed");
            return Err(review.forbidden(Some(request), &why));
        }
        Ok(())
    }
}

/// Subject of a requested certificate.
pub(super) struct Subject {
    /// The last one, as in authentication.
    pub common_name: String,
    organizations: Vec<String>,
}

impl Subject {
    /// Reads the subject of a CertificateSigningRequest.
    pub(super) fn of(object: &Value) -> Option<Self> {
        let pem = STANDARD.decode(fields::text(object, "/spec/request")).ok()?;
        let (_, pem) = x509_parser::pem::parse_x509_pem(&pem).ok()?;
        let (_, request) = X509CertificationRequest::from_der(&pem.contents).ok()?;
        let subject = &request.certification_request_info.subject;
        let text = |name: &AttributeTypeAndValue<'_>| name.as_str().ok().map(str::to_owned);
        let common_name = subject.iter_common_name().last().and_then(text).unwrap_or_default();
        let organizations = subject.iter_organization().map(text).collect::<Option<_>>()?;
        Some(Self { common_name, organizations })
    }
}
