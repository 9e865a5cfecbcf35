//! Compatibility with kube-apiserver's command line. A binary or link named `kube-apiserver` runs `trireme apiserver` with
//! kube-apiserver's default directory, where it creates a serving certificate if there is none.

use std::ffi::OsString;
use std::path::Path;

/// Name of the binary that selects this command.
const KUBE_APISERVER: &str = "kube-apiserver";
/// Name of this command.
const COMMAND: &str = "apiserver";
/// kube-apiserver's default directory of certificates.
const CERT_DIR: &str = "/var/run/kubernetes";
/// Hidden flag that allows the server to create a certificate.
pub(super) const SELF_SIGNED: &str = "create-certificate";
/// Hidden flag with the value of kube-apiserver's `--tls-min-version`: that name is the store's.
pub(super) const TLS_MIN_VERSION: &str = "apiserver-tls-min-version";

/// Whether the command line only asks kube-apiserver for its version.
pub(crate) fn wants_version(args: &[OsString]) -> bool {
    is_kube_apiserver(args) && args.iter().skip(1).any(|arg| arg == "--version")
}

/// Output of `kube-apiserver --version`.
pub(crate) fn version() -> String {
    format!("Kubernetes {}", api::KUBERNETES_VERSION)
}

fn is_kube_apiserver(args: &[OsString]) -> bool {
    let name = args.first().and_then(|path| Path::new(path).file_name());
    name.is_some_and(|name| name == KUBE_APISERVER)
}

/// Rewrites the command line if it is for this command or `trireme server`; others are unchanged.
pub(crate) fn prepare(mut args: Vec<OsString>) -> Vec<OsString> {
    if is_kube_apiserver(&args) {
        let defaults = [format!("--cert-dir={CERT_DIR}"), format!("--{SELF_SIGNED}")];
        let inserted = std::iter::once(COMMAND.to_owned()).chain(defaults);
        args.splice(1..1, inserted.map(OsString::from));
    }
    let command = args.iter().skip(1).position(|arg| !arg.to_string_lossy().starts_with('-'));
    let Some(at) = command.filter(|at| args[at + 1] == COMMAND || args[at + 1] == "server") else {
        return args;
    };
    let flags = args.split_off(at + 2);
    args.extend(flags.into_iter().map(|flag| match flag.to_str() {
        Some(text) => rewrite(text).into(),
        None => flag,
    }));
    args
}

/// Changes underscores in a flag's name to dashes, as kube-apiserver does.
fn rewrite(flag: &str) -> String {
    let Some(text) = flag.strip_prefix("--") else { return flag.to_owned() };
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let name = name.replace('_', "-");
    if name == "tls-min-version" && value.starts_with("Version") {
        return format!("--{TLS_MIN_VERSION}={value}");
    }
    match text.contains('=') {
        true => format!("--{name}={value}"),
        false => format!("--{name}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prepared(args: &[&str]) -> Vec<String> {
        let args = prepare(args.iter().map(OsString::from).collect());
        args.iter().map(|arg| arg.to_string_lossy().into_owned()).collect()
    }

    #[test]
    fn a_binary_named_kube_apiserver_runs_the_api_server() {
        let args = prepared(&["/x/kube-apiserver", "--etcd_servers=http://a_b", "--v", "2"]);
        assert_eq!(args[..2], ["/x/kube-apiserver", "apiserver"]);
        assert_eq!(args[2..4], ["--cert-dir=/var/run/kubernetes", "--create-certificate"]);
        assert_eq!(args[4..], ["--etcd-servers=http://a_b", "--v", "2"]);
        assert!(wants_version(&["kube-apiserver".into(), "--version".into()]));
        assert!(!wants_version(&["trireme".into(), "--version".into()]));
    }

    #[test]
    fn other_commands_keep_their_arguments() {
        let args = ["trireme", "--log", "info", "server", "--tls_min=1"];
        assert_eq!(prepared(&args), args);
        let args = ["trireme", "apiserver", "--tls-min-version=TLS1.3"];
        assert_eq!(prepared(&args), args);
        let args = prepared(&["trireme", "apiserver", "--tls-min-version=VersionTLS13"]);
        assert_eq!(args[2], "--apiserver-tls-min-version=VersionTLS13");
        assert_eq!(prepared(&["trireme", "server", "--tls-min-version=VersionTLS13"])[2], args[2]);
    }
}
