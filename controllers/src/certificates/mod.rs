//! Certificate signing requests: approval, signing, and deletion of old ones.

pub(crate) mod csr_approving;
pub(crate) mod csr_cleaner;
pub(crate) mod csr_signing;
pub(crate) mod kube_apiserver_serving_clustertrustbundle_publisher;
pub mod node_recovery;
pub(crate) mod pod_certificate_request_cleaner;
pub mod serving_names;
mod signers;

use k8s_openapi::api::certificates::v1::{
    CertificateSigningRequest, CertificateSigningRequestCondition,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use stdx::csr::Request;

/// The condition of a type if its status is `True`.
pub(crate) fn condition<'a>(
    request: &'a CertificateSigningRequest,
    type_: &str,
) -> Option<&'a CertificateSigningRequestCondition> {
    let conditions = request.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|one| one.type_ == type_ && one.status == "True")
}

pub(crate) fn with_condition(
    request: &CertificateSigningRequest,
    (type_, reason, message): (&str, &str, &str),
    now: jiff::Timestamp,
) -> CertificateSigningRequest {
    let mut request = request.clone();
    let status = request.status.get_or_insert_default();
    status.conditions.get_or_insert_default().push(CertificateSigningRequestCondition {
        type_: type_.into(),
        status: "True".into(),
        reason: Some(reason.into()),
        message: Some(message.into()),
        last_update_time: Some(Time(now)),
        last_transition_time: Some(Time(now)),
    });
    request
}

pub(crate) fn is_issued(request: &CertificateSigningRequest) -> bool {
    let certificate = request.status.as_ref().and_then(|status| status.certificate.as_ref());
    certificate.is_some_and(|certificate| !certificate.0.is_empty())
}

/// Whether a request has subject alternative names of any type.
fn has_alternative_names(request: &Request) -> bool {
    let Request { dns_names, ips, emails, uris, .. } = request;
    !(dns_names.is_empty() && ips.is_empty() && emails.is_empty() && uris.is_empty())
}
