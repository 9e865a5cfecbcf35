//! Audit events: records of requests for a log file ([`log`]) and a webhook ([`webhook`]), as kube-apiserver's.
//!
//! The [policy](policy) decides by user, verb and resource how much of a request is recorded: nothing, metadata, the
//! request's object too, or the response's as well. A request gives one event per *stage*:
//!
//! | stage | time |
//! |---|---|
//! | `RequestReceived` | after authentication |
//! | `ResponseStarted` | long-running requests only, such as watches: the response headers are ready |
//! | `ResponseComplete` | the response is ready; for long-running requests, the last byte was sent |
//! | `Panic` | the handler panicked |
//!
//! A [`Trail`] collects the event of one request. It is reachable from the request's task, so that admission plugins
//! and encoders add what they know ([`annotate`], [`response`]) without passing it around. Without
//! `--audit-policy-file` there is none, and these functions do nothing.
//!
//! Each [backend](backend) delivers events in one of upstream's modes: requests wait for `blocking` backends; `batch`
//! backends have a queue, and events that find it full are lost and counted in `apiserver_audit_error_total`.

pub(crate) mod backend;
pub mod config;
mod event;
pub(crate) mod log;
mod metrics;
pub(crate) mod policy;
mod trail;
pub(crate) mod webhook;

use std::sync::Arc;
use std::time::Duration;

use self::backend::{Backend, Record};
use self::event::Event;
use self::policy::Policy;
use crate::error::Error;

pub use self::config::Config;
pub(crate) use self::trail::{
    Trail, annotate, authorized, constraint, current, impersonated, is_at, observe, panicked,
    received, request, request_body, response, status,
};

/// Time for queued events to be delivered at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Policy and backends.
pub(crate) struct Audit {
    policy: Policy,
    backends: Vec<Backend>,
}

impl Audit {
    /// Loads the policy and starts the backends; `None` without a policy or without a backend.
    pub(crate) fn start(config: &Config) -> Result<Option<Arc<Self>>, Error> {
        let Some(path) = &config.policy_file else { return Ok(None) };
        let failed = |text: String| Error::Audit(text);
        let policy = Policy::load(path)
            .map_err(|text| failed(format!("loading audit policy file: {text}")))?;
        let mut backends = Vec::new();
        if let Some(config) = &config.log {
            let log = log::Log::open(config).map_err(|error| {
                failed(format!("--audit-log-path {}: {error}", config.path.display()))
            })?;
            backends.push(Backend::start(Arc::new(log), &config.delivery));
        }
        if let Some(config) = &config.webhook {
            let webhook = webhook::Webhook::new(config)
                .map_err(|text| failed(format!("initializing audit webhook: {text}")))?;
            backends.push(Backend::start(Arc::new(webhook), &config.delivery));
        }
        Ok((!backends.is_empty()).then(|| Arc::new(Self { policy, backends })))
    }

    /// Hands an event to all backends; returns whether every strict one has stored it.
    async fn process(&self, event: Event) -> bool {
        metrics::SHARED.events.inc();
        let record = Record::new(event);
        let mut stored = true;
        for backend in &self.backends {
            stored &= backend.process(&record).await;
        }
        stored
    }

    /// Delivers all queued events, within [`DRAIN_TIMEOUT`].
    pub(crate) async fn flush(&self) {
        let flushing = futures::future::join_all(self.backends.iter().map(Backend::flush));
        if tokio::time::timeout(DRAIN_TIMEOUT, flushing).await.is_err() {
            tracing::warn!("audit events not delivered before shutdown");
        }
    }
}
