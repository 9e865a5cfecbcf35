//! The connection to the engine: version negotiation, errors, and the label that marks the node's containers.

use crate::engine::cgroups::PodCgroups;
use crate::{Config, Error, Result};
use bollard::errors::Error as ApiError;
use bollard::models::{ContainerState, ContainerSummary, SystemInfoCgroupDriverEnum};
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder,
};
use bollard::{API_DEFAULT_VERSION, Docker};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Oldest version of the API, without the leading `1.`: that of Docker 20.10.
const MIN_VERSION: usize = 41;
/// Timeout until the head of a response: the kubelet's `runtimeRequestTimeout`.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// Its value includes the container's name, because `docker commit` passes labels on to other containers.
const OWNER_LABEL: &str = "dev.trireme.owner";

pub(super) struct Engine {
    pub(super) socket: PathBuf,
    config: Config,
    api: Mutex<Option<Arc<Api>>>,
    /// Set by a failed request: the engine may come back with another version or configuration.
    is_stale: AtomicBool,
}

/// An engine that has responded.
pub(super) struct Api {
    client: Docker,
    /// Negotiated version of the API, without the leading `1.`.
    pub(super) version: usize,
    /// Version of the engine, such as `20.10.24`.
    pub(super) release: String,
    pub(super) cgroups: PodCgroups,
    /// Names of its OCI runtimes.
    pub(super) runtimes: BTreeSet<String>,
    /// Directory of its images.
    pub(super) root: Option<PathBuf>,
}

impl Engine {
    pub(super) fn new(socket: PathBuf, config: &Config) -> Self {
        Self {
            socket,
            config: config.clone(),
            api: Mutex::default(),
            is_stale: AtomicBool::default(),
        }
    }

    pub(super) fn last_api(&self) -> Option<Arc<Api>> {
        self.api.lock().clone()
    }

    pub(super) async fn api(&self) -> Result<Arc<Api>> {
        if let Some(api) = self.last_api().filter(|_| !self.is_stale.load(Ordering::Relaxed)) {
            return Ok(api);
        }
        let api = Arc::new(Box::pin(self.connect()).await?);
        *self.api.lock() = Some(api.clone());
        self.is_stale.store(false, Ordering::Relaxed);
        Ok(api)
    }

    async fn connect(&self) -> Result<Api> {
        let failed = |error: ApiError| self.unavailable(stdx::chain(&error));
        let client = Docker::connect_with_unix(
            &self.socket.to_string_lossy(),
            PING_TIMEOUT.as_secs(),
            API_DEFAULT_VERSION,
        );
        let client = client.map_err(failed)?;
        let offered = client.version().await.map_err(failed)?;
        let version = negotiate(offered.min_api_version.as_deref(), offered.api_version.as_deref());
        let version = version.map_err(|reason| self.unavailable(reason))?;
        // bollard drops the version from its paths, so the engine would use its newest one.
        let client =
            client.with_timeout(REQUEST_TIMEOUT).with_request_modifier(move |mut request| {
                let uri = request.uri();
                if let (Some(host), Some(path)) = (uri.authority(), uri.path_and_query())
                    && !path.path().starts_with("/v1.")
                    && let Ok(versioned) = format!("unix://{host}/v1.{version}{path}").parse()
                {
                    *request.uri_mut() = versioned;
                }
                request
            });
        let info = client.info().await.map_err(failed)?;
        let uses_systemd = info.cgroup_driver == Some(SystemInfoCgroupDriverEnum::SYSTEMD);
        Ok(Api {
            client,
            version,
            release: offered.version.unwrap_or_default(),
            cgroups: PodCgroups::new(&self.config, uses_systemd)?,
            runtimes: info.runtimes.unwrap_or_default().into_keys().collect(),
            root: info.docker_root_dir.map(PathBuf::from),
        })
    }

    pub(super) fn unavailable(&self, reason: impl Display) -> Error {
        self.is_stale.store(true, Ordering::Relaxed);
        Error::Unavailable { socket: self.socket.clone(), reason: reason.to_string() }
    }

    /// Sends a request. `operation` names it in errors.
    pub(super) async fn call<T, F>(
        &self,
        operation: &'static str,
        request: impl FnOnce(Docker) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        let client = self.api().await?.client.clone();
        Box::pin(request(client)).await.map_err(|error| match error {
            ApiError::DockerResponseServerError { message, .. }
            | ApiError::DockerStreamError { error: message } => Error::Oci { operation, message },
            other => self.unavailable(stdx::chain(&other)),
        })
    }

    /// Like [`Self::call`]; `None` if the object does not exist.
    pub(super) async fn find<T, F>(
        &self,
        operation: &'static str,
        request: impl FnOnce(Docker) -> F,
    ) -> Result<Option<T>>
    where
        F: Future<Output = Result<T, ApiError>>,
    {
        let found = |docker| async move {
            match request(docker).await {
                Err(ApiError::DockerResponseServerError { status_code: 404, .. }) => Ok(None),
                other => other.map(Some),
            }
        };
        self.call(operation, found).await
    }

    pub(super) async fn ping(&self) -> Result<()> {
        let client = self.api().await?.client.clone().with_timeout(PING_TIMEOUT);
        client.ping().await.map(drop).map_err(|error| self.unavailable(stdx::chain(&error)))
    }

    /// Creates a container of this node and returns its id. `purpose` becomes part of its name.
    pub(super) async fn create(&self, purpose: &[&str], mut body: Value) -> Result<String> {
        let name = format!("trireme_{}_{:08x}", purpose.join("_"), rand::random::<u32>());
        body["Labels"][OWNER_LABEL] = json!(self.owner(&name));
        let (options, body) =
            (CreateContainerOptionsBuilder::new().name(&name).build(), model(body)?);
        let create =
            |docker: Docker| async move { docker.create_container(Some(options), *body).await };
        Ok(self.call("create", create).await?.id)
    }

    fn owner(&self, name: &str) -> String {
        format!(
            "{}:{}:{}",
            self.config.node,
            self.config.data_dir.display(),
            name.trim_start_matches('/')
        )
    }

    pub(super) fn is_own(&self, container: &ContainerSummary) -> bool {
        let label = container.labels.as_ref().and_then(|labels| labels.get(OWNER_LABEL));
        container.names.iter().flatten().any(|name| label == Some(&self.owner(name)))
    }

    /// All containers, also those of other users.
    pub(super) async fn list(&self) -> Result<Vec<ContainerSummary>> {
        let all = ListContainersOptionsBuilder::new().all(true).build();
        self.call(
            "list containers",
            |docker| async move { docker.list_containers(Some(all)).await },
        )
        .await
    }

    pub(super) async fn start(&self, id: &str) -> Result<()> {
        self.call("start", |docker| async move { docker.start_container(id, None).await }).await
    }

    /// State of a container; `None` if it has been removed.
    pub(super) async fn state(&self, id: &str) -> Result<Option<ContainerState>> {
        let inspect =
            |docker: Docker| async move { Ok(docker.inspect_container(id, None).await?.state) };
        Ok(self.find("inspect", inspect).await?.flatten())
    }

    /// Kills and deletes a container, with the anonymous volumes that its image has asked for.
    pub(super) async fn remove(&self, id: &str) -> Result<()> {
        let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
        self.find(
            "remove",
            |docker| async move { docker.remove_container(id, Some(options)).await },
        )
        .await
        .map(drop)
    }
}

/// Converts JSON to the body of a request.
pub(super) fn model<T: serde::de::DeserializeOwned>(body: Value) -> Result<Box<T>> {
    serde_json::from_value(body)
        .map_err(|error| Error::Invalid(format!("request to Docker: {error}")))
}

/// Process id of a running container.
pub(super) fn running_pid(state: &ContainerState) -> Option<i32> {
    state.pid.filter(|_| state.running == Some(true))?.try_into().ok()
}

/// Selects the newest version that both sides have, or the engine's oldest if that is newer still.
fn negotiate(oldest: Option<&str>, newest: Option<&str>) -> Result<usize, String> {
    let minor = |version: Option<&str>| version?.strip_prefix("1.")?.parse::<usize>().ok();
    let Some(offered) = minor(newest).filter(|offered| *offered >= MIN_VERSION) else {
        let newest = newest.unwrap_or("unknown");
        return Err(format!(
            "its API version is {newest}; 1.{MIN_VERSION} (Docker 20.10) or later is required"
        ));
    };
    Ok(offered.min(API_DEFAULT_VERSION.minor_version).max(minor(oldest).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_one_that_the_engine_serves() {
        assert_eq!(negotiate(Some("1.12"), Some("1.41")), Ok(41));
        assert_eq!(negotiate(Some("1.44"), Some("1.52")), Ok(52));
        assert_eq!(negotiate(Some("1.44"), Some("1.99")), Ok(API_DEFAULT_VERSION.minor_version));
        assert_eq!(negotiate(Some("1.90"), Some("1.99")), Ok(90));
        assert!(negotiate(None, Some("1.40")).unwrap_err().contains("Docker 20.10"));
    }
}
