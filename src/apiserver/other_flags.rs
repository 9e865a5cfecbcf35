//! kube-apiserver's flags that configure nothing here. Each is a row of [`FLAGS`]: either the server behaves the same
//! whatever the value, or only some values describe what it does and others are refused.

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Command};

/// Effect of a flag.
enum Effect {
    /// Accepted with a warning that contains the reason.
    Ignored(&'static str),
    /// Refused, except with these values, which describe the server's behaviour.
    Only(&'static [&'static str], &'static str),
}

use Effect::{Ignored, Only};

/// A flag by its name.
struct Flag(&'static str, Effect);

const LOGS: &str = "see --log and --log-format";
const METRICS: &str = "metrics can't be selected";
const FIXED_VERSION: &str = "the server always behaves as one version of Kubernetes";
const WATCH_CACHE: &str = "watches need no cache";
const ETCD_CHECKS: &str = "the store is checked with every request";
const CLOSING: &str = "open requests are completed when the server stops";
const PEERS: &str = "all API servers serve the same resources";
const NO_LEASE_CANDIDATES: &str = "coordinated leader election is not supported";

/// All flags. Those of kube-apiserver with an effect are in the other modules.
const FLAGS: &[Flag] = &[
    // Generic
    Flag("cors-allowed-origins", Only(&[""], "the API server sends no CORS headers")),
    Flag("emulated-version", Only(&[""], FIXED_VERSION)),
    Flag("emulation-forward-compatible", Only(&["false"], FIXED_VERSION)),
    Flag(
        "external-hostname",
        Only(&[""], "see --advertise-address and --service-account-jwks-uri"),
    ),
    Flag("goaway-chance", Only(&["0"], "clients are not asked to reconnect")),
    Flag("livez-grace-period", Ignored("the server is live once it serves requests")),
    Flag("min-compatibility-version", Only(&[""], FIXED_VERSION)),
    Flag("runtime-config-emulation-forward-compatible", Only(&["false"], FIXED_VERSION)),
    Flag("shutdown-send-retry-after", Ignored(CLOSING)),
    Flag("shutdown-watch-termination-grace-period", Ignored(CLOSING)),
    Flag("storage-initialization-timeout", Ignored(ETCD_CHECKS)),
    Flag("strict-transport-security-directives", Only(&[""], "the header is not sent")),
    // Storage
    Flag("delete-collection-workers", Ignored("collections are deleted in order")),
    Flag("enable-garbage-collector", Only(&["true"], "owner references are always honoured")),
    Flag("etcd-count-metric-poll-period", Ignored(METRICS)),
    Flag("etcd-db-metric-poll-interval", Ignored(METRICS)),
    Flag("etcd-healthcheck-timeout", Ignored(ETCD_CHECKS)),
    Flag("etcd-readycheck-timeout", Ignored(ETCD_CHECKS)),
    Flag("etcd-servers-overrides", Only(&[""], "all resources are in one store")),
    Flag("lease-reuse-duration-seconds", Ignored("events share leases of a fixed duration")),
    Flag("storage-backend", Only(&["", "etcd3"], "the store has the etcd v3 API")),
    Flag("storage-media-type", Ignored("objects are stored as JSON")),
    Flag("watch-cache", Ignored(WATCH_CACHE)),
    Flag("watch-cache-sizes", Ignored(WATCH_CACHE)),
    // Serving
    Flag("disable-http2-serving", Only(&["false"], "clients choose between HTTP/1.1 and HTTP/2")),
    Flag("http2-max-streams-per-connection", Ignored("the limit is fixed")),
    Flag("permit-address-sharing", Ignored("the port can always be reused after a restart")),
    Flag("permit-port-sharing", Only(&["false"], "two servers can't share a port")),
    Flag("tls-curve-preferences", Only(&[""], "see --tls-cipher-suites")),
    // Features
    Flag("contention-profiling", Ignored("there are no profiles")),
    Flag("debug-socket-path", Only(&[""], "there are no profiles")),
    Flag("profiling", Ignored("there are no profiles")),
    // Authentication
    Flag("service-account-lookup", Only(&["true"], "tokens end with their ServiceAccount")),
    Flag("service-account-signing-endpoint", Only(&[""], "see --service-account-signing-key-file")),
    // Resources
    Flag("egress-selector-config-file", Only(&[""], "the server connects directly")),
    // Admission
    Flag("admission-control", Only(&[""], "see --disable-admission-plugins")),
    // Metrics and logs
    Flag("allow-metric-labels", Ignored(METRICS)),
    Flag("allow-metric-labels-manifest", Ignored(METRICS)),
    Flag("disabled-metrics", Ignored(METRICS)),
    Flag("show-hidden-metrics-for-version", Ignored(METRICS)),
    Flag("log-flush-frequency", Ignored(LOGS)),
    Flag("log-json-info-buffer-size", Ignored(LOGS)),
    Flag("log-json-split-stream", Ignored(LOGS)),
    Flag("log-text-info-buffer-size", Ignored(LOGS)),
    Flag("log-text-split-stream", Ignored(LOGS)),
    Flag("logging-format", Ignored(LOGS)),
    Flag("v", Ignored(LOGS)),
    Flag("vmodule", Ignored(LOGS)),
    Flag("tracing-config-file", Ignored("traces are not exported")),
    // Others
    Flag("allow-privileged", Only(&["true"], "privileged containers are limited by Pod security")),
    Flag("coordinated-leadership-lease-duration", Ignored(NO_LEASE_CANDIDATES)),
    Flag("coordinated-leadership-renew-deadline", Ignored(NO_LEASE_CANDIDATES)),
    Flag("coordinated-leadership-retry-period", Ignored(NO_LEASE_CANDIDATES)),
    Flag("enable-aggregator-routing", Ignored("aggregated API servers are reached at their Pods")),
    Flag("enable-logs-handler", Ignored("there is no /logs")),
    Flag("endpoint-reconciler-type", Only(&["lease"], "endpoints follow the API servers' leases")),
    Flag("kubelet-timeout", Ignored("the timeout is fixed")),
    Flag("kubernetes-service-node-port", Only(&["0"], "the Service has no node port")),
    Flag("max-connection-bytes-per-sec", Only(&["0"], "connections are not throttled")),
    Flag("peer-advertise-ip", Ignored(PEERS)),
    Flag("peer-advertise-port", Ignored(PEERS)),
    Flag("peer-ca-file", Ignored(PEERS)),
];

/// Given flags without effect.
#[derive(Debug, Clone, Default)]
pub(crate) struct OtherFlags {
    warnings: Vec<String>,
}

impl OtherFlags {
    /// Logs a warning for each given flag.
    pub(crate) fn warn(&self) {
        self.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    }
}

impl clap::Args for OtherFlags {
    fn augment_args(command: Command) -> Command {
        command.args(FLAGS.iter().map(|Flag(name, _)| {
            let arg = Arg::new(*name).long(*name).hide(true).action(ArgAction::Append);
            let arg = arg.num_args(0..=1).default_missing_value("true");
            if *name == "v" { arg.short('v') } else { arg }
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for OtherFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut warnings = Vec::new();
        for Flag(name, effect) in FLAGS {
            for value in matches.get_many::<String>(name).into_iter().flatten() {
                match effect {
                    Ignored(reason) => warnings.push(format!("--{name} has no effect: {reason}")),
                    Only(values, _) if values.contains(&value.as_str()) => {}
                    Only(_, reason) => {
                        let text = format!("--{name}={value} is not supported: {reason}\n");
                        return Err(clap::Error::raw(ErrorKind::InvalidValue, text));
                    }
                }
            }
        }
        Ok(Self { warnings })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, Parser};

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        args: super::super::Args,
    }

    /// Flags that `kube-apiserver --help` of Kubernetes 1.37 lists.
    const UPSTREAM: &str = include_str!("kube-apiserver-flags.txt");

    #[test]
    fn all_flags_of_kube_apiserver_are_known() {
        let command = Line::command();
        let known = |flag: &&str| command.get_arguments().any(|arg| arg.get_long() == Some(*flag));
        let unknown: Vec<&str> = UPSTREAM.lines().filter(|flag| !known(flag)).collect();
        assert!(unknown.is_empty(), "{unknown:?}");
        let of_upstream = |Flag(name, _): &&Flag| UPSTREAM.lines().any(|flag| flag == *name);
        assert!(FLAGS.iter().all(|flag| of_upstream(&flag)), "only flags of kube-apiserver");
    }

    #[test]
    fn flags_are_refused_if_the_server_would_behave_differently() {
        let parse = |flags: &[&str]| Line::try_parse_from([&["x"], flags].concat());
        let line = parse(&["--allow-privileged=true", "--profiling", "-v", "2"]).expect("flags");
        assert_eq!(
            line.args.other.warnings,
            [
                "--profiling has no effect: there are no profiles",
                "--v has no effect: see --log and --log-format"
            ]
        );
        let error = parse(&["--allow-privileged=false"]).expect_err("refused").to_string();
        assert!(error.contains("--allow-privileged=false is not supported: privileged"), "{error}");
    }
}
