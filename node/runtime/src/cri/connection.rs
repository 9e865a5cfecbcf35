//! Calls to the engine, and its description of itself.

use crate::engine::cgroups::PodCgroups;
use crate::{Config, Error, Handler, Result, Version};
use cri::{Client, Code, Response, Status, pb};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The kubelet's `runtimeRequestTimeout`.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout of calls that only read.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Connection {
    pub(super) client: Client,
    pub(super) socket: PathBuf,
    config: Config,
    info: Mutex<Option<Arc<Info>>>,
}

/// Version, features and configuration of an engine.
pub(super) struct Info {
    pub(super) version: Version,
    pub(super) handlers: Vec<Handler>,
    pub(super) features: pb::RuntimeFeatures,
    pub(super) cgroups: PodCgroups,
    /// Image of the pause process, if the engine reports it.
    pub(super) sandbox_image: Option<String>,
    /// Directories of CNI configurations and of plugins.
    pub(super) cni_dirs: Option<(PathBuf, PathBuf)>,
    conditions: Vec<pb::RuntimeCondition>,
}

impl Info {
    pub(super) fn new(
        node: &Config,
        version: Version,
        status: pb::StatusResponse,
        driver: Option<pb::CgroupDriver>,
    ) -> Result<Self> {
        let (config, cni) = (document(&status.info, "config"), document(&status.info, "cniconfig"));
        // containerd 1 has neither `RuntimeConfig` nor handlers in its status, but shows its configuration.
        let runtimes = &config["containerd"]["runtimes"];
        let default = config["containerd"]["defaultRuntimeName"].as_str().unwrap_or_default();
        let uses_systemd = match driver {
            Some(driver) => driver == pb::CgroupDriver::Systemd,
            None => runtimes[default]["options"]["SystemdCgroup"] == true,
        };
        let handler = |one: pb::RuntimeHandler| {
            let pb::RuntimeHandlerFeatures { recursive_read_only_mounts, user_namespaces } =
                one.features.unwrap_or_default();
            Handler { name: one.name, recursive_read_only_mounts, user_namespaces }
        };
        let mut handlers: Vec<Handler> = status.runtime_handlers.into_iter().map(handler).collect();
        if handlers.is_empty() {
            let names = runtimes.as_object().into_iter().flatten().map(|(name, _)| name.clone());
            handlers.extend(
                names.chain([String::new()]).map(|name| Handler { name, ..Handler::default() }),
            );
        }
        handlers.sort_by(|left, right| left.name.cmp(&right.name));
        let usual = (version.name != "containerd").then_some(("/etc/cni/net.d", "/opt/cni/bin"));
        let cni_dirs = cni["PluginConfDir"].as_str().zip(cni["PluginDirs"][0].as_str()).or(usual);
        Ok(Self {
            version,
            handlers,
            features: status.features.unwrap_or_default(),
            cgroups: PodCgroups::new(node, uses_systemd)?,
            sandbox_image: config["sandboxImage"].as_str().map(str::to_owned),
            cni_dirs: cni_dirs.map(|(networks, plugins)| (networks.into(), plugins.into())),
            conditions: status.status.unwrap_or_default().conditions,
        })
    }

    pub(super) fn is_containerd(&self) -> bool {
        self.version.name == "containerd"
    }

    /// Features of a handler; an unknown one has none.
    pub(super) fn handler(&self, name: &str) -> Handler {
        self.handlers.iter().find(|one| one.name == name).cloned().unwrap_or_default()
    }

    /// Whether image volumes work, `subPath` included.
    pub(super) fn has_image_volumes(&self) -> bool {
        self.is_at_least([2, 2], [1, 33])
    }

    pub(super) fn has_cdi(&self) -> bool {
        self.is_at_least([1, 7], [1, 28])
    }

    /// Engines ignore fields that they don't know, and announce only some features.
    fn is_at_least(&self, containerd: [u32; 2], cri_o: [u32; 2]) -> bool {
        let numbers = self.version.version.trim_start_matches('v').split('.');
        let numbers = numbers.map_while(|number| number.parse::<u32>().ok());
        numbers.ge(if self.is_containerd() { containerd } else { cri_o })
    }

    /// Fails if a Pod needs a feature that the engine lacks.
    pub(super) fn require(&self, is_needed: bool, has: bool, feature: &str) -> Result<()> {
        let Version { name, version } = &self.version;
        if is_needed && !has {
            return Err(Error::Unsupported(format!("{name} {version} does not support {feature}")));
        }
        Ok(())
    }
}

/// A JSON document of a verbose response; null if it is missing.
pub(super) fn document(info: &BTreeMap<String, String>, key: &str) -> Value {
    info.get(key).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// The process id in the document `info` of a sandbox or container.
pub(super) fn pid(info: &Value) -> Option<i32> {
    info["pid"].as_i64().and_then(|pid| i32::try_from(pid).ok()).filter(|pid| *pid > 0)
}

/// Converts the error for something that the engine does not have to `None`.
pub(super) fn present<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        other => other.map(Some),
    }
}

/// Waits for a change that the engine notices by itself. Returns `None` after the timeout.
pub(super) async fn poll<T, F>(timeout: Duration, check: impl Fn() -> F) -> Result<Option<T>>
where
    F: Future<Output = Result<Option<T>>>,
{
    let began = tokio::time::Instant::now();
    loop {
        let found = check().await?;
        if found.is_some() || began.elapsed() >= timeout {
            return Ok(found);
        }
        tokio::time::sleep((began.elapsed() / 4).clamp(POLL_INTERVAL, 10 * POLL_INTERVAL)).await;
    }
}

impl Connection {
    pub(super) fn new(socket: PathBuf, config: &Config) -> Self {
        Self {
            client: Client::new(&socket),
            socket,
            config: config.clone(),
            info: Mutex::default(),
        }
    }

    pub(super) fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> impl Future<Output = Result<T>> {
        self.call_within(CALL_TIMEOUT, call)
    }

    pub(super) fn call_within<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> impl Future<Output = Result<T>> {
        // The future of a call has kilobytes.
        let call = Box::pin(call);
        async move {
            let response = tokio::time::timeout(timeout, call).await;
            let response =
                response.map_err(|_| self.unavailable(format!("timeout after {timeout:?}")))?;
            response.map(Response::into_inner).map_err(|status| self.error(&status))
        }
    }

    fn error(&self, status: &Status) -> Error {
        // Only failures of the connection have a source.
        let causes =
            std::iter::successors(std::error::Error::source(status), |cause| (*cause).source());
        if let Some(cause) = causes.last() {
            return self.unavailable(cause.to_string());
        }
        let message = status.message();
        match status.code() {
            Code::NotFound => Error::NotFound(message.trim_end_matches(" not found").into()),
            Code::Unimplemented => Error::Unsupported(message.into()),
            _ => Error::Engine(message.into()),
        }
    }

    fn unavailable(&self, reason: String) -> Error {
        Error::Unavailable { socket: self.socket.clone(), reason }
    }

    pub(super) fn last_info(&self) -> Option<Arc<Info>> {
        self.info.lock().clone()
    }

    pub(super) async fn info(&self) -> Result<Arc<Info>> {
        match self.last_info() {
            Some(info) => Ok(info),
            None => self.refresh().await,
        }
    }

    /// Asks the engine, which may have been upgraded or configured anew.
    pub(super) async fn refresh(&self) -> Result<Arc<Info>> {
        let info = Arc::new(self.describe().await.map_err(|error| match error {
            // The packages of Docker disable containerd's CRI plugin.
            Error::Unsupported(message) => {
                self.unavailable(format!("CRI v1 is not enabled: {message}"))
            }
            Error::Engine(message) => self.unavailable(message),
            other => other,
        })?);
        *self.info.lock() = Some(info.clone());
        Ok(info)
    }

    async fn describe(&self) -> Result<Info> {
        let mut client = self.client.runtime();
        let version = self.call_within(STATUS_TIMEOUT, client.version(pb::Empty {})).await?;
        let version = Version { name: version.runtime_name, version: version.runtime_version };
        let status = self
            .call_within(STATUS_TIMEOUT, client.status(pb::StatusRequest { verbose: true }))
            .await?;
        let driver =
            match self.call_within(STATUS_TIMEOUT, client.runtime_config(pb::Empty {})).await {
                Err(Error::Unsupported(_)) => None,
                response => response?.linux.map(|linux| linux.cgroup_driver()),
            };
        Info::new(&self.config, version, status, driver)
    }

    /// Fails if a condition of the engine is false.
    pub(super) async fn check(&self, name: &str) -> Result<()> {
        let info = self.refresh().await?;
        let failed = info.conditions.iter().find(|one| one.r#type == name && !one.status);
        let Some(pb::RuntimeCondition { reason, message, .. }) = failed else { return Ok(()) };
        Err(Error::Engine(format!(
            "container runtime at unix://{} not ready: {name}=false reason:{reason} message:{message}",
            self.socket.display()
        )))
    }
}
