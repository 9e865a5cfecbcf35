//! The chain of credentials, in the order of AWS's SDK for Go: variables, web identity, profile, container, instance.
//!
//! The first source that is configured decides. Its failure is an error, because the next source may belong to another
//! account.

use aws_credential_types::Credentials;
use http::{Request, Uri};
use serde_json::Value;
use std::net::IpAddr;
use std::time::{Duration, SystemTime};
use stdx::FailureLog;
use tokio::{sync::Mutex, time::Instant};

use super::environment::{Environment, Settings};
use super::error::{Error, Result, invalid};
use super::metadata;
use super::query::{Endpoint, Query};
use super::transport::{parse_url, read_file};
use super::xml::missing;

/// An instance gets new credentials at least this long before the old ones expire.
const REFRESH_MARGIN: Duration = Duration::from_secs(300);
/// Interval at which files with permanent keys are read.
const RELOAD_INTERVAL: Duration = Duration::from_secs(60);
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const MAX_SOURCE_PROFILES: usize = 8;
const ECS_AGENT: &str = "169.254.170.2";
const EKS_AGENTS: [&str; 2] = ["169.254.170.23", "fd00:ec2::23"];

/// Credentials that are refreshed before they expire, by one caller at a time.
pub(super) struct Cache {
    variables: Settings,
    sts: Endpoint,
    /// Role that is assumed with the credentials of the chain.
    role: Option<String>,
    state: Mutex<State>,
}

struct State {
    current: Option<Credentials>,
    refresh_at: Instant,
    failures: FailureLog,
}

impl Cache {
    pub(super) fn new(variables: Settings, sts: Endpoint, role: Option<String>) -> Self {
        let failures = FailureLog::new("refreshing the credentials for AWS");
        let state = Mutex::new(State { current: None, refresh_at: Instant::now(), failures });
        Self { variables, sts, role, state }
    }

    pub(super) async fn get(&self) -> Result<Credentials> {
        let mut state = self.state.lock().await;
        let valid = state.current.clone().filter(|one| remaining(one) != Some(Duration::ZERO));
        if let Some(valid) = &valid
            && Instant::now() < state.refresh_at
        {
            return Ok(valid.clone());
        }
        let loaded = Box::pin(self.load()).await;
        state.failures.record(&loaded);
        let failed = |error| Error::Failed(format!("no credentials for AWS: {error}"));
        let current = loaded.or_else(|error| valid.ok_or_else(|| failed(error)))?;
        let wait =
            remaining(&current).map_or(RELOAD_INTERVAL, |time| time.saturating_sub(REFRESH_MARGIN));
        state.refresh_at = Instant::now() + wait.max(MIN_REFRESH_INTERVAL);
        Ok(state.current.insert(current).clone())
    }

    /// Forgets credentials that AWS has rejected.
    pub(super) async fn invalidate(&self, rejected: &Credentials) {
        self.state.lock().await.current.take_if(|current| current == rejected);
    }

    async fn load(&self) -> Result<Credentials> {
        let chain =
            Chain { environment: Environment::load(self.variables.clone()).await?, sts: &self.sts };
        let source = chain.first().await?;
        match &self.role {
            Some(role) => chain.assume(role_query("AssumeRole", role, None), Some(&source)).await,
            None => Ok(source),
        }
    }
}

fn remaining(credentials: &Credentials) -> Option<Duration> {
    Some(credentials.expiry()?.duration_since(SystemTime::now()).unwrap_or_default())
}

struct Chain<'a> {
    environment: Environment,
    sts: &'a Endpoint,
}

impl Chain<'_> {
    async fn first(&self) -> Result<Credentials> {
        let environment = &self.environment;
        if let Some(found) = self.variables()? {
            return Ok(found);
        }
        if let Some(file) = environment.variable("AWS_WEB_IDENTITY_TOKEN_FILE") {
            let role = environment.variable("AWS_ROLE_ARN");
            let role =
                role.ok_or_else(|| invalid("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN"))?;
            return self
                .web_identity(file, role, environment.variable("AWS_ROLE_SESSION_NAME"))
                .await;
        }
        if let Some(found) = self.profile(environment.profile_name(), 0).await? {
            return Ok(found);
        }
        match self.container().await? {
            Some(found) => Ok(found),
            None => self.instance().await,
        }
    }

    fn variables(&self) -> Result<Option<Credentials>> {
        keys(
            &self.environment.variables,
            ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
        )
    }

    async fn profile(&self, name: &str, depth: usize) -> Result<Option<Credentials>> {
        let error = |text: &str| invalid(format!("profile {name:?} {text}"));
        let Some(profile) = self.environment.profiles.get(name) else {
            return if name == "default" { Ok(None) } else { Err(error("does not exist")) };
        };
        let get = |key: &str| profile.get(key).map(String::as_str);
        let own =
            keys(profile, ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"])?;
        // The keys of a source profile end the chain, so a profile can be its own source.
        if own.is_some() && (depth > 0 || get("role_arn").is_none()) {
            return Ok(own);
        }
        for key in
            ["credential_process", "sso_session", "sso_start_url", "login_session", "mfa_serial"]
        {
            if profile.contains_key(key) {
                return Err(error(&format!("uses {key}, which is not supported")));
            }
        }
        let Some(role) = get("role_arn") else { return Ok(None) };
        let session = get("role_session_name");
        if let Some(file) = get("web_identity_token_file") {
            return self.web_identity(file, role, session).await.map(Some);
        }
        let source = match (get("source_profile"), get("credential_source")) {
            _ if depth == MAX_SOURCE_PROFILES => {
                return Err(error("has a cyclic or too long chain of sources"));
            }
            (Some(source), None) => Box::pin(self.profile(source, depth + 1)).await?,
            (None, Some("Environment")) => self.variables()?,
            (None, Some("EcsContainer")) => self.container().await?,
            (None, Some("Ec2InstanceMetadata")) => Some(self.instance().await?),
            _ => None,
        };
        let source = source.ok_or_else(|| {
            error("needs one source_profile or credential_source with credentials")
        })?;
        let query = role_query("AssumeRole", role, session)
            .each("ExternalId", get("external_id"))
            .each("DurationSeconds", get("duration_seconds"));
        self.assume(query, Some(&source)).await.map(Some)
    }

    async fn web_identity(
        &self,
        file: &str,
        role: &str,
        session: Option<&str>,
    ) -> Result<Credentials> {
        let query = role_query("AssumeRoleWithWebIdentity", role, session);
        self.assume(query.set("WebIdentityToken", read_file(file).await?), None).await
    }

    async fn assume(&self, query: Query, source: Option<&Credentials>) -> Result<Credentials> {
        let result = self.sts.send(&query, source).await?;
        temporary("SessionToken", |name| result.find("Credentials")?.get(name))
    }

    async fn container(&self) -> Result<Option<Credentials>> {
        let get = |name: &str| self.environment.variable(&format!("AWS_CONTAINER_{name}"));
        let url = match (get("CREDENTIALS_RELATIVE_URI"), get("CREDENTIALS_FULL_URI")) {
            (Some(path), _) => parse_url(&format!("http://{ECS_AGENT}{path}"))?,
            (None, Some(url)) => parse_url(url)?,
            (None, None) => return Ok(None),
        };
        if !is_confidential(&url) {
            return Err(invalid(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI must use HTTPS, loopback, or the agent of ECS or EKS",
            ));
        }
        let token = match get("AUTHORIZATION_TOKEN_FILE") {
            Some(file) => Some(read_file(file).await?),
            None => get("AUTHORIZATION_TOKEN").map(str::to_owned),
        };
        let transport = &self.sts.transport;
        let request = || {
            token.iter().fold(Request::get(&url), |head, token| head.header("authorization", token))
        };
        from_json(&transport.retry(|| transport.fetch("container credentials", request())).await?)
            .map(Some)
    }

    async fn instance(&self) -> Result<Credentials> {
        let (transport, roles) = (&self.sts.transport, "iam/security-credentials/");
        let role = metadata::get(transport, &self.environment, roles).await;
        let role = role.map_err(|error| {
            Error::Failed(format!("none are configured, and no instance role was found: {error}"))
        })?;
        from_json(&metadata::get(transport, &self.environment, &format!("{roles}{role}")).await?)
    }
}

/// Whether a token for this URL is encrypted or stays on the machine.
fn is_confidential(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    url.scheme_str() == Some("https")
        || ["localhost", ECS_AGENT].contains(&host)
        || EKS_AGENTS.contains(&host)
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn role_query(action: &'static str, role: &str, session: Option<&str>) -> Query {
    Query::sts(action).set("RoleArn", role).set("RoleSessionName", session.unwrap_or("trireme"))
}

fn keys(settings: &Settings, names: [&str; 3]) -> Result<Option<Credentials>> {
    match names.map(|name| settings.get(name).cloned()) {
        [Some(id), Some(secret), token] => {
            Ok(Some(Credentials::new(id, secret, token, None, "keys")))
        }
        [None, None, _] => Ok(None),
        _ => Err(invalid(format!("{} and {} must be set together", names[0], names[1]))),
    }
}

fn from_json(text: &str) -> Result<Credentials> {
    let document: Value = serde_json::from_str(text).unwrap_or_default();
    match document["Code"].as_str() {
        None | Some("Success") => temporary("Token", |name| document[name].as_str()),
        Some(code) => Err(Error::Failed(format!("{code}: {}", document["Message"]))),
    }
}

fn temporary<'a>(token: &str, field: impl Fn(&str) -> Option<&'a str>) -> Result<Credentials> {
    let require = |name| field(name).ok_or_else(|| missing(name));
    let expiry = field("Expiration").map(str::parse::<jiff::Timestamp>).transpose();
    let expiry = expiry.map_err(|_| missing("a valid Expiration"))?.map(SystemTime::from);
    let token = field(token).map(str::to_owned);
    Ok(Credentials::new(
        require("AccessKeyId")?,
        require("SecretAccessKey")?,
        token,
        expiry,
        "temporary",
    ))
}
