//! `/configz`: the agent's settings, as far as a KubeletConfiguration has fields for them.

use crate::config::Config;
use api::quantity::{Format, Quantity};
use serde_json::{Value, json};
use stdx::go_duration::format_millis as duration;

pub(super) fn encode(config: &Config) -> Value {
    let (access, logs) = (config.server_access, config.shared_logs.as_ref());
    let size = |bytes: u64| Quantity::from_value(bytes.cast_signed(), Format::Binary).to_string();
    let authentication = json!({
        "anonymous": {"enabled": access.anonymous_auth},
        "webhook": {"enabled": true, "cacheTTL": duration(access.token_cache_ttl)},
    });
    let authorization = json!({"mode": "Webhook", "webhook": {
        "cacheAuthorizedTTL": duration(access.authorized_cache_ttl),
        "cacheUnauthorizedTTL": duration(access.unauthorized_cache_ttl),
    }});
    let settings = json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "address": config.listen.map(|at| at.ip()),
        "port": config.listen.map(|at| at.port()),
        "authentication": authentication,
        "authorization": authorization,
        "staticPodPath": config.manifests.as_ref().map(|dir| dir.to_string_lossy()),
        "podLogsDir": logs.map_or(&config.log_dir, |logs| &logs.pods_dir).to_string_lossy(),
        "containerLogMaxSize": logs.map(|logs| size(logs.max_bytes)),
        "containerLogMaxFiles": logs.map(|logs| logs.max_files),
        "enableSystemLogHandler": true,
        "enableSystemLogQuery": false,
        "clusterDomain": config.cluster_domain,
        "clusterDNS": config.cluster_dns,
        "resolvConf": config.resolv_conf.to_string_lossy(),
        "maxPods": config.max_pods,
        "allowedUnsafeSysctls": config.allowed_unsafe_sysctls,
        "registerWithTaints": config.taints,
        "nodeLeaseDurationSeconds": config.profile.lease_seconds(),
        "nodeStatusUpdateFrequency": duration(config.profile.observe_interval()),
        "nodeStatusReportFrequency": duration(config.profile.report_interval()),
        "imageGCHighThresholdPercent": config.images.gc_high_percent,
        "imageGCLowThresholdPercent": config.images.gc_low_percent,
        "imageMinimumGCAge": duration(config.images.gc_min_age),
    });
    json!({"kubeletconfig": settings})
}
