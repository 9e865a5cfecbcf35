//! Signs approved certificate requests for Kubernetes' built-in signers.
//!
//! A request that violates the rules of its signer gets the condition Failed and is never signed.
//! Without an authority in the settings nothing is signed.

use super::{condition, is_issued, node_recovery, signers, with_condition};
use crate::{
    controller::{Controller, Mode},
    ctx::{Action, Ctx, Key},
    error::Error,
    watch::Watch,
};
use api::node_certificates::{NODE_URI, SERVICE_PROXY};
use k8s_openapi::{ByteString, api::certificates::v1::CertificateSigningRequest};
use std::{sync::Arc, time::Duration};
use stdx::csr::{Request, Usage};

/// Minimum lifetime of a certificate.
const MIN_LIFETIME: Duration = Duration::from_secs(600);
/// Maximum lifetime of a recovery certificate. The authority expires earlier, and the certificate with it.
const RECOVERY_LIFETIME: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

pub(crate) const DEF: Controller = Controller {
    name: "certificatesigningrequest-signing-controller",
    component: "certificatesigningrequest-signing-controller",
    account: Some("certificate-controller"),
    mode: Mode::Reconciler { watch, reconcile: |ctx, key| Box::pin(reconcile(ctx, key)) },
};

fn watch(watch: &mut Watch<'_>) {
    watch.primary::<CertificateSigningRequest>();
}

/// Lifetime of a certificate: as requested, at most `max`.
fn lifetime(requested: Option<i32>, max: Duration) -> Duration {
    let requested = requested.and_then(|seconds| u64::try_from(seconds).ok());
    let requested = requested.map(Duration::from_secs);
    requested.map_or(max, |requested| requested.max(MIN_LIFETIME).min(max))
}

/// Names the requesting node in a certificate of the service proxy, so that deleting the Node revokes it.
fn bind_to_node(request: &mut Request, requester: &str) {
    if request.common_name == SERVICE_PROXY
        && let Some(node) = requester.strip_prefix(signers::NODE)
    {
        request.uris.insert(0, format!("{NODE_URI}{node}"));
    }
}

async fn reconcile(ctx: Arc<Ctx>, key: Key) -> Result<Action, Error> {
    let Some(object) = ctx.cache::<CertificateSigningRequest>().get("", &key.name) else {
        return Ok(Action::AwaitChange);
    };
    let Some(authority) = &ctx.config.signing else { return Ok(Action::AwaitChange) };
    let spec = &object.spec;
    let is_pending = condition(&object, "Approved").is_some()
        && condition(&object, "Denied").is_none()
        && condition(&object, "Failed").is_none()
        && !is_issued(&object);
    if !is_pending || !signers::is_builtin(&spec.signer_name) {
        return Ok(Action::AwaitChange);
    }
    let pem = String::from_utf8_lossy(&spec.request.0);
    let usages = spec.usages.clone().unwrap_or_default();
    let rejection = match Request::parse(&pem) {
        Err(error) => stdx::chain(&error),
        Ok(mut request) => match signers::rejection(&spec.signer_name, &request, &usages) {
            Some(text) => text,
            None => {
                bind_to_node(&mut request, spec.username.as_deref().unwrap_or_default());
                let granted: Vec<Usage> =
                    usages.iter().filter_map(|name| signers::usage(name)).collect();
                let max = match node_recovery::requested_for(&request) {
                    Some(_) => RECOVERY_LIFETIME,
                    None => ctx.config.signing_duration,
                };
                let lifetime = lifetime(spec.expiration_seconds, max);
                let signed = request.sign(authority.get(), &granted, lifetime);
                let signed = signed.map_err(|error| Error::State(stdx::chain(&error)))?;
                let mut object = CertificateSigningRequest::clone(&object);
                let certificate = ByteString(signed.into_bytes());
                object.status.get_or_insert_default().certificate = Some(certificate);
                ctx.update_status(&key, &object).await?;
                return Ok(Action::AwaitChange);
            }
        },
    };
    let failed =
        with_condition(&object, ("Failed", "SignerValidationFailure", &rejection), ctx.now());
    ctx.update_status(&key, &failed).await?;
    Ok(Action::AwaitChange)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::{Config, Signing},
        testing::{Api, object},
    };
    use serde_json::json;
    use stdx::Shutdown;

    #[test]
    fn lifetimes_are_between_ten_minutes_and_the_maximum() {
        let year = Config::default().signing_duration;
        assert_eq!(lifetime(None, year), year);
        assert_eq!(lifetime(Some(3600), year), Duration::from_secs(3600));
        assert_eq!(lifetime(Some(1), year), MIN_LIFETIME);
        assert_eq!(lifetime(Some(i32::MAX), year), year);
        assert_eq!(lifetime(Some(3600), Duration::from_secs(30)), Duration::from_secs(30));
    }

    #[tokio::test(start_paused = true)]
    async fn a_certificate_may_name_several_organizations() {
        let api = Api::default();
        let path = "/apis/certificates.k8s.io/v1/certificatesigningrequests/jbeda";
        let mut request: CertificateSigningRequest = object(json!({"metadata": {"name": "jbeda"},
            "spec": {"signerName": signers::CLIENT, "usages": ["client auth"], "request": ""},
            "status": {"conditions": [{"type": "Approved", "status": "True"}]}}));
        request.spec.request = ByteString(JBEDA.into());
        api.put(path, serde_json::to_value(&request).expect("JSON"));
        let authority = stdx::pki::Authority::create("authority").expect("an authority");
        let config = Config { signing: Some(Signing::new(authority)), ..Config::default() };
        let ctx = api.ctx(&DEF, config, &Shutdown::new());
        ctx.cache::<CertificateSigningRequest>().synced().await;
        reconcile(ctx, Key::new("", "jbeda")).await.expect("no error");
        let signed = api.get(path).expect("the request")["status"].clone();
        assert_eq!(signed["conditions"].as_array().map(Vec::len), Some(1), "{signed}");
        assert!(signed["certificate"].is_string(), "{signed}");
    }

    #[test]
    fn the_certificate_of_a_service_proxy_names_the_node_that_requested_it() {
        let mut request = Request::parse(JBEDA).expect("a request");
        bind_to_node(&mut request, "system:node:n1");
        request.common_name = SERVICE_PROXY.into();
        bind_to_node(&mut request, "admin");
        bind_to_node(&mut request, "system:node:n2");
        assert_eq!(request.uris, ["trireme://nodes/n2"]);
    }

    /// Created by `openssl req -new -subj /CN=jbeda/O=app1/O=app2`.
    const JBEDA: &str = "-----BEGIN CERTIFICATE REQUEST-----\n\
        MIHqMIGQAgEAMC4xDjAMBgNVBAMMBWpiZWRhMQ0wCwYDVQQKDARhcHAxMQ0wCwYD\n\
        VQQKDARhcHAyMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE1jVybn9MW8v+gYtD\n\
        p/jReEFWPC9CC6ZKBhKYOXdPUJmYIGVcM6c+JobSJm7GGl6nE9ic82a7iS6K0y1w\n\
        gXxB4aAAMAoGCCqGSM49BAMCA0kAMEYCIQC6qcILPKg/KPkqi4Bc1xiwep81vPFd\n\
        jsGF5hzuOSXknQIhAI3WfqzSSKcQVwW+fpDeJ/iL0A1gpSV0tkjYi0jkCQYL\n\
        -----END CERTIFICATE REQUEST-----\n";
}
