//! Authentication by a proxy in front of the server, which names the user in headers and identifies itself with a client
//! certificate of its own authority.

use async_trait::async_trait;
use http::HeaderMap;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use stdx::tls::{ClientAuth, ClientVerifier, ServerTls};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::authenticator::{AuthenticationError, Authenticator, Credentials, Reviewed};
use crate::error::Error;
use crate::identity::UserInfo;

/// Configuration of front proxies (`--requestheader-*`).
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// Authority of the proxies' certificates.
    pub client_ca: PathBuf,
    /// Accepted common names; empty for all.
    pub allowed_names: Vec<String>,
    /// Headers with the user name; the first that isn't empty counts.
    pub username_headers: Vec<String>,
    /// Headers with the unique id.
    pub uid_headers: Vec<String>,
    /// Headers with groups.
    pub group_headers: Vec<String>,
    /// Prefixes of headers with further attributes.
    pub extra_header_prefixes: Vec<String>,
}

/// Authenticator for requests of front proxies.
pub struct RequestHeader {
    config: Config,
    verifier: ClientVerifier,
}

impl RequestHeader {
    /// Loads the authority, which is loaded again when it changes. `other` is the authority of ordinary clients: if it is
    /// the same one, only names can tell a proxy from them.
    pub fn load(config: &Config, other: Option<&Path>) -> Result<Self, Error> {
        if config.allowed_names.is_empty()
            && other.is_some_and(|other| overlap(&config.client_ca, other))
        {
            let text = "--requestheader-client-ca-file and --client-ca-file contain overlapping certificates; \
                        --requestheader-allowed-names must be specified to ensure regular client certificates cannot \
                        set authenticating proxy headers for arbitrary users";
            return Err(Error::Access(text.to_owned()));
        }
        let tls = ServerTls {
            client_ca: Some(config.client_ca.clone()),
            client_auth: ClientAuth::Requested,
            ..ServerTls::default()
        };
        let verifier = tls.client_verifier()?.ok_or_else(|| Error::File {
            path: config.client_ca.display().to_string(),
            why: "no certificate authority".to_owned(),
        })?;
        Ok(Self { config: config.clone(), verifier })
    }

    /// Checks that the certificate's common name is an accepted one.
    fn check_name(&self, credentials: &Credentials<'_>) -> Result<(), String> {
        let allowed = &self.config.allowed_names;
        let Some(leaf) = credentials.certificates.first().filter(|_| !allowed.is_empty()) else {
            return Ok(());
        };
        let (_, leaf) =
            X509Certificate::from_der(leaf).map_err(|error| format!("x509: {error}"))?;
        let name = leaf.subject().iter_common_name().last();
        let name = name.and_then(|name| name.as_str().ok()).unwrap_or_default();
        match allowed.iter().any(|allowed| allowed == name) {
            true => Ok(()),
            false => Err(format!("x509: subject with cn={name} is not in the allowed list")),
        }
    }
}

/// Whether two files have a certificate in common.
fn overlap(one: &Path, other: &Path) -> bool {
    let read = |path| stdx::tls::certificates(&std::fs::read(path).unwrap_or_default());
    let (Ok(one), Ok(other)) = (read(one), read(other)) else { return false };
    one.iter().any(|certificate| other.contains(certificate))
}

#[async_trait]
impl Authenticator for RequestHeader {
    async fn authenticate(
        &self,
        credentials: &Credentials<'_>,
    ) -> Result<Option<Reviewed>, AuthenticationError> {
        if credentials.certificates.is_empty() {
            return Ok(None);
        }
        self.verifier.verify(credentials.certificates).map_err(|error| error.to_string())?;
        self.check_name(credentials)?;
        Ok(self.config.user(credentials.headers).and_then(|user| credentials.accept(user)))
    }
}

impl Config {
    /// User in the headers; `None` without a name.
    fn user(&self, headers: &HeaderMap) -> Option<UserInfo> {
        let first = |names: &[String]| {
            let mut values =
                names.iter().filter_map(|name| headers.get(name.as_str())?.to_str().ok());
            values.find(|value| !value.is_empty()).map(str::to_owned)
        };
        let name = first(&self.username_headers)?;
        let groups = self.group_headers.iter().flat_map(|name| headers.get_all(name.as_str()));
        let groups =
            groups.filter_map(|group| group.to_str().ok()).filter(|group| !group.is_empty());
        let mut extra: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for prefix in &self.extra_header_prefixes {
            let prefix = prefix.to_lowercase();
            for (name, value) in headers {
                let Some(key) = name.as_str().strip_prefix(&prefix) else { continue };
                let key = percent_decode_str(key).decode_utf8_lossy().into_owned();
                extra.entry(key).or_default().push(value.to_str().unwrap_or_default().to_owned());
            }
        }
        let uid = first(&self.uid_headers).unwrap_or_default();
        Some(UserInfo { name, uid, groups: groups.map(str::to_owned).collect(), extra })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_name_the_user() {
        let texts =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let config = Config {
            username_headers: texts(&["X-Remote-User", "X-User"]),
            group_headers: texts(&["X-Remote-Group"]),
            extra_header_prefixes: texts(&["X-Remote-Extra-"]),
            ..Config::default()
        };
        let mut headers = HeaderMap::new();
        assert_eq!(config.user(&headers), None);
        for (name, value) in [
            ("x-remote-user", ""),
            ("x-user", "alice"),
            ("x-remote-group", "a"),
            ("x-remote-group", "b"),
            ("x-remote-extra-example.com%2fteam", "t"),
        ] {
            headers.append(name, value.parse().expect("a header"));
        }
        let user = config.user(&headers).expect("a user");
        assert_eq!(
            (user.name.as_str(), user.groups.as_slice()),
            ("alice", &texts(&["a", "b"])[..])
        );
        assert_eq!(user.extra["example.com/team"], ["t"]);
    }
}
