//! Metrics of the proxy, with kube-proxy's names.

use jiff::Timestamp;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use std::sync::LazyLock;
use std::time::Duration;
use stdx::IpFamily;
use stdx::metrics::{self, HistogramVec, IntCounterVec, IntGaugeVec};

const LABELS: &[&str] = &["ip_family"];

static DURATION: LazyLock<HistogramVec> = LazyLock::new(|| {
    let bounds = metrics::exponential_bounds(0.001, 2.0, 15);
    let help = "Duration of an update of the rules.";
    metrics::histograms("kubeproxy_sync_proxy_rules_duration_seconds", help, LABELS, &bounds)
});
static LAST_UPDATE: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "Time of the last successful update of the rules.";
    metrics::gauges("kubeproxy_sync_proxy_rules_last_timestamp_seconds", help, LABELS)
});
static FAILURES: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Failed updates of the rules.";
    metrics::counters("kubeproxy_sync_proxy_rules_nftables_sync_failures_total", help, LABELS)
});
static DELETED_FLOWS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Stale flows deleted from connection tracking.";
    metrics::counters("kubeproxy_conntrack_reconciler_deleted_entries_total", help, LABELS)
});
static PROGRAMMING: LazyLock<HistogramVec> = LazyLock::new(|| {
    let seconds = (1..60).chain((60..120).step_by(5)).chain((120..=300).step_by(30));
    let bounds: Vec<f64> =
        [0.25, 0.5].into_iter().chain(seconds.map(|one: u16| f64::from(one))).collect();
    let help = "Time from the change of a Pod or Service until its rules are in effect.";
    metrics::histograms("kubeproxy_network_programming_duration_seconds", help, LABELS, &bounds)
});

/// Change of a Pod or Service that has caused a version of an EndpointSlice.
#[derive(PartialEq)]
pub(crate) struct Trigger {
    family: IpFamily,
    pub(crate) time: Timestamp,
}

impl Trigger {
    pub(crate) fn of(slice: &EndpointSlice) -> Option<Self> {
        let time = slice
            .metadata
            .annotations
            .as_ref()?
            .get("endpoints.kubernetes.io/last-change-trigger-time")?;
        let family =
            IpFamily::BOTH.into_iter().find(|family| family.name() == slice.address_type)?;
        Some(Self { family, time: time.parse().ok()? })
    }

    pub(crate) fn record_programmed(self) {
        let seconds = Timestamp::now().duration_since(self.time).as_secs_f64();
        PROGRAMMING.with_label_values(&[self.family.name()]).observe(seconds.max(0.0));
    }
}

pub(crate) fn record_update(family: IpFamily, duration: Duration, has_succeeded: bool) {
    let labels = [family.name()];
    DURATION.with_label_values(&labels).observe(duration.as_secs_f64());
    FAILURES.with_label_values(&labels).inc_by((!has_succeeded).into());
    if has_succeeded {
        LAST_UPDATE.with_label_values(&labels).set(Timestamp::now().as_second());
    }
}

pub(crate) fn record_deleted_flow(family: IpFamily) {
    DELETED_FLOWS.with_label_values(&[family.name()]).inc();
}

/// Metrics of the proxy and the process. The agent's are left out, because they need authorization.
pub(crate) fn encode() -> String {
    let public = ["kubeproxy_", "rest_client_", "kubernetes_build_info"];
    metrics::encode_where(&|name| public.iter().any(|prefix| name.starts_with(prefix)))
}
