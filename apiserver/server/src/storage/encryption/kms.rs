//! Key management service plugin, version 2: a gRPC server on a Unix socket that holds the key encryption key.
//!
//! This server makes a random *seed*, has the plugin encrypt it, and derives an AES-GCM key from it for each value. So
//! writes need no call of the plugin, and reads only need one for a seed that they haven't seen. A new seed is made
//! when the plugin reports another key.
//!
//! If the plugin fails, writes go on with the present seed for [`SEED_TTL`], and then fail: a key that was revoked must
//! not encrypt for ever.

use hkdf::Hkdf;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use prost::Message;
use quick_cache::sync::Cache;
use sha2::Sha256;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::time::Instant;
use tonic::transport::{Channel, Endpoint};

use self::proto::key_management_service_client::KeyManagementServiceClient;
use self::proto::{DecryptRequest, EncryptRequest, EncryptedDekSourceType, EncryptedObject};
use super::gcm::{open_gcm, seal_gcm};

/// Messages, client and server, generated from `protos/kms.proto`.
#[allow(clippy::all, clippy::pedantic, unreachable_pub, dead_code, reason = "generated")]
pub(crate) mod proto {
    tonic::include_proto!("v2");
}

/// Interval of status requests.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Interval of status requests while the plugin fails.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Time for which a seed encrypts after the last successful status request.
const SEED_TTL: Duration = Duration::from_secs(180);
/// Time for which the result of a health check is repeated: of a successful one, and of a failed one.
const CHECK_TTL: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(3)];
const SEED_SIZE: usize = 32;
/// Random bytes before a ciphertext, from which its key is derived.
const INFO_SIZE: usize = 32;
/// Maximum size of key ids and encrypted seeds.
const MAX_SIZE: usize = 1024;
/// Decrypted seeds in memory: one per key and restart of an API server.
const MAX_SEEDS: usize = 10_000;

pub(super) struct Kms {
    name: String,
    prefix: Vec<u8>,
    client: KeyManagementServiceClient<Channel>,
    timeout: Duration,
    /// Seed that encrypts; `None` until the plugin has responded.
    current: Mutex<Option<Current>>,
    /// Held while the plugin is asked for its status.
    refreshing: tokio::sync::Mutex<()>,
    /// Result of the last health check.
    checked: Mutex<Option<(Instant, Result<(), String>)>>,
    /// Decrypted seeds and keys by their encrypted form.
    seeds: Cache<Vec<u8>, Arc<[u8]>>,
}

#[derive(Clone)]
struct Current {
    /// Encrypted form, without data.
    envelope: EncryptedObject,
    seed: Arc<[u8]>,
    expires: Instant,
}

impl Kms {
    /// Connects at the first call, and polls the plugin until this is dropped.
    pub(super) fn new(name: &str, socket: PathBuf, timeout: Duration) -> Arc<Self> {
        let connect = tower::service_fn(move |_: http::Uri| {
            let socket = socket.clone();
            async move { UnixStream::connect(socket).await.map(TokioIo::new) }
        });
        let channel =
            Endpoint::from_static("http://localhost").connect_with_connector_lazy(connect);
        let kms = Arc::new(Self {
            name: name.to_owned(),
            prefix: format!("k8s:enc:kms:v2:{name}:").into_bytes(),
            client: KeyManagementServiceClient::new(channel),
            timeout,
            current: Mutex::default(),
            refreshing: tokio::sync::Mutex::default(),
            checked: Mutex::default(),
            seeds: Cache::new(MAX_SEEDS),
        });
        stdx::task::spawn("kms-plugin", poll(Arc::downgrade(&kms), name.to_owned()));
        kms
    }

    pub(super) fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// Waits for the response of the plugin.
    async fn call<T>(
        &self,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, String> {
        match tokio::time::timeout(self.timeout, call).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(format!("{:?}: {}", status.code(), status.message())),
            Err(_) => Err("timeout".to_owned()),
        }
    }

    /// Asks for the plugin's status and renews the seed if its key has changed.
    async fn refresh(&self) -> Result<(), String> {
        let expires = Instant::now() + SEED_TTL;
        let mut client = self.client.clone();
        let status = self.call(client.status(proto::StatusRequest {})).await;
        let status = status.map_err(|error| format!("status: {error}"))?;
        if status.healthz != "ok" {
            return Err(format!("got unexpected healthz status: {}", status.healthz));
        }
        if !matches!(status.version.as_str(), "v2" | "v2beta1") {
            return Err(format!("expected KMSv2 API version v2, got {}", status.version));
        }
        check_size("keyID", status.key_id.len())?;
        let is_same = |current: &&mut Current| current.envelope.key_id == status.key_id;
        if let Some(current) = self.current.lock().as_mut().filter(is_same) {
            current.expires = expires;
            return Ok(());
        }
        let seed: [u8; SEED_SIZE] = rand::random();
        let uid = uuid::Uuid::new_v4().to_string();
        let request = EncryptRequest { plaintext: seed.to_vec(), uid };
        let encrypted = self.call(client.encrypt(request)).await;
        let encrypted =
            encrypted.map_err(|error| format!("failed to encrypt DEK, error: {error}"))?;
        check_size("encrypted DEK source", encrypted.ciphertext.len())?;
        if encrypted.key_id != status.key_id {
            return Err(
                "the plugin has encrypted with another key than its status names".to_owned()
            );
        }
        let envelope = EncryptedObject {
            encrypted_data: Vec::new(),
            key_id: encrypted.key_id,
            encrypted_dek_source: encrypted.ciphertext,
            annotations: encrypted.annotations,
            encrypted_dek_source_type: EncryptedDekSourceType::HkdfSha256XnonceAesGcmSeed.into(),
        };
        let seed = Arc::<[u8]>::from(seed);
        self.seeds.insert(envelope.encode_to_vec(), seed.clone());
        *self.current.lock() = Some(Current { envelope, seed, expires });
        Ok(())
    }

    /// Health check: asks for the plugin's status, but not at every call.
    pub(super) async fn check(&self) -> Result<(), String> {
        let _alone = self.refreshing.lock().await;
        if let Some((at, result)) = &*self.checked.lock()
            && at.elapsed() < CHECK_TTL[usize::from(result.is_err())]
        {
            return result.clone();
        }
        let result = self.refresh().await.map_err(|error| {
            let name = &self.name;
            format!("failed to perform status section of the healthz check for KMS Provider {name}, error: {error}")
        });
        *self.checked.lock() = Some((Instant::now(), result.clone()));
        result
    }

    /// Seed for a write.
    async fn current(&self) -> Result<Current, String> {
        let valid = || self.current.lock().clone().filter(|one| one.expires > Instant::now());
        if let Some(current) = valid() {
            return Ok(current);
        }
        let _alone = self.refreshing.lock().await;
        if let Some(current) = valid() {
            return Ok(current);
        }
        self.refresh().await?;
        valid().ok_or_else(|| "the KMS plugin has no key".to_owned())
    }

    pub(super) async fn seal(&self, place: &[u8], value: &[u8]) -> Result<Vec<u8>, String> {
        let Current { mut envelope, seed, .. } = self.current().await?;
        let info: [u8; INFO_SIZE] = rand::random();
        let sealed = seal_gcm(&derived(&seed, &info)?, value, place);
        envelope.encrypted_data = [&info[..], &sealed].concat();
        let mut stored = self.prefix.clone();
        envelope.encode(&mut stored).map_err(|error| error.to_string())?;
        Ok(stored)
    }

    /// Decrypts the value after the prefix. Also returns whether another key would encrypt it now.
    pub(super) async fn open(&self, place: &[u8], value: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let mut envelope = EncryptedObject::decode(value).map_err(|error| error.to_string())?;
        let data = std::mem::take(&mut envelope.encrypted_data);
        let seed = self.decrypted(&envelope).await?;
        let value = match envelope.encrypted_dek_source_type() {
            EncryptedDekSourceType::AesGcmKey => open_gcm(&seed, &data, place)?,
            EncryptedDekSourceType::HkdfSha256XnonceAesGcmSeed => {
                let (info, data) = data
                    .split_at_checked(INFO_SIZE)
                    .ok_or("the stored data was shorter than the required size")?;
                open_gcm(&derived(&seed, info)?, data, place)?
            }
        };
        let current = self.current.lock();
        let is_stale = current.as_ref().is_some_and(|current| {
            let now = &current.envelope;
            now.key_id != envelope.key_id
                || now.encrypted_dek_source_type != envelope.encrypted_dek_source_type
        });
        Ok((value, is_stale))
    }

    /// Seed or key of a value, from memory or the plugin.
    async fn decrypted(&self, envelope: &EncryptedObject) -> Result<Arc<[u8]>, String> {
        let encrypted = envelope.encode_to_vec();
        if let Some(seed) = self.seeds.get(&encrypted) {
            return Ok(seed);
        }
        let request = DecryptRequest {
            ciphertext: envelope.encrypted_dek_source.clone(),
            uid: uuid::Uuid::new_v4().to_string(),
            key_id: envelope.key_id.clone(),
            annotations: envelope.annotations.clone(),
        };
        let response = self.call(self.client.clone().decrypt(request)).await;
        let response =
            response.map_err(|error| format!("failed to decrypt DEK, error: {error}"))?;
        let seed = Arc::<[u8]>::from(response.plaintext);
        self.seeds.insert(encrypted, seed.clone());
        Ok(seed)
    }
}

fn check_size(name: &str, size: usize) -> Result<(), String> {
    match size {
        0 => Err(format!("{name} is empty")),
        size if size > MAX_SIZE => {
            Err(format!("{name} is {size} bytes, which exceeds the max size of {MAX_SIZE}"))
        }
        _ => Ok(()),
    }
}

/// Derives the key of one value: HKDF without its extraction step, because the seed is random.
fn derived(seed: &[u8], info: &[u8]) -> Result<[u8; 32], String> {
    let mut key = [0; 32];
    let hkdf = Hkdf::<Sha256>::from_prk(seed);
    let hkdf =
        hkdf.map_err(|_| format!("invalid seed length {} used for key generation", seed.len()))?;
    hkdf.expand(info, &mut key).map_err(|error| error.to_string())?;
    Ok(key)
}

/// Polls the plugin while it is in use.
async fn poll(kms: Weak<Kms>, name: String) {
    let mut failures = stdx::FailureLog::new(format!("health check of KMS plugin {name}"));
    loop {
        let delay = {
            let Some(kms) = kms.upgrade() else { return };
            let _alone = kms.refreshing.lock().await;
            match kms.refresh().await {
                Ok(()) => {
                    failures.succeeded();
                    POLL_INTERVAL
                }
                Err(error) => {
                    failures.failed(error);
                    RETRY_INTERVAL
                }
            }
        };
        tokio::time::sleep(delay).await;
    }
}
