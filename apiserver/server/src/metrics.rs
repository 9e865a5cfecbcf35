//! Request metrics, with the names and labels of upstream's `endpoints/metrics`.
//!
//! Version 0.1.0 has fewer labels, and verbs such as `CREATE` where upstream has `POST`. Counting a request under both
//! would falsify every sum, so a process keeps those series until [`set_upstream_metrics`].

use http::request::Parts;
use http::{Response, StatusCode, header};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stdx::metrics::{HistogramVec, IntCounterVec, IntGauge, counters, gauges, histograms};
use stdx::serve::Body;

use crate::kind::Kinds;
use crate::request_info::{RequestInfo, Subresource, Verb};

/// Histogram buckets of durations in seconds.
const BUCKETS: [f64; 14] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0];
/// A part of upstream's buckets. The rules of its objectives select 1, 5 and 30.
const SLI_BUCKETS: [f64; 10] = [0.05, 0.1, 0.2, 0.4, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0];

/// Methods that are values of the label `verb`; others are counted as `OTHER`.
const METHODS: [&str; 9] =
    ["GET", "PUT", "POST", "PATCH", "DELETE", "CONNECT", "HEAD", "OPTIONS", "TRACE"];
/// Further values of the label `verb` in 0.1.0.
const API_VERBS: [&str; 6] = ["CREATE", "UPDATE", "LIST", "WATCH", "DELETECOLLECTION", "PROXY"];
/// Paths that are values of the label `subresource`.
const PATHS: [&str; 4] = ["/healthz", "/livez", "/readyz", "/version"];
/// Families of the scheduler and the controllers, which have ports of their own.
const OTHER_COMPONENTS: [&str; 3] = ["scheduler_", "workqueue_", "leader_election_"];

static IS_UPSTREAM: AtomicBool = AtomicBool::new(false);

/// Chooses upstream's labels of `apiserver_request_*` and its content of `/metrics/slis`, or those of version 0.1.0,
/// for all servers of this process. A change drops the series with the other labels.
pub fn set_upstream_metrics(is_wanted: bool) {
    if IS_UPSTREAM.swap(is_wanted, Ordering::Relaxed) != is_wanted {
        SHARED.requests.reset();
        SHARED.terminations.reset();
        SHARED.durations.reset();
        SHARED.sli_durations.reset();
    }
}

fn is_upstream() -> bool {
    IS_UPSTREAM.load(Ordering::Relaxed)
}

/// Text of `/metrics/slis`. kube-prometheus scrapes both paths with the same labels, so upstream's repeats nothing.
pub(crate) fn encode_slis(health_checks: String) -> String {
    if is_upstream() { health_checks } else { encode() + &health_checks }
}

/// Text of `/metrics`.
pub(crate) fn encode() -> String {
    stdx::metrics::encode_where(&|name| {
        !OTHER_COMPONENTS.iter().any(|prefix| name.starts_with(prefix))
    })
}

/// Extension of the response to a request that the server has ended to protect itself.
#[derive(Clone, Copy)]
struct Terminated;

/// Marks a response for `apiserver_request_terminations_total`.
pub(crate) fn terminated(mut response: Response<Body>) -> Response<Body> {
    response.extensions_mut().insert(Terminated);
    response
}

/// Metrics of the process, registered at first use, because tests run several servers in one process.
static SHARED: LazyLock<Metrics> = LazyLock::new(Metrics::register);

/// Labels of a request. Their values are limited to known verbs and kinds, because each distinct value stays in
/// memory.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Labels {
    verb: &'static str,
    group: &'static str,
    version: &'static str,
    resource: &'static str,
    subresource: &'static str,
    scope: &'static str,
    component: &'static str,
    dry_run: &'static str,
}

impl Labels {
    /// Labels of a request; an unknown kind has only the verb.
    pub(crate) fn new(head: &Parts, info: &RequestInfo, kinds: &Kinds) -> Self {
        let all = Self::upstream(head, info, kinds);
        if is_upstream() {
            return all;
        }
        let is_verb = |verb: &&str| verb.eq_ignore_ascii_case(info.verb_name());
        let verb = API_VERBS.into_iter().chain(METHODS).find(is_verb).unwrap_or("OTHER");
        // To Prometheus, an empty label is none.
        Self { verb, subresource: "", scope: "", component: "", dry_run: "", ..all }
    }

    fn upstream(head: &Parts, info: &RequestInfo, kinds: &Kinds) -> Self {
        let verb = verb(head, info);
        let Some(kind) = kinds.get(&info.group, &info.version, &info.resource) else {
            let subresource = PATHS.into_iter().find(|path| *path == info.path).unwrap_or_default();
            return Self { verb, subresource, ..Self::default() };
        };
        let (kind, wanted) = (&kind.resource, info.subresource.as_str());
        let scope = if !info.name.is_empty() || info.verb == Verb::Create {
            "resource"
        } else if info.namespace.is_empty() {
            "cluster"
        } else {
            "namespace"
        };
        Self {
            verb,
            group: kind.group,
            version: kind.version,
            resource: kind.plural,
            subresource: kind
                .subresources
                .iter()
                .find(|one| one.name == wanted)
                .map_or("", |one| one.name),
            scope,
            component: "apiserver",
            dry_run: if !info.reads() && info.query.get("dryRun") == Some("All") {
                "All"
            } else {
                ""
            },
        }
    }
}

fn verb(head: &Parts, info: &RequestInfo) -> &'static str {
    let is_apply = || {
        let media_type = head.headers.get(header::CONTENT_TYPE);
        media_type.is_some_and(|value| value.as_bytes().starts_with(b"application/apply-patch"))
    };
    match info.verb {
        Verb::List => "LIST",
        Verb::Watch => "WATCH",
        _ if info.subresource.is_streamed() && info.subresource != Subresource::Log => "CONNECT",
        Verb::Patch if is_apply() => "APPLY",
        _ => METHODS.into_iter().find(|method| head.method == *method).unwrap_or("OTHER"),
    }
}

#[derive(Clone)]
pub(crate) struct Metrics {
    requests: IntCounterVec,
    terminations: IntCounterVec,
    durations: HistogramVec,
    sli_durations: HistogramVec,
    reading: IntGauge,
    mutating: IntGauge,
}

/// Guard of a request in flight.
pub(crate) struct Running(IntGauge);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Metrics {
    pub(crate) fn shared() -> Self {
        SHARED.clone()
    }

    fn register() -> Self {
        let running =
            gauges("apiserver_current_inflight_requests", "Requests in flight.", &["request_kind"]);
        Self {
            requests: counters(
                "apiserver_request_total",
                "Completed requests by verb, resource and code.",
                &[
                    "verb",
                    "group",
                    "version",
                    "resource",
                    "code",
                    "subresource",
                    "scope",
                    "component",
                    "dry_run",
                ],
            ),
            terminations: counters(
                "apiserver_request_terminations_total",
                "Requests that were rejected for overload or have timed out.",
                &[
                    "verb",
                    "group",
                    "version",
                    "resource",
                    "code",
                    "subresource",
                    "scope",
                    "component",
                ],
            ),
            durations: histograms(
                "apiserver_request_duration_seconds",
                "Duration of requests except watches, in seconds.",
                &[
                    "verb",
                    "group",
                    "version",
                    "resource",
                    "subresource",
                    "scope",
                    "component",
                    "dry_run",
                ],
                &BUCKETS,
            ),
            sli_durations: histograms(
                "apiserver_request_sli_duration_seconds",
                "Duration of requests except watches, in the buckets of the service level objectives.",
                &["verb", "group", "version", "resource", "subresource", "scope", "component"],
                &SLI_BUCKETS,
            ),
            reading: running.with_label_values(&["readOnly"]),
            mutating: running.with_label_values(&["mutating"]),
        }
    }

    /// Counts a request as in flight until the guard is dropped.
    pub(crate) fn begin(&self, info: &RequestInfo) -> Running {
        let gauge = if info.reads() { &self.reading } else { &self.mutating };
        gauge.inc();
        Running(gauge.clone())
    }

    /// Counts a completed request.
    pub(crate) fn end(&self, labels: &Labels, response: &Response<Body>, took: Duration) {
        let Labels { verb, group, version, resource, subresource, scope, component, dry_run } =
            *labels;
        let status = response.status();
        // With upstream's many labels, clients without permissions could fill the memory with histograms.
        let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        if verb != "WATCH" && !(is_denied && is_upstream()) {
            let all @ [without_dry_run @ .., _] =
                &[verb, group, version, resource, subresource, scope, component, dry_run];
            self.durations.with_label_values(all).observe(took.as_secs_f64());
            if is_upstream() {
                self.sli_durations.with_label_values(without_dry_run).observe(took.as_secs_f64());
            }
        }
        let all @ [without_dry_run @ .., _] = &[
            verb,
            group,
            version,
            resource,
            status.as_str(),
            subresource,
            scope,
            component,
            dry_run,
        ];
        self.requests.with_label_values(all).inc();
        if response.extensions().get::<Terminated>().is_some() {
            self.terminations.with_label_values(without_dry_run).inc();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_verbs_and_kinds_get_no_label_values() {
        let kinds = Kinds::built_in();
        let labels = |method: &str, path: &str| {
            let (head, ()) = http::Request::builder().method(method).body(()).unwrap().into_parts();
            let Labels { verb, group, version, resource, subresource, .. } =
                Labels::upstream(&head, &RequestInfo::parse(&head.method, path, None), &kinds);
            [verb, group, version, resource, subresource]
        };
        let deployments = "/apis/apps/v1/namespaces/a/deployments";
        assert_eq!(labels("GET", deployments), ["LIST", "apps", "v1", "deployments", ""]);
        assert_eq!(labels("GET", "/api/v1/pods/x1/x2/x3"), ["GET", "", "v1", "pods", ""]);
        for path in ["/apis/x1/v1/pods", "/apis/apps/x1/deployments", "/api/v1/x1", "/x1/x2"] {
            assert_eq!(labels("X1", path), ["OTHER", "", "", "", ""], "{path}");
        }
    }
}
