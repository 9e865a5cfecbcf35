//! Kernel settings for Services: limits of connection tracking.
//!
//! Settings of the whole machine are changed only from its initial network namespace, so never by a
//! node of a development cluster.

use std::path::Path;
use std::time::Duration;

/// Upper bound of the limit that the number of cores gives (`pkg/proxy/conntrack/sysctls.go`).
const MAX_SCALED_CONNECTIONS: u64 = 1 << 20;
const CONNTRACK_PREFIX: &str = "/proc/sys/net/netfilter/nf_conntrack_";
/// A setting that exists only in the initial network namespace.
const GLOBAL_SETTING: &str = "/proc/sys/net/core/netdev_max_backlog";

/// Limits of connection tracking. Zero leaves a setting as it is.
#[derive(Clone, Debug, Default)]
pub struct Conntrack {
    /// Tracked connections per core. A higher limit of the machine is kept.
    pub max_per_core: u32,
    /// Lowest limit of tracked connections, unless `max_per_core` is zero.
    pub min: u32,
    pub tcp_established_timeout: Duration,
    pub tcp_close_wait_timeout: Duration,
    /// Whether TCP segments outside the window count as valid.
    pub tcp_be_liberal: bool,
    pub udp_timeout: Duration,
    pub udp_stream_timeout: Duration,
}

impl Conntrack {
    /// Writes the settings. They exist once a rule uses connection tracking.
    pub(crate) fn apply(&self) {
        let path = |name: &str| format!("{CONNTRACK_PREFIX}{name}");
        let read = |name: &str| std::fs::read_to_string(path(name)).ok()?.trim().parse().ok();
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64);
        let sizes = if owns_machine() { self.sizes(cores, read) } else { Vec::new() };
        let of_namespace = [
            ("tcp_timeout_established", self.tcp_established_timeout.as_secs()),
            ("tcp_timeout_close_wait", self.tcp_close_wait_timeout.as_secs()),
            ("tcp_be_liberal", self.tcp_be_liberal.into()),
            ("udp_timeout", self.udp_timeout.as_secs()),
            ("udp_timeout_stream", self.udp_stream_timeout.as_secs()),
        ];
        for (name, value) in sizes.into_iter().chain(of_namespace).filter(|one| one.1 > 0) {
            write(&path(name), value);
        }
    }

    /// Sizes of the machine's table that have to grow.
    fn sizes(&self, cores: u64, current: impl Fn(&str) -> Option<u64>) -> Vec<(&'static str, u64)> {
        let limit = match u64::from(self.max_per_core) * cores {
            0 => 0,
            scaled => scaled.min(MAX_SCALED_CONNECTIONS).max(self.min.into()),
        };
        let sizes = [("max", limit), ("buckets", limit / 4)].into_iter();
        sizes.filter(|(name, size)| current(name).unwrap_or(0) < *size).collect()
    }
}

fn owns_machine() -> bool {
    Path::new(GLOBAL_SETTING).exists()
}

fn write(path: &str, value: u64) {
    if let Err(error) = std::fs::write(path, value.to_string()) {
        tracing::warn!(path, value, %error, "kernel setting not changed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_grows_with_the_cores_and_never_shrinks() {
        let limits = Conntrack { max_per_core: 32_768, min: 131_072, ..Conntrack::default() };
        assert_eq!(limits.sizes(2, |_| Some(8192)), [("max", 131_072), ("buckets", 32_768)]);
        assert_eq!(limits.sizes(16, |_| Some(262_144)), [("max", 524_288)]);
        assert_eq!(limits.sizes(256, |_| Some(262_144)), [("max", 1_048_576)]);
        assert_eq!(limits.sizes(2, |_| Some(262_144)), []);
        assert_eq!(Conntrack { max_per_core: 0, ..limits }.sizes(2, |_| Some(1)), []);
    }

    #[test]
    fn a_network_namespace_gets_timeouts_and_does_not_own_the_machine() {
        crate::tests::in_namespace(|| {
            assert!(!owns_machine());
            let mut config = crate::tests::config();
            config.conntrack.tcp_close_wait_timeout = Duration::from_secs(3600);
            crate::dataplane::Dataplane::open(config).unwrap().audit().unwrap();
            let read = |name| std::fs::read_to_string(format!("{CONNTRACK_PREFIX}{name}")).unwrap();
            assert_eq!([read("tcp_timeout_close_wait"), read("udp_timeout")], ["3600\n", "30\n"]);
        });
    }
}
