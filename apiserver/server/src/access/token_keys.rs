//! Keys of ServiceAccount tokens: one that signs, and all that verify. A PEM file can contain several private and public
//! keys and certificates.

use base64::{Engine, engine::general_purpose::STANDARD};
use jsonwebtoken::jwk::{Jwk, ThumbprintHash};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey};
use std::fmt::Write;
use std::path::Path;
use x509_parser::pem::Pem;

use crate::error::Error;

/// Key that verifies tokens.
pub(crate) struct Key {
    pub id: String,
    pub algorithm: Algorithm,
    pub decoding: DecodingKey,
    pub jwk: Jwk,
}

/// Loads the EC or RSA private key that signs tokens.
pub(crate) fn signing_key(path: &Path) -> Result<(EncodingKey, Key), Error> {
    private_key(&read(path)?).map_err(|why| bad(path, why))
}

/// Loads all keys of a file; private keys verify too.
pub(crate) fn verifying_keys(path: &Path) -> Result<Vec<Key>, Error> {
    let bytes = read(path)?;
    let mut keys = Vec::new();
    for block in Pem::iter_from_buffer(&bytes) {
        let block = block.map_err(|error| bad(path, error.to_string()))?;
        let key = match block.label.as_str() {
            "CERTIFICATE" => block
                .parse_x509()
                .map_err(|error| error.to_string())
                .and_then(|found| public_key(&pem("PUBLIC KEY", found.public_key().raw))),
            label if label.ends_with("PRIVATE KEY") => {
                private_key(&pem(label, &block.contents)).map(|(_, key)| key)
            }
            label if label.ends_with("PUBLIC KEY") => public_key(&pem(label, &block.contents)),
            _ => continue,
        };
        keys.push(key.map_err(|why| bad(path, why))?);
    }
    match keys.is_empty() {
        true => Err(bad(path, "data does not contain any valid RSA or ECDSA public keys".into())),
        false => Ok(keys),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(path).map_err(|error| bad(path, error.to_string()))
}

fn bad(path: &Path, why: String) -> Error {
    Error::Key { path: path.display().to_string(), why }
}

/// Encodes a block as PEM.
fn pem(label: &str, der: &[u8]) -> Vec<u8> {
    let mut text = format!("-----BEGIN {label}-----\n");
    for line in STANDARD.encode(der).as_bytes().chunks(64) {
        writeln!(text, "{}", String::from_utf8_lossy(line)).expect("writing to a String");
    }
    writeln!(text, "-----END {label}-----").expect("writing to a String");
    text.into_bytes()
}

/// Reads an EC or RSA private key and derives its public key.
fn private_key(pem: &[u8]) -> Result<(EncodingKey, Key), String> {
    let (encoding, algorithm) = match EncodingKey::from_ec_pem(pem) {
        Ok(key) => (key, Algorithm::ES256),
        Err(_) => {
            let key = EncodingKey::from_rsa_pem(pem);
            (key.map_err(|error| error.to_string())?, Algorithm::RS256)
        }
    };
    let jwk = Jwk::from_encoding_key(&encoding, algorithm).map_err(|error| error.to_string())?;
    Ok((encoding, key(jwk, algorithm)?))
}

fn public_key(pem: &[u8]) -> Result<Key, String> {
    let (decoding, algorithm) = match DecodingKey::from_ec_pem(pem) {
        Ok(key) => (key, Algorithm::ES256),
        Err(_) => {
            let key = DecodingKey::from_rsa_pem(pem);
            (key.map_err(|error| error.to_string())?, Algorithm::RS256)
        }
    };
    let jwk = Jwk::from_decoding_key(&decoding, Some(algorithm));
    key(jwk.map_err(|error| error.to_string())?, algorithm)
}

fn key(jwk: Jwk, algorithm: Algorithm) -> Result<Key, String> {
    let decoding = DecodingKey::from_jwk(&jwk).map_err(|error| error.to_string())?;
    let id = jwk.thumbprint(ThumbprintHash::SHA256).map_err(|error| error.to_string())?;
    Ok(Key { id, algorithm, decoding, jwk })
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::pki::{Authority, CertSpec, signing_key};

    #[test]
    fn a_file_can_contain_certificates_and_private_keys() {
        let authority = Authority::create("authority").expect("an authority");
        let issued = authority.issue(&CertSpec::default()).expect("a certificate");
        let (other, _) = signing_key().expect("a key");
        let folder = tempfile::tempdir().expect("a directory");
        let path = folder.path().join("keys.pem");
        let text = format!("{}{other}", issued.cert_pem);
        std::fs::write(&path, text).expect("written");
        let keys = verifying_keys(&path).expect("keys");
        assert_eq!(keys.len(), 2);
        let (_, own) = private_key(issued.key_pem.as_bytes()).expect("a private key");
        assert_eq!(keys[0].id, own.id, "the certificate's key");
        std::fs::write(&path, "nothing").expect("written");
        assert!(verifying_keys(&path).is_err());
    }
}
