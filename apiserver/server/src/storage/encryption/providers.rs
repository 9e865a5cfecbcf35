//! Providers of one resource: the formats of encrypted values.

use aes::{Aes128, Aes192, Aes256};
use aes_gcm::aead::{Aead, KeyInit};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockDecryptMut, BlockEncryptMut, KeyIvInit};
use crypto_secretbox::XSalsa20Poly1305;
use std::sync::Arc;

use super::gcm::{TOO_SHORT, open_gcm, seal_gcm};
use super::kms::Kms;

/// Start of all encrypted values.
const ENCRYPTED: &[u8] = b"k8s:enc:";
const BLOCK: usize = 16;
const SECRETBOX_NONCE: usize = 24;

/// Cipher with keys from the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cipher {
    AesCbc,
    AesGcm,
    Secretbox,
}

/// Named key.
#[derive(Clone)]
pub(super) struct Key {
    pub name: String,
    /// 16, 24 or 32 bytes; 32 for `Secretbox`.
    pub secret: Vec<u8>,
}

#[derive(Clone)]
pub(super) enum Provider {
    /// Plain text.
    Identity,
    Keys(Cipher, Arc<[Key]>),
    Kms(Arc<Kms>),
}

/// Decrypted value.
pub(super) struct Opened {
    /// `None` if the value was not encrypted.
    pub value: Option<Vec<u8>>,
    /// The value would be encrypted in another way now.
    pub is_stale: bool,
}

/// Providers in their order: the first one encrypts.
#[derive(Clone, Default)]
pub(super) struct Providers(pub Vec<Provider>);

impl Providers {
    /// Encrypts a value; `None` leaves it as it is.
    pub(super) async fn seal(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match self.0.first() {
            None | Some(Provider::Identity) => Ok(None),
            Some(Provider::Keys(cipher, keys)) => {
                let Some(first) = keys.first() else { return Err("no key".to_owned()) };
                let mut sealed = [cipher.prefix(), first.name.as_bytes(), b":"].concat();
                sealed.extend(cipher.seal(&first.secret, value, key));
                Ok(Some(sealed))
            }
            Some(Provider::Kms(kms)) => kms.seal(key, value).await.map(Some),
        }
    }

    /// Decrypts a value with the first provider that can.
    pub(super) async fn open(&self, key: &[u8], value: &[u8]) -> Result<Opened, String> {
        let mut errors = Vec::new();
        for (index, provider) in self.0.iter().enumerate() {
            let opened = match provider {
                // Encrypted values are for a provider after this one.
                Provider::Identity if value.starts_with(ENCRYPTED) => continue,
                Provider::Identity => return Ok(Opened { value: None, is_stale: index > 0 }),
                Provider::Keys(cipher, keys) => match value.strip_prefix(cipher.prefix()) {
                    Some(rest) => cipher.open_with(keys, rest, key),
                    None => continue,
                },
                Provider::Kms(kms) => match value.strip_prefix(kms.prefix()) {
                    Some(rest) => kms.open(key, rest).await,
                    None => continue,
                },
            };
            match opened {
                Ok((value, is_stale)) => {
                    return Ok(Opened { value: Some(value), is_stale: is_stale || index > 0 });
                }
                Err(error) => errors.push(error),
            }
        }
        Err(match &errors[..] {
            [] if self.0.is_empty() || matches!(self.0[..], [Provider::Identity]) => {
                "identity transformer tried to read encrypted data".to_owned()
            }
            [] => "no matching prefix found".to_owned(),
            [one] => one.clone(),
            several => format!("[{}]", several.join(", ")),
        })
    }
}

impl Cipher {
    fn prefix(self) -> &'static [u8] {
        match self {
            Self::AesCbc => b"k8s:enc:aescbc:v1:",
            Self::AesGcm => b"k8s:enc:aesgcm:v1:",
            Self::Secretbox => b"k8s:enc:secretbox:v1:",
        }
    }

    /// Decrypts with the key that the value names. Also returns whether that isn't the first key.
    fn open_with(
        self,
        keys: &[Key],
        value: &[u8],
        place: &[u8],
    ) -> Result<(Vec<u8>, bool), String> {
        let mut errors = Vec::new();
        for (index, key) in keys.iter().enumerate() {
            let rest =
                value.strip_prefix(key.name.as_bytes()).and_then(|rest| rest.strip_prefix(b":"));
            let Some(rest) = rest else { continue };
            match self.open(&key.secret, rest, place) {
                Ok(value) => return Ok((value, index > 0)),
                Err(error) => errors.push(error),
            }
        }
        let name = if self == Self::Secretbox { "Secretbox" } else { "AES" };
        Err(errors.first().map_or_else(
            || format!("no matching key was found for the provided {name} transformer"),
            |error| (*error).to_owned(),
        ))
    }

    fn seal(self, secret: &[u8], value: &[u8], place: &[u8]) -> Vec<u8> {
        match self {
            Self::AesCbc => {
                let iv: [u8; BLOCK] = rand::random();
                let sealed = match secret.len() {
                    16 => cbc_seal::<Aes128>(secret, &iv, value),
                    24 => cbc_seal::<Aes192>(secret, &iv, value),
                    _ => cbc_seal::<Aes256>(secret, &iv, value),
                };
                [&iv[..], &sealed].concat()
            }
            Self::AesGcm => seal_gcm(secret, value, place),
            Self::Secretbox => {
                let nonce: [u8; SECRETBOX_NONCE] = rand::random();
                let cipher =
                    XSalsa20Poly1305::new_from_slice(secret).expect("the length was checked");
                let sealed = cipher.encrypt(&nonce.into(), value).expect("values fit into memory");
                [&nonce[..], &sealed].concat()
            }
        }
    }

    fn open(self, secret: &[u8], value: &[u8], place: &[u8]) -> Result<Vec<u8>, &'static str> {
        match self {
            Self::AesCbc => {
                let (iv, value) = value.split_at_checked(BLOCK).ok_or(TOO_SHORT)?;
                if value.len() % BLOCK != 0 {
                    return Err("the stored data is not a multiple of the block size");
                }
                match secret.len() {
                    16 => cbc_open::<Aes128>(secret, iv, value),
                    24 => cbc_open::<Aes192>(secret, iv, value),
                    _ => cbc_open::<Aes256>(secret, iv, value),
                }
            }
            Self::AesGcm => open_gcm(secret, value, place),
            Self::Secretbox => {
                let (nonce, value) = value.split_at_checked(SECRETBOX_NONCE).ok_or(TOO_SHORT)?;
                let cipher =
                    XSalsa20Poly1305::new_from_slice(secret).expect("the length was checked");
                cipher
                    .decrypt(nonce.into(), value)
                    .map_err(|_| "secretbox: message authentication failed")
            }
        }
    }
}

fn cbc_seal<C>(secret: &[u8], iv: &[u8], value: &[u8]) -> Vec<u8>
where
    C: aes::cipher::BlockCipher + BlockEncryptMut + KeyInit,
{
    let cipher = cbc::Encryptor::<C>::new_from_slices(secret, iv).expect("the length was checked");
    cipher.encrypt_padded_vec_mut::<Pkcs7>(value)
}

fn cbc_open<C>(secret: &[u8], iv: &[u8], value: &[u8]) -> Result<Vec<u8>, &'static str>
where
    C: aes::cipher::BlockCipher + BlockDecryptMut + KeyInit,
{
    let cipher = cbc::Decryptor::<C>::new_from_slices(secret, iv).expect("the length was checked");
    cipher.decrypt_padded_vec_mut::<Pkcs7>(value).map_err(|_| "invalid padding on input")
}
