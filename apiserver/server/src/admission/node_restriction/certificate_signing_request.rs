//! Rules for CertificateSigningRequests: a node requests the certificates of node agents only in its own name.

use serde_json::Value;

use crate::admission::Review;
use crate::admission::certificate_subject_restriction::Subject;
use crate::fields;
use crate::identity::NODE_PREFIX;

const CLIENT: &str = "kubernetes.io/kube-apiserver-client-kubelet";
const SERVING: &str = "kubernetes.io/kubelet-serving";

/// Checks a write of a node agent.
pub(super) fn check(review: &Review<'_>, node: &str, object: Option<&Value>) -> Result<(), String> {
    match created(review, object) {
        Some((request, CLIENT | SERVING)) => check_name(request, node),
        _ => Ok(()),
    }
}

/// Checks a write with a node's recovery certificate, which is good only for that node's client certificate.
pub(super) fn check_recovery(
    review: &Review<'_>,
    node: &str,
    object: Option<&Value>,
) -> Result<(), String> {
    match created(review, object) {
        Some((request, CLIENT)) => check_name(request, node),
        Some(_) => Err(format!("a recovery certificate can only create a CSR for signer {CLIENT}")),
        None => Ok(()),
    }
}

/// The new request with its signer; `None` for other writes.
fn created<'a>(review: &Review<'_>, object: Option<&'a Value>) -> Option<(&'a Value, &'a str)> {
    let request =
        object.filter(|_| review.creates("certificates.k8s.io", "certificatesigningrequests"))?;
    Some((request, fields::text(request, "/spec/signerName")))
}

fn check_name(request: &Value, node: &str) -> Result<(), String> {
    let unreadable = "unable to parse csr: PEM block type must be CERTIFICATE REQUEST";
    let subject = Subject::of(request).ok_or(unreadable)?;
    if subject.common_name.strip_prefix(NODE_PREFIX) == Some(node) {
        return Ok(());
    }
    Err(format!("can only create a node CSR with CN={NODE_PREFIX}{node}"))
}
