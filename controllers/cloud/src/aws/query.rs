//! AWS's query protocol: a signed form goes out, XML comes back.

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use http::{Request, request::Builder};
use std::{fmt::Display, time::SystemTime};
use stdx::serve::BoxError;

use super::config::Config;
use super::environment::Environment;
use super::error::{Error, Result, invalid};
use super::transport::{Transport, parse_url, status_error};
use super::xml::{Element, Pairs, missing};

const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded; charset=utf-8");

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Service {
    Ec2,
    Elb,
    Sts,
}

impl Service {
    /// Name in hosts and signatures, and identifier in settings.
    fn names(self) -> [&'static str; 2] {
        match self {
            Self::Ec2 => ["ec2", "ec2"],
            Self::Elb => ["elasticloadbalancing", "elastic_load_balancing_v2"],
            Self::Sts => ["sts", "sts"],
        }
    }
}

/// An action with its parameters.
#[derive(Clone)]
pub(super) struct Query {
    pub(super) service: Service,
    pub(super) action: &'static str,
    parameters: Pairs,
    filters: usize,
}

impl Query {
    pub(super) fn ec2(action: &'static str) -> Self {
        Self::new(Service::Ec2, "2016-11-15", action)
    }

    pub(super) fn elb(action: &'static str) -> Self {
        Self::new(Service::Elb, "2015-12-01", action)
    }

    pub(super) fn sts(action: &'static str) -> Self {
        Self::new(Service::Sts, "2011-06-15", action)
    }

    fn new(service: Service, version: &str, action: &'static str) -> Self {
        let query = Self { service, action, parameters: Pairs::new(), filters: 0 };
        query.set("Action", action).set("Version", version)
    }

    pub(super) fn set(mut self, name: &str, value: impl Display) -> Self {
        self.parameters.insert(name.to_owned(), value.to_string());
        self
    }

    /// Sets a parameter for each value of a list or an `Option`; a `#` in the name is the value's number.
    pub(super) fn each(self, name: &str, values: impl IntoIterator<Item: Display>) -> Self {
        (1..).zip(values).fold(self, |query, (number, value): (u32, _)| {
            query.set(&name.replace('#', &number.to_string()), value)
        })
    }

    pub(super) fn pairs(self, name: &str, pairs: &Pairs) -> Self {
        self.each(&format!("{name}.#.Key"), pairs.keys())
            .each(&format!("{name}.#.Value"), pairs.values())
    }

    /// Adds a filter of EC2, which takes at most 200 values in a request.
    pub(super) fn filter(mut self, name: &str, values: impl IntoIterator<Item: Display>) -> Self {
        self.filters += 1;
        let filter = format!("Filter.{}", self.filters);
        self.set(&format!("{filter}.Name"), name).each(&format!("{filter}.Value.#"), values)
    }
}

/// A service in a region.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) transport: Transport,
    url: String,
    signing_region: String,
    signing_name: String,
}

impl Endpoint {
    pub(super) fn new(
        service: Service,
        region: &str,
        config: &Config,
        environment: &Environment,
        transport: Transport,
    ) -> Result<Self> {
        let [name, id] = service.names();
        let custom = config.overrides.iter().find(|one| {
            one.region == region
                && [name, id].contains(&one.service.to_lowercase().replace(' ', "_").as_str())
        });
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        // The ordinary endpoints of GovCloud are those for FIPS.
        let is_fips =
            environment.has("use_fips_endpoint", "true") && !region.starts_with("us-gov-");
        let default =
            format!("https://{name}{}.{region}.{domain}", if is_fips { "-fips" } else { "" });
        let url = custom
            .map(|one| one.url.as_str())
            .or(environment.setting(&format!("endpoint_url_{id}")))
            .or(environment.setting("endpoint_url"));
        Ok(Self {
            transport,
            url: parse_url(url.unwrap_or(&default))?.to_string(),
            signing_region: custom
                .and_then(|one| one.signing_region.as_deref())
                .unwrap_or(region)
                .into(),
            signing_name: custom.and_then(|one| one.signing_name.as_deref()).unwrap_or(name).into(),
        })
    }

    /// Sends a query, with retries, and returns its result. All our actions can safely be repeated.
    pub(super) async fn send(
        &self,
        query: &Query,
        credentials: Option<&Credentials>,
    ) -> Result<Element> {
        self.transport.retry(|| Box::pin(self.attempt(query, credentials))).await
    }

    async fn attempt(&self, query: &Query, credentials: Option<&Credentials>) -> Result<Element> {
        let action = query.action;
        let body = url::form_urlencoded::Serializer::new(String::new())
            .extend_pairs(&query.parameters)
            .finish();
        let request = self
            .head(&body, credentials)
            .map_err(|error| invalid(format!("signing {action}: {error}")))?;
        let (status, text) = self.transport.send(request, body).await?;
        tracing::debug!(action, %status, "response of AWS");
        let mut root = Element::parse(&text).unwrap_or_default();
        if let Some(error) = root.find("Errors/Error").or(root.find("Error")) {
            // Further lines of an error about a signature repeat the request, with its token.
            let line = |path| {
                error.get(path).and_then(|text| text.lines().next()).unwrap_or_default().to_owned()
            };
            return Err(Error::Api {
                action,
                status,
                code: line("Code"),
                message: line("Message"),
            });
        }
        if !status.is_success() {
            return Err(status_error(action, status));
        }
        let expected = format!("{action}Response");
        if root.name != expected {
            return Err(missing(&expected));
        }
        Ok(root.take(&format!("{action}Result")).unwrap_or(root))
    }

    fn head(
        &self,
        body: &str,
        credentials: Option<&Credentials>,
    ) -> std::result::Result<Builder, BoxError> {
        let agent = concat!("trireme/", env!("CARGO_PKG_VERSION"));
        let head = Request::post(&self.url).header(FORM.0, FORM.1).header("user-agent", agent);
        let Some(credentials) = credentials else { return Ok(head) };
        let identity = credentials.clone().into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(&self.signing_region)
            .name(&self.signing_name)
            .time(SystemTime::now())
            .settings(SigningSettings::default())
            .build()?;
        let body = SignableBody::Bytes(body.as_bytes());
        let request = SignableRequest::new("POST", self.url.as_str(), [FORM].into_iter(), body)?;
        let (signed, _) = sign(request, &parameters.into())?.into_parts();
        Ok(signed.headers().fold(head, |head, (name, value)| head.header(name, value)))
    }
}
