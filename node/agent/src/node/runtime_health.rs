//! An engine may be absent while its containers run. The node is then not ready, and calls wait for the engine.

use crate::config::Config;
use client::{Client, Patch};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use runtime::{Error, Runtime};
use serde_json::json;
use std::time::Duration;
use tokio::time::Instant;

/// Interval of checks while the runtime fails.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a ready node stays so, because Services drop the Pods of a node that is not. It covers a restart of
/// the engine, like the kubelet's `maxWaitForContainerRuntime`.
const TOLERANCE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Default)]
pub(crate) enum RuntimeHealth {
    #[default]
    NotReady,
    Ready,
    FailingSince(Instant),
}

impl RuntimeHealth {
    /// Asks the runtime. Returns the reason why the node is not ready, which may be that of the network.
    pub(crate) async fn check(
        &mut self,
        runtime: &dyn Runtime,
        network: Option<String>,
    ) -> Option<String> {
        let error = runtime.check_ready().await.err().map(|error| stdx::chain(&error)).or(network);
        *self = match *self {
            _ if error.is_none() => Self::Ready,
            Self::Ready => Self::FailingSince(Instant::now()),
            Self::FailingSince(since) if since.elapsed() < TOLERANCE => *self,
            _ => Self::NotReady,
        };
        error.filter(|_| matches!(self, Self::NotReady))
    }

    /// Time until the next check.
    pub(crate) fn interval(self, while_ready: Duration) -> Duration {
        if matches!(self, Self::Ready) { while_ready } else { RETRY_INTERVAL }
    }
}

/// Writes the `Ready` condition of a node whose agent still waits for its engine, until the future is dropped.
pub(crate) async fn report(config: &Config, client: &Client, runtime: &dyn Runtime) {
    let mut failures = stdx::FailureLog::new(format!("status update of node {}", config.name));
    let since = Time(jiff::Timestamp::now());
    loop {
        if let Err(error) = runtime.check_ready().await {
            let ready = json!({
                "type": "Ready", "status": "False", "reason": "KubeletNotReady", "message": stdx::chain(&error),
                "lastHeartbeatTime": since, "lastTransitionTime": since,
            });
            let patch = Patch::Strategic(json!({"status": {"conditions": [ready]}}));
            failures.record(&client.patch_status::<Node>("", &config.name, patch).await);
        }
        tokio::time::sleep(config.profile.observe_interval()).await;
    }
}

/// Repeats a call for as long as the engine is absent or starting.
pub(crate) async fn when_present<T, F>(
    runtime: &dyn Runtime,
    call: impl Fn() -> F,
) -> runtime::Result<T>
where
    F: Future<Output = runtime::Result<T>>,
{
    loop {
        match call().await {
            Err(Error::Unavailable { .. }) => tokio::time::sleep(RETRY_INTERVAL).await,
            result => return result,
        }
        version(runtime).await?;
    }
}

/// Waits until the engine reports its version.
pub(crate) async fn version(runtime: &dyn Runtime) -> runtime::Result<runtime::Version> {
    let mut failures = stdx::FailureLog::new("connection to the container runtime");
    loop {
        let version = runtime.version().await;
        failures.record(&version);
        if !matches!(version, Err(Error::Unavailable { .. })) {
            return version;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
