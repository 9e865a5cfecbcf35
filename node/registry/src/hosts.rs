//! Registry hosts: mirrors, certificates and headers in containerd's `hosts.toml` format.
//!
//! `DIR/HOST/hosts.toml` configures one registry, `DIR/_default/hosts.toml` all registries without
//! a directory. In a directory without `hosts.toml`, certificates are used as by docker: `*.crt`
//! are certificate authorities, `NAME.cert` and `NAME.key` the client's certificate and key.

use crate::reference::DEFAULT_REGISTRY;
use crate::{Error, Result};
use serde::Deserialize;
use std::fmt::{self, Debug, Formatter};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use toml::map::Map;
use toml::{Table, Value};
use url::Url;

/// Host that serves docker.io.
const DOCKER_HUB: &str = "registry-1.docker.io";
/// Default connection timeout.
const DEFAULT_DIAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A server that may have the image: the registry or a mirror.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// Base URL of the API, up to the repository.
    pub url: Url,
    /// Whether it resolves tags.
    pub resolves: bool,
    /// Whether it is a mirror and not the registry itself.
    pub mirror: bool,
    pub tls: Tls,
    /// Additional headers of every request.
    pub headers: Vec<(String, String)>,
    /// Connection timeout.
    pub dial_timeout: Duration,
    /// Whether proxies from the environment are ignored.
    pub direct: bool,
}

/// TLS settings of an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tls {
    /// Files with certificate authorities, in addition to the system's.
    pub ca: Vec<PathBuf>,
    /// Files with the client's certificate and key.
    pub client: Option<(PathBuf, PathBuf)>,
    /// Disables the verification of server certificates.
    pub skip_verify: bool,
    /// Replaces all files and the system's authorities.
    pub cluster: Option<Arc<Identity>>,
}

/// Certificates of a cluster in PEM format.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Identity {
    /// Certificate authority of the cluster.
    pub ca: Vec<u8>,
    /// Certificate of the client.
    pub cert: Vec<u8>,
    /// Private key of the client.
    pub key: Vec<u8>,
}

impl Debug for Identity {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("Identity")
    }
}

/// Directories with configurations of registry hosts. The first directory that has one for a host
/// is used.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    pub dirs: Vec<PathBuf>,
}

/// A string or a list of strings.
#[derive(Clone, Deserialize)]
#[serde(untagged)]
enum Strings {
    One(String),
    Many(Vec<String>),
}

impl Strings {
    fn into_vec(self) -> Vec<String> {
        match self {
            Self::One(text) => vec![text],
            Self::Many(texts) => texts,
        }
    }
}

/// Client certificates: a file with certificate and key, several such files, or pairs of files.
#[derive(Clone, Deserialize)]
#[serde(untagged)]
enum Client {
    Files(Strings),
    Pairs(Vec<(String, String)>),
}

/// Configuration of one host.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct Settings {
    capabilities: Option<Vec<String>>,
    ca: Option<Strings>,
    client: Option<Client>,
    skip_verify: bool,
    override_path: bool,
    header: Map<String, Value>,
    dial_timeout: Option<String>,
}

impl Hosts {
    /// Endpoints for a registry, in the order in which they are tried.
    pub fn endpoints(&self, registry: &str) -> Result<Vec<Endpoint>> {
        for dir in &self.dirs {
            for name in [registry.to_owned(), without_colon(registry), "_default".to_owned()] {
                let dir = dir.join(name);
                if dir.is_dir() {
                    return from_dir(&dir, registry);
                }
            }
        }
        registry_endpoints(registry, None, &Settings::default(), Path::new("."))
    }
}

/// `HOST:PORT` as `HOST_PORT_`, for file systems that do not support colons.
fn without_colon(registry: &str) -> String {
    registry
        .rsplit_once(':')
        .map_or_else(|| registry.to_owned(), |(host, port)| format!("{host}_{port}_"))
}

fn from_dir(dir: &Path, registry: &str) -> Result<Vec<Endpoint>> {
    let file = dir.join("hosts.toml");
    match stdx::file::read_text(&file) {
        Ok(text) => parse(&text, registry, dir)
            .map_err(|reason| Error::Config(format!("{}: {reason}", file.display()))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            let mut endpoints = registry_endpoints(registry, None, &Settings::default(), dir)?;
            let tls = docker_tls(dir);
            endpoints.iter_mut().for_each(|endpoint| endpoint.tls = tls.clone());
            Ok(endpoints)
        }
        Err(error) => Err(Error::Config(format!("{}: {error}", file.display()))),
    }
}

/// TLS settings of a directory in docker's format.
fn docker_tls(dir: &Path) -> Tls {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    files.sort();
    let with = |ending: &'static str| {
        files.iter().filter(move |file| file.extension().is_some_and(|found| found == ending))
    };
    let pair = |cert: &PathBuf| (cert.clone(), cert.with_extension("key"));
    let client = with("cert").map(pair).find(|(_, key)| key.exists());
    Tls { ca: with("crt").cloned().collect(), client, ..Tls::default() }
}

/// Parses a `hosts.toml`.
fn parse(text: &str, registry: &str, dir: &Path) -> Result<Vec<Endpoint>, String> {
    let mut file: Table = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
    let hosts = match file.remove("host") {
        None => Map::new(),
        Some(Value::Table(hosts)) => hosts,
        Some(_) => return Err("host must be a table per mirror: [host.\"https://…\"]".into()),
    };
    let server = match file.remove("server") {
        None => None,
        Some(Value::String(server)) => Some(server).filter(|server| !server.is_empty()),
        Some(_) => return Err("server must be a URL".into()),
    };
    let mut endpoints = Vec::new();
    for (name, settings) in hosts {
        let settings: Settings =
            settings.try_into().map_err(|error| format!("host {name:?}: {error}"))?;
        let mut endpoint = endpoint(&name, &settings, dir).map_err(|error| error.to_string())?;
        endpoint.mirror = endpoint.url.authority() != registry;
        if has_capability(&settings, "pull") || endpoint.resolves {
            endpoints.push(endpoint);
        }
    }
    let settings: Settings =
        Value::Table(file).try_into().map_err(|error: toml::de::Error| error.to_string())?;
    let last = registry_endpoints(registry, server.as_deref(), &settings, dir);
    endpoints.extend(last.map_err(|error| error.to_string())?);
    Ok(endpoints)
}

fn has_capability(settings: &Settings, name: &str) -> bool {
    settings.capabilities.as_ref().is_none_or(|all| all.iter().any(|one| one == name))
}

/// The registry itself. On loopback addresses, plain HTTP is tried too, as by docker and
/// containerd.
fn registry_endpoints(
    registry: &str,
    server: Option<&str>,
    settings: &Settings,
    dir: &Path,
) -> Result<Vec<Endpoint>> {
    let host = if registry == DEFAULT_REGISTRY { DOCKER_HUB } else { registry };
    let mut endpoint = endpoint(server.unwrap_or(host), settings, dir)?;
    // A configured `server` counts as the registry and gets its credentials, even if it has another
    // name.
    endpoint.mirror = false;
    endpoint.resolves = true;
    let may_be_http = server.is_none() && is_loopback(&endpoint.url);
    let http = may_be_http.then(|| {
        let mut http = endpoint.clone();
        // Can't fail, because both schemes are supported.
        let _ = http.url.set_scheme("http");
        if endpoint.url.port().is_none() {
            let _ = http.url.set_port(Some(80));
        }
        http
    });
    Ok(std::iter::once(endpoint).chain(http).collect())
}

/// Whether a URL refers to this host.
pub(crate) fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn endpoint(name: &str, settings: &Settings, dir: &Path) -> Result<Endpoint> {
    let text = if name.contains("://") { name.to_owned() } else { format!("https://{name}") };
    let mut url: Url =
        text.parse().map_err(|error| Error::Config(format!("registry host {name:?}: {error}")))?;
    if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none() {
        return Err(Error::Config(format!("registry host {name:?} is not an http or https URL")));
    }
    let path = url.path().trim_end_matches('/').to_owned();
    let api = settings.override_path || path.ends_with("/v2");
    url.set_path(&if api { path } else { format!("{path}/v2") });
    let file = |name: &String| dir.join(name);
    let client = match &settings.client {
        None => None,
        Some(Client::Files(files)) => {
            files.clone().into_vec().first().map(|both| (file(both), file(both)))
        }
        Some(Client::Pairs(pairs)) => pairs
            .first()
            .map(|(cert, key)| (file(cert), if key.is_empty() { file(cert) } else { file(key) })),
    };
    let ca = settings.ca.clone().map(Strings::into_vec).unwrap_or_default();
    Ok(Endpoint {
        url,
        resolves: has_capability(settings, "resolve"),
        mirror: true,
        tls: Tls {
            ca: ca.iter().map(file).collect(),
            client,
            skip_verify: settings.skip_verify,
            cluster: None,
        },
        headers: headers(&settings.header)?,
        dial_timeout: dial_timeout(settings.dial_timeout.as_deref())?,
        direct: false,
    })
}

fn headers(table: &Map<String, Value>) -> Result<Vec<(String, String)>> {
    let mut headers = Vec::new();
    for (name, value) in table {
        let values: Strings = value.clone().try_into().map_err(|_| {
            Error::Config(format!("header {name:?} must be a string or a list of strings"))
        })?;
        headers.extend(values.into_vec().into_iter().map(|value| (name.clone(), value)));
    }
    Ok(headers)
}

/// Parses a timeout in Go's notation, such as `3s` or `500ms`.
fn dial_timeout(text: Option<&str>) -> Result<Duration> {
    let Some(text) = text else { return Ok(DEFAULT_DIAL_TIMEOUT) };
    let parsed = stdx::go_duration::parse(text);
    parsed.map_err(|error| Error::Config(format!("invalid dial_timeout: {error}")))
}
