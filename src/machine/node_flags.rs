//! Flags of `trireme node` that `init` and `join` accept too, and write to the node's config file.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, error::ErrorKind, parser::ValueSource};
use serde_json::json;

use super::files::Flags;
use crate::node::{self, pod_network::NetworkArgs, registration::RegistrationArgs};

/// Flags that must be right before the first Pod arrives. Their help and parsers are those of `trireme node`.
const PASSED_ON: &[&str] = &[
    "node-labels",
    "register-with-taints",
    "provider-id",
    "system-reserved",
    "kube-reserved",
    "eviction-hard",
    "max-pods",
    "oci-runtime",
    "runtime-handler",
    "seccomp-default",
    "pod-network",
    "cni-conf-dir",
    "cni-bin-dir",
    "pod-routes",
    "service-proxy",
    "network-policy",
    "healthz-bind-address",
    "metrics-bind-address",
    "nodeport-addresses",
    "conntrack-max-per-core",
    "conntrack-min",
    "conntrack-tcp-timeout-established",
    "conntrack-tcp-timeout-close-wait",
    "conntrack-tcp-be-liberal",
    "conntrack-udp-timeout",
    "conntrack-udp-timeout-stream",
];

/// The flags that were given, as text.
#[derive(Debug, Clone)]
pub(super) struct NodeFlags(pub Flags);

fn definitions() -> Vec<Arg> {
    let node = node::Args::augment_args(Command::new("node"));
    let is_passed_on = |flag: &&Arg| flag.get_long().is_some_and(|name| PASSED_ON.contains(&name));
    node.get_arguments().filter(is_passed_on).cloned().collect()
}

impl Args for NodeFlags {
    fn augment_args(command: Command) -> Command {
        let own = |flag: Arg| flag.conflicts_with("no_node").display_order(None);
        command.args(definitions().into_iter().map(own))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for NodeFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let checked = RegistrationArgs::from_arg_matches(matches)?.check();
        let runtime = matches.try_get_one::<String>("runtime").ok().flatten();
        checked
            .and(NetworkArgs::from_arg_matches(matches)?.check(runtime.map_or("", String::as_str)))
            .map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, format!("{error}\n")))?;
        let given = definitions().into_iter().filter_map(|flag| {
            let id = flag.get_id().as_str();
            matches.value_source(id).filter(|source| *source == ValueSource::CommandLine)?;
            let values: Vec<_> =
                matches.get_raw(id)?.map(std::ffi::OsStr::to_string_lossy).collect();
            let value = if let [one] = values.as_slice() { json!(one) } else { json!(values) };
            Some((flag.get_long()?.to_owned(), value))
        });
        Ok(Self(given.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(flags: &str) -> Result<Flags, clap::Error> {
        let no_node = Arg::new("no_node").long("no-node").action(clap::ArgAction::SetTrue);
        let command =
            NodeFlags::augment_args(Command::new("join").no_binary_name(true).arg(no_node));
        Ok(NodeFlags::from_arg_matches(&command.try_get_matches_from(flags.split(' '))?)?.0)
    }

    #[test]
    fn the_node_has_all_flags_that_are_passed_on() {
        assert_eq!(definitions().len(), PASSED_ON.len());
    }

    #[test]
    fn given_flags_are_passed_on_and_defaults_are_not() {
        let flags =
            parse("--node-labels=a=b,node.kubernetes.io/c= --register-with-taints=d:NoExecute");
        let labels = ["a=b", "node.kubernetes.io/c="];
        let expected = json!({"node-labels": labels, "register-with-taints": "d:NoExecute"});
        assert_eq!(json!(flags.unwrap()), expected);
        assert!(parse("--no-node").unwrap().is_empty());
    }

    #[test]
    fn directories_of_cni_are_absolute_and_need_that_network() {
        for (flags, cause) in
            [("--cni-conf-dir=/a", "need --pod-network cni"), ("--cni-bin-dir=/a,b", "absolute")]
        {
            let error = parse(flags).unwrap_err().to_string();
            assert!(error.contains(cause), "{flags}: {error}");
        }
    }

    #[test]
    fn invalid_labels_and_taints_are_rejected_with_the_cause() {
        for (flags, cause) in [
            ("--node-labels=a", "expected KEY=VALUE"),
            ("--node-labels=a/b/c=d", "key \"a/b/c\""),
            ("--node-labels=a=b!", "value \"b!\""),
            ("--node-labels=node-role.kubernetes.io/worker=", "kubectl label node"),
            ("--node-labels=node-restriction.kubernetes.io/a=b", "NodeRestriction"),
            ("--node-labels=a=b --no-node", "cannot be used with"),
            ("--register-with-taints=a=b", "expected KEY=VALUE:EFFECT"),
            ("--register-with-taints=a:Never", "one of NoSchedule"),
            ("--register-with-taints=a=1:NoSchedule,a=2:NoSchedule", "a:NoSchedule twice"),
        ] {
            let error = parse(flags).unwrap_err().to_string();
            assert!(error.contains(cause), "{flags}: {error}");
        }
    }
}
