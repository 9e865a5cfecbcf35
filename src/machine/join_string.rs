//! Format of join strings, which contain everything a machine needs to join: URLs of the API servers, the hash of
//! their certificate authority, a bootstrap token, the role and the expiry.

pub(crate) mod create;

use anyhow::{Context, Result, bail};
use api::bootstrap_token::Token;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};

/// Prefix of every join string; the digit is the version of the format.
const PREFIX: &str = "trireme1.";
/// Error for a join string that can't be decoded.
const INCOMPLETE: &str = "the join string is incomplete: copy all of it";

/// Role of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    /// A master, which also runs Pods unless told otherwise.
    Server,
    Node,
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Server => "master",
            Self::Node => "node",
        })
    }
}

/// Decoded join string.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JoinString {
    /// URLs of the API servers.
    #[serde(rename = "s")]
    pub servers: Vec<String>,
    /// URLs that outlive those masters: the virtual address, a DNS name, a load balancer.
    #[serde(rename = "a", default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<String>,
    /// SHA-256 of the authority's public key, hexadecimal, as in kubeadm's `--discovery-token-ca-cert-hash`.
    #[serde(rename = "h")]
    pub ca_hash: String,
    /// Bootstrap token: `ID.SECRET`.
    #[serde(rename = "t")]
    pub token: String,
    /// Role of the joining machine.
    #[serde(rename = "r")]
    pub role: Role,
    /// Expiry of the token as a Unix timestamp in seconds; 0 is never.
    #[serde(rename = "e")]
    pub expires: i64,
    /// Encryption key of the authorities' keys; masters only.
    #[serde(rename = "k", default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl std::fmt::Display for JoinString {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let text = serde_json::to_vec(self).map_err(|_| std::fmt::Error)?;
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(text))
    }
}

impl std::str::FromStr for JoinString {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        // Mail programs and terminals wrap long lines.
        let text: String = text.split_whitespace().collect();
        let Some(code) = text.strip_prefix(PREFIX) else {
            bail!(
                "a join string begins with {PREFIX}: copy the full output of `trireme token create --print-join-command`"
            );
        };
        let bytes = URL_SAFE_NO_PAD.decode(code.trim_end_matches('=')).context(INCOMPLETE)?;
        serde_json::from_slice(&bytes).context(INCOMPLETE)
    }
}

impl JoinString {
    /// The parsed token.
    pub(crate) fn bootstrap_token(&self) -> Result<Token> {
        self.token.parse().ok().context(INCOMPLETE)
    }

    /// Fails if the token has expired.
    pub(crate) fn check(&self) -> Result<()> {
        let end = jiff::Timestamp::from_second(self.expires).unwrap_or_default();
        if self.expires != 0 && end < jiff::Timestamp::now() {
            bail!(
                "the join string expired at {end}: create a new one on a master with `trireme token create --print-join-command`"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> JoinString {
        JoinString {
            servers: vec!["https://192.0.2.1:6443".to_owned()],
            endpoints: vec!["https://api.example.test:6443".to_owned()],
            ca_hash: "00ff".to_owned(),
            token: "abcdef.0123456789abcdef".to_owned(),
            role: Role::Server,
            expires: 1,
            key: Some("k".to_owned()),
        }
    }

    #[test]
    fn a_join_string_may_be_wrapped() {
        let text = example().to_string();
        let broken = format!(" {}\n {}\r\n", &text[..30], &text[30..]);
        assert_eq!(broken.parse::<JoinString>().expect("the same"), example());
    }

    #[test]
    fn invalid_strings_are_rejected_with_a_reason() {
        let text = example().to_string();
        let error = |text: &str| text.parse::<JoinString>().expect_err("refused").to_string();
        assert!(error("abc").contains("begins with trireme1."));
        assert!(error(&text[..40]).contains("incomplete"));
        let expired = example().check().expect_err("long ago").to_string();
        assert!(expired.contains("expired at 1970-01-01T00:00:01Z"), "{expired}");
    }
}
