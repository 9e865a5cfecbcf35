//! Credentials of a kubeconfig's context, renewed when the files change or a plugin's expire.
//!
//! An open page never moves to another cluster: `kubectl config use-context` has no effect, nor has another cluster
//! under the context's name.

use anyhow::{Context, Result, ensure};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{path::PathBuf, time::Duration};
use stdx::FailureLog;
use tokio::{sync::Mutex, time::Instant};

use crate::user_kubeconfig::{UserContext, exec_plugin::Credential};

/// Minimum time between two reads of the files, and between two runs of a plugin.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A plugin may open a browser window at each run.
const FAILED_PLUGIN_DELAY: Duration = Duration::from_secs(30);

pub(super) struct ContextCredentials {
    state: Arc<Mutex<State>>,
    is_rejected: AtomicBool,
}

struct State {
    files: Vec<PathBuf>,
    context: UserContext,
    config: Result<Arc<client::UserConfig>, String>,
    expires: Option<jiff::Timestamp>,
    next_check: Instant,
    failures: FailureLog,
}

/// Ignoring a field would mean other rights, or another route, than the user has asked for.
async fn credential(context: &UserContext, may_prompt: bool) -> Result<Credential> {
    context.check_rights().and(context.check_route())?;
    context.credential(may_prompt).await
}

impl ContextCredentials {
    pub(super) async fn new(files: Vec<PathBuf>, context: UserContext) -> Result<Self> {
        let credential = credential(&context, true).await?;
        let expires = credential.expires;
        let config = context.config(credential);
        // Reports an unusable certificate or URL at the start; it connects to no master.
        config.client().with_context(|| format!("kubeconfig {}", context.file.display()))?;
        let failures = FailureLog::new("reloading the kubeconfig");
        let state = State {
            files,
            context,
            config: Ok(Arc::new(config)),
            expires,
            next_check: Instant::now(),
            failures,
        };
        Ok(Self { state: Arc::new(Mutex::new(state)), is_rejected: AtomicBool::new(false) })
    }
}

impl dashboard::Credentials for ContextCredentials {
    fn current(&self) -> BoxFuture<'_, Result<Arc<client::UserConfig>, client::Error>> {
        Box::pin(async {
            let mut state = self.state.clone().lock_owned().await;
            if Instant::now() < state.next_check {
                return state.config.clone().map_err(client::Error::Config);
            }
            let is_rejected = self.is_rejected.swap(false, Ordering::Relaxed);
            // In a task, so that a request that gives up doesn't end the user's login at the plugin.
            let renewal = stdx::task::spawn("credentials", async move {
                state.renew(is_rejected).await;
                state.config.clone()
            });
            renewal
                .await
                .unwrap_or_else(|error| Err(error.to_string()))
                .map_err(client::Error::Config)
        })
    }

    fn rejected(&self) -> bool {
        self.is_rejected.store(true, Ordering::Relaxed);
        true
    }
}

impl State {
    async fn renew(&mut self, is_rejected: bool) {
        let has_changed = self.reload().unwrap_or_else(|error| {
            self.failures.failed(format_args!("{error:#}"));
            false
        });
        let is_expiring =
            self.expires.is_some_and(|time| time <= jiff::Timestamp::now() + CHECK_INTERVAL);
        if has_changed
            || (self.context.plugin.is_some()
                && (is_rejected || is_expiring || self.config.is_err()))
        {
            let credential =
                credential(&self.context, false).await.map_err(|error| format!("{error:#}"));
            self.expires = credential.as_ref().ok().and_then(|credential| credential.expires);
            self.config = credential.map(|credential| Arc::new(self.context.config(credential)));
        }
        let has_plugin_failed = self.config.is_err() && self.context.plugin.is_some();
        self.next_check =
            Instant::now() + if has_plugin_failed { FAILED_PLUGIN_DELAY } else { CHECK_INTERVAL };
    }

    /// Returns whether the context has changed.
    fn reload(&mut self) -> Result<bool> {
        // A pipe, as of `--kubeconfig <(…)`, can be read only once.
        if self.files.iter().any(|file| file.exists() && !file.is_file()) {
            return Ok(false);
        }
        let context = UserContext::load(&self.files, Some(&self.context.name))?;
        ensure!(
            context.is_same_cluster(&self.context),
            "context {:?} now names another cluster: restart the dashboard to use it",
            context.name
        );
        self.failures.succeeded();
        Ok(std::mem::replace(&mut self.context, context) != self.context)
    }
}
