//! All settings of a cluster, one row each.

use anyhow::{Context, Result, ensure};

use super::names;
use crate::backup::settings as backups;

pub(crate) const API_ADDRESS: &str = "api-address";
pub(crate) const DASHBOARD: &str = "dashboard";
pub(crate) const ENDPOINT: &str = "control-plane-endpoint";
pub(crate) const TLS_SAN: &str = "tls-san";
pub(crate) const UPSTREAM_METRICS: &str = "upstream-metrics";
const MAX_VALUE_BYTES: usize = 8192;

pub(crate) struct Setting {
    pub name: &'static str,
    pub default: &'static str,
    pub help: &'static str,
    /// Validates a value that is not empty.
    pub check: fn(&str) -> Result<()>,
}

pub(crate) const SETTINGS: &[Setting] = &[
    Setting {
        name: API_ADDRESS,
        default: "",
        help: "virtual IP address that follows a healthy master",
        check: |text| names::virtual_address(text).map(drop),
    },
    Setting {
        name: ENDPOINT,
        default: "",
        help: "HOST[:PORT] of a DNS name or load balancer, for kubeconfigs and join strings",
        check: |text| text.parse::<names::Endpoint>().map(drop),
    },
    Setting {
        name: TLS_SAN,
        default: "",
        help: "further names and IP addresses in the certificates of all masters, with commas",
        check: |text| names::certificate_names(text).map(drop),
    },
    Setting {
        name: backups::INTERVAL,
        default: "1h",
        help: "time between two backups of each master; 0 turns them off",
        check: |text| backups::interval(text).map(drop),
    },
    Setting {
        name: backups::RETENTION,
        default: "24",
        help: "number of its newest backups that each master keeps",
        check: |text| backups::count(text, 1).map(drop),
    },
    Setting {
        name: backups::RETENTION_DAYS,
        default: "7",
        help: "number of days whose last backup is kept too",
        check: |text| backups::count(text, 0).map(drop),
    },
    Setting {
        name: DASHBOARD,
        default: "false",
        help: "whether the dashboard runs in the cluster, as Service kube-system/dashboard",
        check: |text| Ok(text.parse::<bool>().map(drop)?),
    },
    Setting {
        name: "drills",
        default: "false",
        help: "whether `trireme drill` may kill, freeze and cut off installed machines",
        check: |text| Ok(text.parse::<bool>().map(drop)?),
    },
    Setting {
        name: UPSTREAM_METRICS,
        default: "false",
        help: "whether request metrics have upstream's labels, not those of 0.1.0; new clusters set it",
        check: |text| Ok(text.parse::<bool>().map(drop)?),
    },
];

pub(crate) fn find(name: &str) -> Result<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name).with_context(|| {
        let names: Vec<&str> = SETTINGS.iter().map(|setting| setting.name).collect();
        format!("unknown setting {name:?}; available: {}", names.join(", "))
    })
}

impl Setting {
    /// Validates a value; an empty one stands for the default.
    pub(crate) fn validate(&self, value: &str) -> Result<()> {
        ensure!(
            value.len() <= MAX_VALUE_BYTES,
            "{} is longer than {MAX_VALUE_BYTES} bytes",
            self.name
        );
        if value.is_empty() { Ok(()) } else { (self.check)(value).context(self.name) }
    }
}
