//! Keys and certificates of `podCertificate` projections.
//!
//! A task for each projection generates a key, creates a PodCertificateRequest, waits for the
//! signer, and repeats that at the time that the signer names. Each result wakes the Pod's worker.
//! A denied or failed request is final. A restarted agent requests new certificates; the Pod keeps
//! its files until they are issued.

use super::cluster_trust_bundle;
use crate::ctx::Ctx;
use crate::pod::handle::PodHandle;
use crate::pod::spec;
use client::Client;
use jiff::Timestamp;
use k8s_openapi::ByteString;
use k8s_openapi::api::certificates::v1::{PodCertificateRequest, PodCertificateRequestSpec};
use k8s_openapi::api::core::v1::{Node, Pod, PodCertificateProjection, ServiceAccount};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rsa::pkcs8::EncodePrivateKey;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use stdx::backoff::Backoff;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Delays between reads of a pending request, and between failed attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));
/// Shortest time until a renewal, in case the clocks of signer and node differ.
const MIN_AGE: Duration = Duration::from_secs(10);

/// Private key and certificate chain, as PEM.
#[derive(Clone)]
struct Credentials {
    key: String,
    chain: String,
}

/// Latest credentials of a projection, or the reason why there are none.
type Latest = Result<Credentials, String>;

/// The certificates of one Pod. Dropping them ends their renewal.
#[derive(Default)]
pub(crate) struct PodCertificates {
    /// By volume and index of the source.
    latest: HashMap<(String, usize), watch::Receiver<Latest>>,
    tasks: JoinSet<()>,
}

impl PodCertificates {
    /// Returns paths and contents of a projection's files; the first call starts its task.
    pub(super) fn files(
        &mut self,
        ctx: &Ctx,
        (handle, pod): (&Arc<PodHandle>, &Pod),
        (volume, index): (&str, usize),
        projection: &PodCertificateProjection,
    ) -> Result<Vec<(String, String)>, String> {
        let latest = self.latest.entry((volume.to_owned(), index)).or_insert_with(|| {
            let (latest, receiver) =
                watch::channel(Err("credential bundle is not issued yet".into()));
            let renewal = Renewal {
                client: ctx.client.clone(),
                node: ctx.config.name.clone(),
                account: spec::service_account(pod),
                pod: handle.clone(),
                projection: projection.clone(),
                latest,
            };
            self.tasks.spawn(renewal.run());
            receiver
        });
        let Credentials { key, chain } = latest.borrow().clone()?;
        let files = [
            (&projection.credential_bundle_path, format!("{key}{chain}")),
            (&projection.key_path, key),
            (&projection.certificate_chain_path, chain),
        ];
        let files = files.into_iter().filter_map(|(path, text)| Some((path.clone()?, text)));
        Ok(files.filter(|(path, _)| !path.is_empty()).collect())
    }
}

/// Task of one projection.
struct Renewal {
    client: Client,
    node: String,
    account: String,
    pod: Arc<PodHandle>,
    projection: PodCertificateProjection,
    latest: watch::Sender<Latest>,
}

/// Certificate chain and the time to renew it, or the reason of a final failure.
type Decision = Result<(String, Timestamp), String>;

impl Renewal {
    async fn run(self) {
        loop {
            match self.renew().await {
                Ok(delay) => tokio::time::sleep(delay.max(MIN_AGE)).await,
                Err(reason) => return self.publish(Err(reason)),
            }
        }
    }

    fn publish(&self, latest: Latest) {
        self.latest.send_modify(|value| *value = latest);
        self.pod.objects_changed();
    }

    /// Publishes new credentials; returns the time until their renewal. An error is final.
    async fn renew(&self) -> Result<Duration, String> {
        let key_type = self.projection.key_type.clone();
        let generated = tokio::task::spawn_blocking(move || generate(&key_type)).await;
        let (key, proof) = generated
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(|error| format!("while generating keypair: {error}"))?;
        let mut backoff = BACKOFF;
        let mut failures =
            stdx::FailureLog::new(format!("certificate request of pod {}", self.pod.id));
        let (chain, renew_at) = loop {
            let error = match self.request(&proof).await {
                Ok(decision) => break decision?,
                Err(error) => stdx::chain(&error),
            };
            failures.failed(&error);
            if self.latest.borrow().is_err() {
                self.publish(Err(format!("credential bundle is not issued yet: {error}")));
            }
            tokio::time::sleep(backoff.next_delay()).await;
        };
        failures.succeeded();
        self.publish(Ok(Credentials { key, chain }));
        Ok(Duration::try_from(renew_at.duration_since(Timestamp::now())).unwrap_or_default())
    }

    /// Creates a request and waits for the signer.
    async fn request(&self, proof: &[u8]) -> Result<Decision, client::Error> {
        let mut request = self.create(proof).await?;
        let name = request.metadata.name.clone().unwrap_or_default();
        let mut backoff = BACKOFF;
        loop {
            if let Some(decision) = decision(&request) {
                return Ok(decision);
            }
            tokio::time::sleep(backoff.next_delay()).await;
            request = self.client.get(&self.pod.id.namespace, &name).await?;
        }
    }

    async fn create(&self, proof: &[u8]) -> Result<PodCertificateRequest, client::Error> {
        let pod = &self.pod.id;
        let node: Node = self.client.get("", &self.node).await?;
        let account: ServiceAccount = self.client.get(&pod.namespace, &self.account).await?;
        let metadata = ObjectMeta {
            namespace: Some(pod.namespace.clone()),
            generate_name: Some("req-".into()),
            owner_references: Some(vec![OwnerReference {
                api_version: "v1".into(),
                kind: "Pod".into(),
                name: pod.name.clone(),
                uid: pod.uid.clone(),
                ..OwnerReference::default()
            }]),
            ..ObjectMeta::default()
        };
        let spec = PodCertificateRequestSpec {
            max_expiration_seconds: self.projection.max_expiration_seconds,
            node_name: self.node.clone(),
            node_uid: node.metadata.uid.unwrap_or_default(),
            pod_name: pod.name.clone(),
            pod_uid: pod.uid.clone(),
            service_account_name: self.account.clone(),
            service_account_uid: account.metadata.uid.unwrap_or_default(),
            signer_name: self.projection.signer_name.clone(),
            stub_pkc_s10_request: ByteString(proof.to_vec()),
            unverified_user_annotations: self.projection.user_annotations.clone(),
        };
        self.client.create(&PodCertificateRequest { metadata, spec, status: None }).await
    }
}

/// The signer's decision; `None` while the request is pending.
fn decision(request: &PodCertificateRequest) -> Option<Decision> {
    let status = request.status.as_ref()?;
    let condition = status.conditions.as_ref()?.first()?;
    if condition.type_ != "Issued" {
        return Some(Err(format!(
            "PodCertificateRequest was permanently {}: reason={:?} message={:?}",
            condition.type_.to_lowercase(),
            condition.reason,
            condition.message
        )));
    }
    let chain = cluster_trust_bundle::certificates(status.certificate_chain.as_ref()?).collect();
    Some(Ok((chain, status.begin_refresh_at.as_ref()?.0)))
}

/// Generates a private key (PEM), and an empty PKCS#10 request (DER) that proves its possession.
fn generate(key_type: &str) -> Result<(String, Vec<u8>), Box<dyn std::error::Error + Send + Sync>> {
    let rsa = |bits| rsa::RsaPrivateKey::new(&mut rsa::rand_core::OsRng, bits);
    let key = match key_type {
        "ED25519" => {
            // ring would write version 2 of PKCS#8, which OpenSSL 3.0 can't read.
            let key =
                ed25519_dalek::pkcs8::KeypairBytes { secret_key: rand::random(), public_key: None };
            KeyPair::try_from(key.to_pkcs8_der()?.as_bytes())?
        }
        "ECDSAP256" => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        "ECDSAP384" => KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384)?,
        "RSA3072" => KeyPair::try_from(rsa(3072)?.to_pkcs8_der()?.as_bytes())?,
        "RSA4096" => KeyPair::try_from(rsa(4096)?.to_pkcs8_der()?.as_bytes())?,
        _ => return Err(format!("this node does not support keyType {key_type}").into()),
    };
    let mut request = CertificateParams::default();
    request.distinguished_name = DistinguishedName::new();
    Ok((key.serialize_pem(), request.serialize_request(&key)?.der().to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::api::Api;
    use rcgen::{CertificateSigningRequestParams, PublicKeyData};
    use serde_json::{from_value, json};

    #[tokio::test(start_paused = true)]
    async fn a_certificate_is_renewed_with_a_new_key() {
        const REQUESTS: &str = "podcertificaterequests";
        let api = Api::new();
        let named = json!({"metadata": {"namespace": "ns", "name": "a"}});
        api.put("nodes", json!({"metadata": {"name": "a"}}));
        api.put("serviceaccounts", named.clone());
        let (latest, mut received) = watch::channel(Err(String::new()));
        let renewal = Renewal {
            client: api.client(),
            node: "a".into(),
            account: "a".into(),
            pod: PodHandle::new(Arc::new(from_value(named).unwrap())),
            projection: from_value(json!({"keyType": "ED25519"})).unwrap(),
            latest,
        };
        tokio::spawn(renewal.run());
        let pending = |api: &Api| api.list(REQUESTS).into_iter().find(|r| r["status"].is_null());
        let mut keys = Vec::new();
        for name in ["first", "second"] {
            let chain = stdx::pki::Authority::create(name).unwrap().cert_pem().to_owned();
            let mut request = api.until(pending).await;
            let now = Timestamp::now().to_string();
            request["status"] = json!({"certificateChain": chain, "beginRefreshAt": now,
                "conditions": [{"type": "Issued", "lastTransitionTime": now}]});
            api.put(REQUESTS, request);
            received.changed().await.unwrap();
            let credentials = received.borrow().clone().unwrap();
            assert_eq!(credentials.chain, chain);
            keys.push(credentials.key);
        }
        assert_ne!(keys[0], keys[1]);
    }

    #[test]
    fn the_request_is_signed_with_the_generated_key() {
        // RSA keys take minutes without optimisation.
        for key_type in ["ED25519", "ECDSAP256", "ECDSAP384"] {
            let (key, proof) = generate(key_type).unwrap();
            let request = CertificateSigningRequestParams::from_der(&proof.into()).unwrap();
            let key = KeyPair::from_pem(&key).unwrap();
            assert_eq!(request.public_key.der_bytes(), key.der_bytes());
        }
    }
}
