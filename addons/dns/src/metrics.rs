//! Metrics with the names of CoreDNS.

use crate::message::{Request, Response};
use crate::plugins::log;
use hickory_proto::op::ResponseCode;
use hickory_proto::rr::RecordType;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;
use stdx::metrics::{HistogramVec, IntCounter, IntCounterVec, counter, counters, histograms};

/// Upper bounds of the duration buckets in seconds.
const SECONDS: [f64; 16] = [
    0.00025, 0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024,
    2.048, 4.096, 8.192,
];
/// Upper bounds of the size buckets.
const BYTES: [f64; 14] =
    [0., 100., 200., 300., 400., 511., 1023., 2047., 4095., 8291., 16e3, 32e3, 48e3, 64e3];
/// Record types with a label value of their own; all others are `other`.
const TYPES: [(RecordType, &str); 13] = [
    (RecordType::A, "A"),
    (RecordType::AAAA, "AAAA"),
    (RecordType::CNAME, "CNAME"),
    (RecordType::DNSKEY, "DNSKEY"),
    (RecordType::DS, "DS"),
    (RecordType::HTTPS, "HTTPS"),
    (RecordType::MX, "MX"),
    (RecordType::NS, "NS"),
    (RecordType::PTR, "PTR"),
    (RecordType::SOA, "SOA"),
    (RecordType::SRV, "SRV"),
    (RecordType::TXT, "TXT"),
    (RecordType::ANY, "ANY"),
];

/// Metrics of the process, registered on first use.
static SHARED: LazyLock<Metrics> = LazyLock::new(Metrics::register);

/// Labels for server address and zone.
#[derive(Debug, Clone)]
pub(crate) struct ZoneLabels {
    server: String,
    zone: String,
}

impl ZoneLabels {
    pub(crate) fn new(port: u16, zone: &str) -> Self {
        Self { server: format!("dns://:{port}"), zone: zone.to_owned() }
    }
}

struct Metrics {
    requests: IntCounterVec,
    responses: IntCounterVec,
    durations: HistogramVec,
    request_sizes: HistogramVec,
    response_sizes: HistogramVec,
    cache_requests: IntCounter,
    cache_hits: IntCounterVec,
    cache_misses: IntCounter,
    forwarded: HistogramVec,
    forward_rejects: IntCounter,
    reloads_failed: IntCounter,
}

impl Metrics {
    fn register() -> Self {
        Self {
            requests: counters(
                "coredns_dns_requests_total",
                "DNS requests.",
                &["server", "zone", "view", "proto", "family", "type"],
            ),
            responses: counters(
                "coredns_dns_responses_total",
                "DNS responses by code.",
                &["server", "zone", "view", "rcode", "plugin"],
            ),
            durations: histograms(
                "coredns_dns_request_duration_seconds",
                "Duration of DNS requests.",
                &["server", "zone", "view"],
                &SECONDS,
            ),
            request_sizes: histograms(
                "coredns_dns_request_size_bytes",
                "Size of requests.",
                &["server", "zone", "view", "proto"],
                &BYTES,
            ),
            response_sizes: histograms(
                "coredns_dns_response_size_bytes",
                "Size of responses.",
                &["server", "zone", "view", "proto"],
                &BYTES,
            ),
            cache_requests: counter("coredns_cache_requests_total", "Cache lookups."),
            cache_hits: counters("coredns_cache_hits_total", "Cache hits.", &["type"]),
            cache_misses: counter("coredns_cache_misses_total", "Cache misses."),
            forwarded: histograms(
                "coredns_proxy_request_duration_seconds",
                "Duration of requests to upstream resolvers.",
                &["proxy_name", "to", "rcode"],
                &SECONDS,
            ),
            forward_rejects: counter(
                "coredns_forward_max_concurrent_rejects_total",
                "Queries rejected because of max_concurrent.",
            ),
            reloads_failed: counter(
                "coredns_reload_failed_total",
                "Failed reloads of the Corefile.",
            ),
        }
    }
}

/// Counts a request with its response.
pub(crate) fn answered(
    labels: &ZoneLabels,
    request: &Request,
    response: &Response,
    bytes: usize,
    duration: Duration,
) {
    let (server, zone, view) = (labels.server.as_str(), labels.zone.as_str(), "");
    let proto = if request.is_tcp { "tcp" } else { "udp" };
    let kind = TYPES.iter().find(|(kind, _)| *kind == request.query.query_type);
    let kind = kind.map_or("other", |(_, name)| name);
    let family = if request.client.is_ipv4() { "1" } else { "2" };
    SHARED.requests.with_label_values(&[server, zone, view, proto, family, kind]).inc();
    let size_labels = [server, zone, view, proto];
    SHARED.request_sizes.with_label_values(&size_labels).observe(request.size as f64);
    SHARED.response_sizes.with_label_values(&size_labels).observe(bytes as f64);
    let response_labels = [server, zone, view, log::code(response.code), response.plugin];
    SHARED.responses.with_label_values(&response_labels).inc();
    SHARED.durations.with_label_values(&[server, zone, view]).observe(duration.as_secs_f64());
}

/// Counts a cache lookup. `hit` is `None` for a miss, else whether the response is negative.
pub(crate) fn cache_request(hit: Option<bool>) {
    SHARED.cache_requests.inc();
    match hit {
        None => SHARED.cache_misses.inc(),
        Some(is_denial) => {
            let r#type = if is_denial { "denial" } else { "success" };
            SHARED.cache_hits.with_label_values(&[r#type]).inc();
        }
    }
}

/// Records the duration of a request to an upstream resolver.
pub(crate) fn forwarded(to: SocketAddr, code: ResponseCode, duration: Duration) {
    let to = to.to_string();
    let labels = ["forward", to.as_str(), log::code(code)];
    SHARED.forwarded.with_label_values(&labels).observe(duration.as_secs_f64());
}

/// Counts a query rejected because of `max_concurrent`.
pub(crate) fn forward_rejected() {
    SHARED.forward_rejects.inc();
}

/// Counts a changed Corefile that was rejected.
pub(crate) fn reload_failed() {
    SHARED.reloads_failed.inc();
}
