//! AES-GCM with a random nonce before the ciphertext.

use aes::{Aes128, Aes192, Aes256};
use aes_gcm::{
    AesGcm, Nonce,
    aead::{Aead, KeyInit, Payload, consts::U12},
};

const GCM_NONCE: usize = 12;

pub(super) const TOO_SHORT: &str = "the stored data was shorter than the required size";

/// Encrypts with AES-GCM: a random nonce, then the ciphertext with its tag.
pub(super) fn seal_gcm(secret: &[u8], value: &[u8], place: &[u8]) -> Vec<u8> {
    fn seal<C>(secret: &[u8], nonce: &Nonce<U12>, payload: Payload<'_, '_>) -> Vec<u8>
    where
        AesGcm<C, U12>: Aead + KeyInit + aes_gcm::aead::AeadCore<NonceSize = U12>,
    {
        let cipher = AesGcm::<C, U12>::new_from_slice(secret).expect("the length was checked");
        cipher.encrypt(nonce, payload).expect("values fit into memory")
    }
    let nonce: [u8; GCM_NONCE] = rand::random();
    let payload = Payload { msg: value, aad: place };
    let sealed = match secret.len() {
        16 => seal::<Aes128>(secret, &nonce.into(), payload),
        24 => seal::<Aes192>(secret, &nonce.into(), payload),
        _ => seal::<Aes256>(secret, &nonce.into(), payload),
    };
    [&nonce[..], &sealed].concat()
}

/// Decrypts the result of [`seal_gcm`].
pub(super) fn open_gcm(secret: &[u8], value: &[u8], place: &[u8]) -> Result<Vec<u8>, &'static str> {
    fn open<C>(secret: &[u8], nonce: &Nonce<U12>, payload: Payload<'_, '_>) -> Option<Vec<u8>>
    where
        AesGcm<C, U12>: Aead + KeyInit + aes_gcm::aead::AeadCore<NonceSize = U12>,
    {
        AesGcm::<C, U12>::new_from_slice(secret).ok()?.decrypt(nonce, payload).ok()
    }
    let (nonce, value) = value.split_at_checked(GCM_NONCE).ok_or(TOO_SHORT)?;
    let payload = Payload { msg: value, aad: place };
    let opened = match secret.len() {
        16 => open::<Aes128>(secret, nonce.into(), payload),
        24 => open::<Aes192>(secret, nonce.into(), payload),
        _ => open::<Aes256>(secret, nonce.into(), payload),
    };
    opened.ok_or("cipher: message authentication failed")
}
