//! Request metrics: count by verb, resource and code, duration, and requests in flight.

use std::sync::LazyLock;
use std::time::Duration;
use stdx::metrics::{
    HistogramVec, IntCounterVec, IntGauge, IntGaugeVec, counters, gauges, histograms,
};

use crate::kind::Kinds;
use crate::request_info::RequestInfo;

/// Histogram buckets of durations in seconds.
const BUCKETS: [f64; 14] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 15.0, 60.0];

/// Values of the label `verb`; others are counted as `OTHER`.
const VERBS: [&str; 15] = [
    "CREATE",
    "DELETE",
    "DELETECOLLECTION",
    "GET",
    "LIST",
    "PATCH",
    "PROXY",
    "UPDATE",
    "WATCH",
    "CONNECT",
    "HEAD",
    "OPTIONS",
    "POST",
    "PUT",
    "TRACE",
];

/// Metrics of the process, registered at first use, because tests run several servers in one process.
static SHARED: LazyLock<Metrics> = LazyLock::new(Metrics::register);

/// Labels of a request. Their values are limited to known verbs and kinds, because each distinct value stays in
/// memory.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Labels {
    verb: &'static str,
    group: &'static str,
    version: &'static str,
    resource: &'static str,
}

impl Labels {
    /// Labels of a request; group, version and resource are empty for unknown kinds.
    pub(crate) fn new(info: &RequestInfo, kinds: &Kinds) -> Self {
        let is_verb = |verb: &&&str| verb.eq_ignore_ascii_case(info.verb_name());
        let verb = VERBS.iter().find(is_verb).copied().unwrap_or("OTHER");
        let Some(kind) = kinds.get(&info.group, &info.version, &info.resource) else {
            return Self { verb, group: "", version: "", resource: "" };
        };
        let kind = &kind.resource;
        Self { verb, group: kind.group, version: kind.version, resource: kind.plural }
    }
}

#[derive(Clone)]
pub(crate) struct Metrics {
    requests: IntCounterVec,
    durations: HistogramVec,
    running: IntGaugeVec,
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
        Self {
            requests: counters(
                "apiserver_request_total",
                "Completed requests by verb, resource and code.",
                &["verb", "group", "version", "resource", "code"],
            ),
            durations: histograms(
                "apiserver_request_duration_seconds",
                "Duration of requests except watches, in seconds.",
                &["verb", "group", "version", "resource"],
                &BUCKETS,
            ),
            running: gauges(
                "apiserver_current_inflight_requests",
                "Requests in flight.",
                &["request_kind"],
            ),
        }
    }

    /// Counts a request as in flight until the guard is dropped.
    pub(crate) fn begin(&self, info: &RequestInfo) -> Running {
        let request_kind = if info.reads() { "readOnly" } else { "mutating" };
        let gauge = self.running.with_label_values(&[request_kind]);
        gauge.inc();
        Running(gauge)
    }

    /// Counts a completed request.
    pub(crate) fn end(&self, labels: Labels, code: u16, took: Duration) {
        let Labels { verb, group, version, resource } = labels;
        if verb != "WATCH" {
            let labels = [verb, group, version, resource];
            self.durations.with_label_values(&labels).observe(took.as_secs_f64());
        }
        let status = http::StatusCode::from_u16(code);
        let code = status.as_ref().map_or("", http::StatusCode::as_str);
        self.requests.with_label_values(&[verb, group, version, resource, code]).inc();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Method;

    #[test]
    fn unknown_verbs_and_kinds_get_no_label_values() {
        let kinds = Kinds::built_in();
        let labels = |method: &str, path: &str| {
            let method = Method::from_bytes(method.as_bytes()).expect("a method");
            let Labels { verb, group, version, resource } =
                Labels::new(&RequestInfo::parse(&method, path, None), &kinds);
            [verb, group, version, resource]
        };
        let deployments = "/apis/apps/v1/namespaces/a/deployments";
        assert_eq!(labels("GET", deployments), ["LIST", "apps", "v1", "deployments"]);
        assert_eq!(labels("GET", "/api/v1/pods/x1/x2/x3"), ["GET", "", "v1", "pods"]);
        for path in ["/apis/x1/v1/pods", "/apis/apps/x1/deployments", "/api/v1/x1", "/x1/x2"] {
            assert_eq!(labels("X1", path), ["OTHER", "", "", ""], "{path}");
        }
    }
}
