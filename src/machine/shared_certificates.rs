//! Distributes the keys of the certificate authorities to new masters, like `kubeadm init --upload-certs`: a Secret
//! in `kube-system`, encrypted with a key that only the join string contains, readable only with the token of that
//! string, and deleted with the token.

use anyhow::{Context, Result, bail};
use api::bootstrap_token::Token;
use base64::{Engine, engine::general_purpose::STANDARD};
use client::Client;
use http::Method;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::{collections::BTreeMap, path::Path};

use super::pki::{SHARED_FILES, write_shared};

/// Path of the Secrets.
const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
/// Path of Roles and RoleBindings.
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/kube-system";

/// Certificate authorities and their keys.
#[derive(Serialize, Deserialize)]
pub(super) struct SharedCertificates {
    /// Content of each shared file, by name.
    files: BTreeMap<String, String>,
}

impl SharedCertificates {
    /// Reads the files of this master.
    pub(super) fn read(pki: &Path) -> Result<Self> {
        let file = |name: &str| {
            let path = pki.join(name);
            let text = std::fs::read_to_string(&path);
            let text = text.with_context(|| format!("reading {}", path.display()))?;
            Ok((name.to_owned(), text))
        };
        Ok(Self { files: SHARED_FILES.iter().copied().map(file).collect::<Result<_>>()? })
    }

    /// Writes the files on a new master.
    pub(super) fn write(&self, pki: &Path) -> Result<()> {
        for name in SHARED_FILES.into_iter().filter(|name| name.ends_with(".key")) {
            let path = pki.join(name);
            if std::fs::read_to_string(&path).is_ok_and(|own| Some(&own) != self.files.get(name)) {
                bail!(
                    "{} is not this cluster's key: move {} elsewhere first",
                    path.display(),
                    pki.display()
                );
            }
        }
        for name in SHARED_FILES {
            let text =
                self.files.get(name).with_context(|| format!("{name} is missing in the Secret"))?;
            write_shared(pki, name, text.as_bytes())?;
        }
        Ok(())
    }

    /// Stores the encrypted files for a bootstrap token, whose Secret must exist; returns the encryption key.
    pub(super) async fn publish(&self, client: &Client, token: &Token) -> Result<String> {
        let key: [u8; 32] = rand::random();
        let (id, name) = (&token.id, secret_name(token));
        let token = format!("{SECRETS}/{}", token.secret_name());
        let token = client.request(Method::GET, &token, None).await.context("reading the token")?;
        let owner = json!([{"apiVersion": "v1", "kind": "Secret",
            "name": token["metadata"]["name"], "uid": token["metadata"]["uid"]}]);
        let data = json!({"authorities": STANDARD.encode(seal(&key, &serde_json::to_vec(self)?)?)});
        let rules = json!([{"apiGroups": [""], "resources": ["secrets"], "resourceNames": [name],
            "verbs": ["get"]}]);
        let role = json!({"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": name});
        let subjects = json!([{"apiGroup": "rbac.authorization.k8s.io", "kind": "User",
            "name": format!("system:bootstrap:{id}")}]);
        for (collection, mut object) in [
            (SECRETS.to_owned(), json!({"data": data})),
            (format!("{RBAC}/roles"), json!({"rules": rules})),
            (format!("{RBAC}/rolebindings"), json!({"roleRef": role, "subjects": subjects})),
        ] {
            object["metadata"] = json!({"name": name, "ownerReferences": owner});
            let created = client.request(Method::POST, &collection, Some(&object)).await;
            created.context("storing the certificate authorities for new masters")?;
        }
        Ok(STANDARD.encode(key))
    }

    /// Fetches and decrypts the files stored for this token.
    pub(super) async fn fetch(client: &Client, token: &Token, key: &str) -> Result<Self> {
        let path = format!("{SECRETS}/{}", secret_name(token));
        let secret: Value = client
            .request(Method::GET, &path, None)
            .await
            .context("fetching the certificate authorities")?;
        let sealed = secret["data"]["authorities"].as_str().unwrap_or_default();
        let opened = open(&STANDARD.decode(key)?, STANDARD.decode(sealed)?)?;
        Ok(serde_json::from_slice(&opened)?)
    }
}

fn secret_name(token: &Token) -> String {
    format!("trireme-masters-{}", token.id)
}

fn cipher(key: &[u8]) -> Result<LessSafeKey> {
    match UnboundKey::new(&AES_256_GCM, key) {
        Ok(key) => Ok(LessSafeKey::new(key)),
        Err(_) => bail!("invalid encryption key in the join string"),
    }
}

/// Encrypts with AES-256-GCM; the nonce is prepended.
fn seal(key: &[u8], text: &[u8]) -> Result<Vec<u8>> {
    let nonce: [u8; NONCE_LEN] = rand::random();
    let mut sealed = text.to_vec();
    let done = cipher(key)?.seal_in_place_append_tag(
        Nonce::assume_unique_for_key(nonce),
        Aad::empty(),
        &mut sealed,
    );
    done.ok().context("encryption failed")?;
    Ok([&nonce[..], &sealed].concat())
}

fn open(key: &[u8], mut sealed: Vec<u8>) -> Result<Vec<u8>> {
    let failed =
        "decrypting the certificate authorities failed: this join string is for another cluster";
    let nonce = sealed.get(..NONCE_LEN).context(failed)?;
    let nonce = Nonce::try_assume_unique_for_key(nonce).ok().context(failed)?;
    let opened = cipher(key)?.open_within(nonce, Aad::empty(), &mut sealed, NONCE_LEN..);
    Ok(opened.ok().context(failed)?.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_encryption_key_decrypts() {
        let sealed = seal(&[1; 32], b"secret").expect("sealed");
        assert_eq!(open(&[1; 32], sealed.clone()).expect("opened"), b"secret");
        assert!(open(&[2; 32], sealed).is_err());
        assert!(open(&[1; 32], vec![0; 5]).is_err());
    }
}
