//! The file with the bucket, its credentials and the encryption key. Names follow k3s's `--etcd-s3-*` flags.

use serde::Deserialize;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::encryption::Key;
use crate::error::{Error, Result, at};

const MAX_FILE_BYTES: u64 = 64 << 10;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Config {
    endpoint: Option<String>,
    pub endpoint_ca: Option<PathBuf>,
    region: Option<String>,
    pub bucket: String,
    bucket_lookup_type: Lookup,
    folder: String,
    pub access_key: String,
    pub secret_key: String,
    pub session_token: Option<String>,
    encryption_key: String,
    #[serde(skip)]
    pub key: Key,
}

/// Place of the bucket's name in a URL.
#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Lookup {
    #[default]
    Auto,
    Dns,
    Path,
}

impl Config {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let file = path.metadata().map_err(at("reading", path))?;
        let parsed = if file.permissions().mode() & 0o077 != 0 {
            Err("other users have access to its keys; use chmod 600".to_owned())
        } else if file.len() > MAX_FILE_BYTES {
            Err(format!("larger than {MAX_FILE_BYTES} bytes"))
        } else {
            Self::parse(&stdx::file::read_text(path).map_err(at("reading", path))?)
        };
        parsed.map_err(|cause| Error::Invalid(format!("{}: {cause}", path.display())))
    }

    fn parse(text: &str) -> Result<Self, String> {
        // The error for a text that is no mapping would quote it, with its keys.
        if serde_yaml_ng::from_str(text)
            .is_ok_and(|value: serde_yaml_ng::Value| !value.is_mapping())
        {
            return Err("must have lines such as `bucket: NAME`".to_owned());
        }
        let mut config: Self = serde_yaml_ng::from_str(text).map_err(|error| error.to_string())?;
        for (name, value) in [
            ("bucket", &config.bucket),
            ("access-key", &config.access_key),
            ("secret-key", &config.secret_key),
        ] {
            if value.is_empty() {
                return Err(format!("{name} is missing"));
            }
        }
        hex::decode_to_slice(config.encryption_key.trim(), &mut config.key).map_err(
            |_| "encryption-key must be 64 hexadecimal digits, as from `openssl rand -hex 32`",
        )?;
        let url = config.bucket_url();
        let is_http = url
            .parse()
            .is_ok_and(|url: http::Uri| matches!(url.scheme_str(), Some("http" | "https")));
        match is_http && !config.bucket.contains('/') && !url.contains(['?', '#', '@']) {
            true => Ok(config),
            false => {
                Err("endpoint must be an HTTP or HTTPS URL, and bucket a plain name".to_owned())
            }
        }
    }

    pub(super) fn region(&self) -> &str {
        self.region.as_deref().unwrap_or("us-east-1")
    }

    /// Beginning of the keys of objects.
    pub(super) fn prefix(&self) -> String {
        self.folder
            .split('/')
            .filter(|part| !part.is_empty())
            .flat_map(|part| [part, "/"])
            .collect()
    }

    pub(super) fn bucket_url(&self) -> String {
        let (aws, bucket) = (format!("s3.{}.amazonaws.com", self.region()), &self.bucket);
        let endpoint = self.endpoint.as_deref().unwrap_or(&aws).trim_end_matches('/');
        let (scheme, host) = endpoint.split_once("://").unwrap_or(("https", endpoint));
        let is_in_host = match self.bucket_lookup_type {
            // The wildcard of a certificate matches no dot.
            Lookup::Auto => self.endpoint.is_none() && !bucket.contains('.'),
            Lookup::Dns => true,
            Lookup::Path => false,
        };
        if is_in_host {
            format!("{scheme}://{bucket}.{host}")
        } else {
            format!("{scheme}://{host}/{bucket}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_give_a_url_or_name_their_fault() {
        let keys = format!("access-key: a\nsecret-key: s\nencryption-key: {}\n", "1".repeat(64));
        for (text, expected) in [
            ("bucket: b\nregion: r", "https://b.s3.r.amazonaws.com"),
            ("bucket: b.c", "https://s3.us-east-1.amazonaws.com/b.c"),
            ("bucket: b\nendpoint: http://h:9/", "http://h:9/b"),
            ("bucket: b\nendpoint: h\nbucket-lookup-type: dns", "https://b.h"),
            ("bucket: s3://b", "a plain name"),
            ("buckets: b", "unknown field `buckets`"),
            ("", "bucket is missing"),
        ] {
            let found = Config::parse(&format!("{keys}{text}"))
                .map_or_else(|error| error, |config| config.bucket_url());
            assert!(found.contains(expected), "{text}: {found}");
        }
        assert!(
            Config::parse("{bucket: b, access-key: a, secret-key: s}")
                .err()
                .unwrap()
                .contains("encryption-key")
        );
        assert!(!Config::parse("secret-key=hidden").err().unwrap().contains("hidden"));
    }
}
