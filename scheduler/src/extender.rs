//! Extenders: HTTP services that filter and score nodes, check preemptions and bind Pods. Their
//! settings, their connection, and the answers that a cycle reads.

use crate::{
    framework::{Args, PluginData},
    pod_info::PodInfo,
};
use api::status::FieldError;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use k8s_openapi::ByteString;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};
use stdx::{FailureLog, tls};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: usize = 64 << 20;
const MAX_EXTENDERS: usize = 32;

type Https = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;
type Error = Box<dyn std::error::Error + Send + Sync>;

/// The combined answer of all extenders about a Pod.
#[derive(Default)]
pub(crate) struct Advice {
    /// Failure of an extender that can't be ignored.
    pub(crate) error: Option<String>,
    /// Weighted score, or reason of the rejection, by node.
    pub(crate) nodes: HashMap<String, Result<i64, String>>,
    /// Uids of the Pods that may be preempted, by node; `None` without a `preemptVerb`.
    pub(crate) victims: Option<HashMap<String, Vec<String>>>,
}

/// Advice by uid, for the Pods of the current cycle.
#[derive(Default)]
pub(crate) struct Answers(pub(crate) HashMap<String, Advice>);

impl Advice {
    pub(crate) fn about<'a>(pod: &PodInfo, data: &'a PluginData) -> Option<&'a Self> {
        data.get::<Answers>()?.0.get(&pod.uid)
    }
}

/// An item of `extenders`. An empty verb is not called.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Settings {
    pub(crate) url_prefix: String,
    pub(crate) filter_verb: String,
    pub(crate) preempt_verb: String,
    pub(crate) prioritize_verb: String,
    pub(crate) bind_verb: String,
    pub(crate) weight: i32,
    #[serde(rename = "enableHTTPS")]
    enable_https: bool,
    tls_config: TlsSettings,
    http_timeout: String,
    pub(crate) node_cache_capable: bool,
    managed_resources: Vec<ManagedResource>,
    pub(crate) ignorable: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ManagedResource {
    name: String,
    ignored_by_scheduler: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TlsSettings {
    insecure: bool,
    server_name: String,
    cert_file: String,
    key_file: String,
    ca_file: String,
    cert_data: ByteString,
    key_data: ByteString,
    ca_data: ByteString,
}

pub(crate) struct Extender {
    pub(crate) settings: Settings,
    timeout: Duration,
    client: Https,
    log: Mutex<FailureLog>,
}

pub(crate) fn build(
    all: Vec<Settings>,
    may_read_files: bool,
    errors: &mut Args,
) -> Vec<Arc<Extender>> {
    if all.len() > MAX_EXTENDERS {
        errors.reject(FieldError::too_many("extenders", all.len(), MAX_EXTENDERS));
        return Vec::new();
    }
    let binders = all.iter().filter(|one| !one.bind_verb.is_empty()).count();
    if binders > 1 {
        errors.invalid(
            "extenders",
            format!("found {binders} extenders implementing bind"),
            "only one extender can implement bind",
        );
    }
    let (mut built, mut managed) = (Vec::new(), HashSet::new());
    for (at, settings) in all.into_iter().enumerate() {
        let field = |name: &str| format!("extenders[{at}].{name}");
        let url = settings.url_prefix.as_str();
        let verbs = [
            &settings.filter_verb,
            &settings.preempt_verb,
            &settings.prioritize_verb,
            &settings.bind_verb,
        ];
        let is_http = url
            .parse::<http::Uri>()
            .is_ok_and(|url| matches!(url.scheme_str(), Some("http" | "https")));
        if !is_http && verbs.iter().any(|verb| !verb.is_empty()) {
            errors.invalid(&field("urlPrefix"), url, "must be an http or https URL");
        }
        if !settings.prioritize_verb.is_empty() && settings.weight <= 0 {
            errors.invalid(
                &field("weight"),
                settings.weight,
                "must have a positive weight applied to it",
            );
        }
        for (at, ManagedResource { name, .. }) in settings.managed_resources.iter().enumerate() {
            let field = field(&format!("managedResources[{at}].name"));
            errors.check_name(&field, name);
            if !name.contains('/') || name.contains("kubernetes.io/") {
                errors.invalid(&field, name.as_str(), "is an invalid extended resource name");
            }
            if !managed.insert(name.clone()) {
                errors.invalid(&field, name.as_str(), "duplicate extender managed resource name");
            }
        }
        let timeout = errors
            .duration(&field("httpTimeout"), &settings.http_timeout)
            .unwrap_or(DEFAULT_TIMEOUT);
        let log = Mutex::new(FailureLog::new("call of a scheduler extender"));
        match settings.client(may_read_files) {
            Ok(client) => built.push(Arc::new(Extender { settings, timeout, client, log })),
            Err(error) => errors
                .reject(FieldError::invalid_omitted(&field("tlsConfig"), &stdx::chain(&*error))),
        }
    }
    built.sort_by_key(|one| one.settings.ignorable);
    built
}

impl Settings {
    fn client(&self, may_read_files: bool) -> Result<Https, Error> {
        let given = &self.tls_config;
        let pem = |data: &ByteString, file: &str| match (
            file.is_empty() || !data.0.is_empty(),
            may_read_files,
        ) {
            (true, _) => Ok(data.0.clone()),
            (false, true) => std::fs::read(file).map_err(|error| format!("{file}: {error}")),
            (false, false) => Err(format!("{file}: a ConfigMap can't name files")),
        };
        let ca = pem(&given.ca_data, &given.ca_file)?;
        let (cert, key) =
            (pem(&given.cert_data, &given.cert_file)?, pem(&given.key_data, &given.key_file)?);
        let identity = (!cert.is_empty()).then_some((&cert[..], &key[..]));
        // Upstream's makeTransport doesn't verify the server if `enableHTTPS` comes without an authority.
        let config = match (ca.is_empty(), given.insecure) {
            (false, true) => return Err("insecure excludes an authority".into()),
            (true, insecure) if insecure || self.enable_https => {
                tls::unverified::config_with(identity, &[])
            }
            (true, _) if self.url_prefix.starts_with("https") => {
                tls::client_of_system(&[], identity, &[])
            }
            _ => tls::client_from_pem(&ca, identity, &[]),
        }?;
        let mut builder = HttpsConnectorBuilder::new()
            .with_tls_config(Arc::unwrap_or_clone(config))
            .https_or_http();
        if !given.server_name.is_empty() {
            let name = given.server_name.clone().try_into()?;
            builder = builder.with_server_name_resolver(FixedServerNameResolver::new(name));
        }
        Ok(Client::builder(TokioExecutor::new()).build(builder.enable_http1().build()))
    }
}

impl Extender {
    /// Resources that `NodeResourcesFit` leaves to the extender.
    pub(crate) fn ignored_resources(&self) -> impl Iterator<Item = &str> {
        let all = self.settings.managed_resources.iter();
        all.filter(|one| one.ignored_by_scheduler).map(|one| one.name.as_str())
    }

    pub(crate) fn is_interested_in(&self, pod: &PodInfo) -> bool {
        let managed = &self.settings.managed_resources;
        managed.is_empty() || managed.iter().any(|one| pod.requests.scalars.contains_key(&one.name))
    }

    /// Calls a verb. A response with an `Error` is a failure.
    pub(crate) async fn call(&self, verb: &str, body: &Value) -> Result<Value, String> {
        let url = format!("{}/{verb}", self.settings.url_prefix.trim_end_matches('/'));
        let result = match tokio::time::timeout(self.timeout, self.post(&url, body)).await {
            Ok(result) => {
                result.map_err(|error| format!("extender {url}: {}", stdx::chain(&*error)))
            }
            Err(_) => Err(format!("extender {url}: no response in {:?}", self.timeout)),
        };
        match &result {
            Ok(_) => self.log.lock().succeeded(),
            Err(error) => self.log.lock().failed(error),
        }
        result
    }

    async fn post(&self, url: &str, body: &Value) -> Result<Value, Error> {
        let request =
            http::Request::post(url).header(http::header::CONTENT_TYPE, "application/json");
        let response = self.client.request(request.body(Full::from(body.to_string()))?).await?;
        if response.status() != http::StatusCode::OK {
            return Err(response.status().to_string().into());
        }
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await?;
        let answer = serde_json::from_slice(&body.to_bytes())?;
        match field(&answer, "Error").as_str() {
            None | Some("") => Ok(answer),
            Some(error) => Err(error.into()),
        }
    }
}

/// A field of a response, in any case, as Go decodes it.
pub(crate) fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut fields = object.as_object().into_iter().flatten();
    fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
}
