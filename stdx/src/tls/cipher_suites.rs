//! Selection of cipher suites by Go's names.

use super::Error;
use rustls::SupportedCipherSuite;

/// Suites of Go's `crypto/tls` that rustls lacks. Hardening guides list some of them beside supported ones.
const UNSUPPORTED: &[&str] = &[
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// Keeps the named suites; all if there are no names. A list without a suite of TLS 1.3 leaves that version as it is,
/// as in Go.
pub(super) fn restrict(
    suites: &mut Vec<SupportedCipherSuite>,
    names: &[String],
) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }
    let mut named = Vec::new();
    for name in names {
        match suites.iter().find(|suite| has_name(suite, name)) {
            Some(suite) => named.push(*suite),
            None if UNSUPPORTED.contains(&name.as_str()) => {
                tracing::warn!(name, "TLS cipher suite is not supported and will not be offered");
            }
            None => return Err(Error::CipherSuite(name.clone())),
        }
    }
    let keeps_tls13 = named.iter().all(|suite| suite.tls13().is_none());
    suites.retain(|suite| named.contains(suite) || (keeps_tls13 && suite.tls13().is_some()));
    Ok(())
}

fn has_name(suite: &SupportedCipherSuite, name: &str) -> bool {
    // The IANA names of TLS 1.3 suites lack the version that rustls adds. Go also takes ChaCha20 without the hash.
    let plain = |name: &str| name.replace("TLS13_", "TLS_").replace("POLY1305_SHA256", "POLY1305");
    plain(&format!("{:?}", suite.suite())) == plain(name)
}
